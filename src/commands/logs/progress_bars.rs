//! Omits the states of a progress bar that a terminal would overwrite.
//!
//! States are separated by `\r`, and one stays visible only if it is wider than all later ones. For example,
//! `\r10%\r20%\r30%` becomes `\r30%`.

/// Returns the bytes that leave the same text on the screen. `bytes` may begin and end in the middle of a line.
pub(super) fn omit_overwritten(bytes: &[u8]) -> Vec<u8> {
    let mut output = Vec::new();
    for line in bytes.split_inclusive(|byte| *byte == b'\n') {
        let mut states = line.split(|byte| *byte == b'\r');
        output.extend_from_slice(states.next().unwrap_or_default());

        let mut visible_states = Vec::new();
        let mut covered_width = None;
        for state in states.rev() {
            let text = String::from_utf8_lossy(state);
            // Nested bars move the cursor up.
            if text.contains("\x1b[A") {
                covered_width = None;
            }
            let width = Some(overwritten_width(&text));
            if width > covered_width {
                visible_states.push(state);
                covered_width = width;
            }
        }

        for state in visible_states.into_iter().rev() {
            output.push(b'\r');
            output.extend_from_slice(state);
        }
    }
    output
}

fn overwritten_width(state: &str) -> usize {
    if state.contains("\x1b[K") || state.contains("\x1b[2K") {
        return usize::MAX;
    }
    anstream::adapter::strip_str(state.trim_end_matches('\n')).map(|text| text.chars().count()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn visible_text_is_kept() {
        for (text, expected) in [
            ("a\n\r1%\r2%\r10%\r\nb\r\n", "a\n\r10%\r\nb\r\n"),
            ("\rloading\r1%\r2%", "\rloading\r2%"),
            ("\rloading\r\x1b[K1%\n", "\r\x1b[K1%\n"),
        ] {
            assert_eq!(omit_overwritten(text.as_bytes()), expected.as_bytes());
        }
    }
}
