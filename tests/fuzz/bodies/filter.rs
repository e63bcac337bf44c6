//! `--where` expressions.

use peermon::facts::FIELDS;
use peermon::model::HostView;
use peermon::scheduler::placement::Filter;

use super::lab;
use super::printable::check_one_line;

/// Fuzzes an expression. An accepted one must match the same hosts after it is printed and parsed again. An error
/// must contain no control characters.
pub fn filter(bytes: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(bytes) else { return false };
    let filter = match text.parse::<Filter>() {
        Ok(filter) => filter,
        Err(error) => {
            error.to_string().lines().for_each(check_one_line);
            return false;
        }
    };
    let hosts: Vec<HostView> = (1..=4).map(lab::view).collect();
    let reparsed = filter.to_string().parse::<Filter>();
    for host in &hosts {
        let verdict = filter.evaluate(host);
        assert_eq!(filter.explain_mismatch(host).is_empty(), verdict == Some(true), "{text}");
        if let Ok(reparsed) = &reparsed {
            assert_eq!(reparsed.evaluate(host), verdict, "{text}");
        }
    }
    // Parsing may fail only if the added parentheses made the expression too long.
    assert!(reparsed.is_ok() || filter.to_string().chars().count() > 512, "{text}");
    let _ =
        (filter.first_unknown_name(&hosts), filter.mismatch_summaries(&hosts.iter().collect::<Vec<_>>()), FIELDS.len());
    true
}
