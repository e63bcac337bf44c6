//! GPUs of a host for one session: what is run there sees these and no others. ssh passes no variables that sshd does not accept
//! (AcceptEnv), so they stand in the command; a login becomes the command that starts the login shell.

use std::ffi::OsString;
use std::fmt::{self, Write};
use std::os::unix::ffi::OsStrExt;

use crate::facts::{GpuMaker, GpuWish, Gpus};
use crate::model::HostView;

/// Finds the UUIDs of the GPUs whose numbers are `$0`, as this program counts them: a GPU that is cut into instances is those. One line without single
/// quotes and `!`, so that every login shell passes it on as it is.
const BY_UUID: &str = concat!(
    r#"CUDA_VISIBLE_DEVICES=$(nvidia-smi -L | { n=0 last= ids=; "#,
    r#"take() { case ",$0," in (*",$n,"*) ids=$ids,$1;; esac; n=$((n + 1)); }; "#,
    r#"while IFS= read -r line; do id=${line##*UUID: } id=${id%)*}; "#,
    r#"case $line in (GPU*) [ -z "$last" ] || take "$last"; last=$id;; (*MIG*) last=; take "$id";; esac; done; "#,
    r#"[ -z "$last" ] || take "$last"; echo "${ids#,}"; }) PEERMON_GPUS=$0; "#,
    r#"export CUDA_VISIBLE_DEVICES PEERMON_GPUS; "#,
);

/// Some GPUs of one host, all of one maker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Devices {
    /// Among those of their maker, in the order of the bus.
    numbers: Vec<usize>,
    maker: GpuMaker,
    model: String,
    /// They are named by their UUIDs: instances have no numbers.
    by_uuid: bool,
}

impl Devices {
    /// Those of `host` whose bits are set; `None`: no bit is.
    pub fn new(host: &HostView, given: u32, by_uuid: bool) -> Option<Self> {
        let gpus = Gpus::of(host)?.list;
        let is_given = |place: &usize| given & (1 << place) != 0;
        let first = gpus.get((0..gpus.len()).find(is_given)?)?;
        let (maker, model) = (first.maker(), first.model.clone());
        let own = (0..gpus.len()).filter(|place| gpus[*place].maker() == maker);
        let numbers = own.enumerate().filter(|(_, place)| is_given(place)).map(|(number, _)| number).collect();
        let is_cut = gpus.iter().any(|gpu| gpu.maker() == maker && gpu.is_part());
        Some(Self { numbers, maker, model, by_uuid: maker == GpuMaker::Nvidia && (by_uuid || is_cut) })
    }

    /// As many free ones as `wish` wants.
    pub fn free_at(host: &HostView, wish: &GpuWish) -> Option<Self> {
        let free = wish.places(host);
        Self::new(
            host,
            (0..u32::BITS).map(|place| free & (1 << place)).filter(|bit| *bit != 0).take(wish.count).sum(),
            false,
        )
    }

    fn list(&self) -> String {
        let numbers: Vec<String> = self.numbers.iter().map(usize::to_string).collect();
        numbers.join(",")
    }

    /// What ssh is to run there, as the account's own shell takes it, whichever that is. Nothing is typed: the login shell.
    pub fn command(&self, typed: &[OsString]) -> String {
        let typed: Vec<u8> = typed.iter().map(|word| word.as_bytes()).collect::<Vec<_>>().join(&b' ');
        let numbers = self.list();
        if self.by_uuid {
            let rest = if typed.is_empty() { r#"exec "$SHELL" -l"# } else { r#"exec "$SHELL" -c "$(printf %b "$1")""# };
            return format!("exec /bin/sh -c '{BY_UUID}{rest}' {numbers} '{}'", escaped(&typed));
        }
        let maker = match self.maker {
            GpuMaker::Nvidia => format!("CUDA_DEVICE_ORDER=PCI_BUS_ID CUDA_VISIBLE_DEVICES={numbers} "),
            // Beside it CUDA_VISIBLE_DEVICES would choose among what is left.
            GpuMaker::Amd => format!("ROCR_VISIBLE_DEVICES={numbers} "),
            GpuMaker::Intel => format!("ZE_AFFINITY_MASK={numbers} "),
        };
        let env = format!("exec env {maker}PEERMON_GPUS={numbers}");
        let escaped = escaped(&typed);
        if typed.is_empty() {
            format!(r#"{env} "$SHELL" -l"#)
        } else if escaped.as_bytes() == typed {
            format!(r#"{env} "$SHELL" -c '{escaped}'"#)
        } else {
            format!(r#"{env} /bin/sh -c 'exec "$SHELL" -c "$(printf %b "$0")"' '{escaped}'"#)
        }
    }
}

/// What one shell or another would not leave as it is between single quotes, as printf(1) takes it with `%b`.
fn escaped(text: &[u8]) -> String {
    let mut escaped = String::new();
    for byte in text {
        match byte {
            b'\'' | b'\\' | b'!' | 0..=0x1f | 0x7f.. => write!(escaped, r"\0{byte:03o}").expect("a String takes all"),
            byte => escaped.push(char::from(*byte)),
        }
    }
    escaped
}

/// For the one who goes there.
impl fmt::Display for Devices {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plural = if self.numbers.len() == 1 { "" } else { "s" };
        write!(f, "GPU{plural} {} ({})", self.list(), self.model)
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    fn devices(maker: GpuMaker, by_uuid: bool) -> Devices {
        Devices { numbers: vec![0, 3], maker, model: "A100".to_owned(), by_uuid }
    }

    /// What /bin/sh, as somebody's login shell, makes of it.
    #[track_caller]
    fn run(devices: &Devices, typed: &[&str]) -> String {
        let typed: Vec<OsString> = typed.iter().map(OsString::from).collect();
        let folder = tempfile::tempdir().unwrap();
        let smi = "GPU 0: A100 (UUID: GPU-a)\n  MIG 1g.5gb Device 0: (UUID: MIG-b)\n  MIG 1g.5gb Device 1: (UUID: MIG-c)\n\
                   GPU 1: A100 (UUID: GPU-d)\nGPU 2: A100 (UUID: GPU-e)";
        let script = format!("#!/bin/sh\ncat <<'END'\n{smi}\nEND\n");
        crate::os::new_file::create(&folder.path().join("nvidia-smi"), &script, None).unwrap();
        let path = folder.path().join("nvidia-smi");
        std::fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
        let output = Command::new("sh")
            .args(["-c", &devices.command(&typed)])
            .env("SHELL", "/bin/sh")
            .env("PATH", format!("{}:/usr/bin:/bin", folder.path().display()))
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    #[test]
    fn what_runs_sees_its_gpus_and_is_what_was_typed() {
        let nvidia = devices(GpuMaker::Nvidia, false);
        assert_eq!(nvidia.to_string(), "GPUs 0,3 (A100)");
        assert_eq!(
            nvidia.command(&["python".into(), "train.py".into()]),
            r#"exec env CUDA_DEVICE_ORDER=PCI_BUS_ID CUDA_VISIBLE_DEVICES=0,3 PEERMON_GPUS=0,3 "$SHELL" -c 'python train.py'"#
        );
        assert_eq!(run(&nvidia, &["echo", "$CUDA_VISIBLE_DEVICES", "$PEERMON_GPUS"]), "0,3 0,3\n");
        let odd = "printf '%s|' 'a!b' \"it's\" 'back\\slash' 'two\nlines' é";
        assert_eq!(run(&nvidia, &[odd]), "a!b|it's|back\\slash|two\nlines|é|");
        assert_eq!(run(&devices(GpuMaker::Amd, false), &["echo $ROCR_VISIBLE_DEVICES$CUDA_VISIBLE_DEVICES"]), "0,3\n");
    }

    #[test]
    fn instances_are_named_by_their_uuids() {
        let parts = devices(GpuMaker::Nvidia, true);
        assert_eq!(run(&parts, &["echo $CUDA_VISIBLE_DEVICES $PEERMON_GPUS 'it!'"]), "MIG-b,GPU-e 0,3 it!\n");
    }
}
