//! `peermon run`: arguments, streams, environment and exit codes.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::unix::ffi::OsStrExt;

use super::fixture::{Caller, Cluster};

#[test]
fn arguments_reach_job_unchanged() {
    let cluster = Cluster::start(&[0]);
    let arguments: [&[u8]; 8] =
        [b"two  words", b"'single' \"double\"", b"", b"$HOME `id` * ; \\", b"line\nbreak", b"\xff\xfe", b"--gpu", b""];
    let mut command = cluster.command("run");
    let mut caller = Caller::spawn(command.args(["printf", r"%s\0"]).args(arguments.map(OsStr::from_bytes)));
    let outcome = caller.finish();
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    assert_eq!(caller.bytes("stdout"), arguments.map(|argument| [argument, b"\0"].concat()).concat());
}

#[test]
fn job_stdout_and_stderr_are_separate_and_binary_safe() {
    let cluster = Cluster::start(&[0]);
    // Larger than a pipe's buffer, so that flow control is needed.
    let input: Vec<u8> = (0..=250).cycle().take(300_000).collect();
    let path = cluster.directory.path().join("input");
    fs::write(&path, &input).unwrap();
    let mut caller = Caller::spawn(cluster.shell("run", "cat; printf error >&2").stdin(File::open(path).unwrap()));
    let outcome = caller.finish();
    assert_eq!((outcome.code, outcome.stderr.as_str()), (Some(0), "error"));
    assert!(caller.bytes("stdout") == input, "stdout differs from stdin");
}

#[test]
fn job_starts_in_requested_directory() {
    let cluster = Cluster::start(&[0]);
    let directory = cluster.directory.path().canonicalize().unwrap().join("my project");
    fs::create_dir(&directory).unwrap();
    let outcome = Caller::spawn(cluster.shell("run", "pwd -P").current_dir(&directory)).finish();
    assert_eq!(outcome.stdout, format!("{}\n", directory.display()), "{outcome:?}");
    assert_eq!(cluster.run("run --chdir /", "pwd -P").stdout, "/\n");
    let missing = cluster.run("run --chdir /no/such/directory", "echo started");
    assert_eq!((missing.code, missing.stdout.as_str()), (Some(125), ""), "{missing:?}");
    assert!(missing.stderr.contains("/no/such/directory"), "{missing:?}");
}

#[test]
fn renamed_binding_parameter_is_respected() {
    let cluster = Cluster::start(&[0]);
    let script = "env | grep ^PRTE_";
    assert_eq!(cluster.run("run --env PRTE_MCA_bindto=core", script).stdout, "PRTE_MCA_bindto=core\n");
    let open_mpi_4 = cluster.run("run --env PRTE_MCA_bindto=none", "echo $OMPI_MCA_hwloc_base_binding_policy");
    assert_eq!(open_mpi_4.stdout, "none\n");
    let unrelated = cluster.run("run", &format!(": SO_BINDTODEVICE bindToPort BINDTO=0.0.0.0; {script}"));
    assert_eq!(unrelated.stdout, "PRTE_MCA_hwloc_default_binding_policy=none\n");

    for line in ["bindto = core\n", "bindto=core\n"] {
        cluster.hosts[0].write(".prte/mca-params.conf", line);
        assert_eq!(cluster.run("run", &format!("{script} || echo unset")).stdout, "unset\n", "{line}");
    }
}

#[test]
fn export_mode_selects_the_variables_of_a_job() {
    let cluster = Cluster::start(&[0, 0]);
    let script = r#"echo "$SET|$PASSED|${PRIVATE-unset}|$HOME""#;
    let home = cluster.hosts[1].sandbox.home.path().canonicalize().unwrap();
    for (mode, private) in [("auto", "secret"), ("minimal", "unset")] {
        let mut command =
            cluster.shell(&format!("run --exclude-self --export {mode} --env SET=a=b --env PASSED"), script);
        let outcome = Caller::spawn(command.env("PASSED", "two 'words'").env("PRIVATE", "secret")).finish();
        assert_eq!(outcome.stdout, format!("a=b|two 'words'|{private}|{}\n", home.display()), "{outcome:?}");
    }
}

#[test]
fn job_exit_codes_follow_shell_conventions() {
    let cluster = Cluster::start(&[0]);
    for (script, code) in [("true", 0), ("exit 3", 3), ("exit 255", 255), ("kill -USR1 $$", 138), ("kill -9 $$", 137)] {
        let outcome = cluster.run("run", script);
        assert_eq!(outcome.code, Some(code), "{script}: {outcome:?}");
    }
    for (program, code) in [("/dev/null", 126), ("no-such-program", 127)] {
        let outcome = Caller::spawn(cluster.command("run").arg(program)).finish();
        assert_eq!(outcome.code, Some(code), "{outcome:?}");
        assert!(outcome.stderr.contains(program), "{outcome:?}");
    }
}

#[test]
fn debug_log_omits_environment_values() {
    let cluster = Cluster::start(&[0, 0]);
    let mut command = cluster.shell("run --exclude node1 --env A=secret -o SetEnv=B=secret", "echo $A $C");
    let outcome = Caller::spawn(command.env("PEERMON_LOG", "debug").env("C", "secret")).finish();

    assert_eq!(outcome.stdout, "secret secret\n");
    assert!(outcome.stderr.lines().any(|line| line.contains("ssh -") && line.contains("node2")), "{outcome:?}");
    assert!(!outcome.stderr.contains("secret"), "{outcome:?}");
}

#[test]
fn process_list_omits_environment_values() {
    let cluster = Cluster::start(&[0]);
    let mut caller = cluster.spawn("run --env A=secret", "echo $A; cat");
    assert_eq!(caller.first_line(), "secret");

    let arguments = fs::read_to_string(format!("/proc/{}/cmdline", caller.process.0.id())).unwrap();
    assert!(arguments.contains("--env") && !arguments.contains("secret"), "{arguments}");
    caller.finish().expect_success();
}

#[test]
fn parameters_with_common_names_reach_job() {
    let cluster = Cluster::start(&[0, 0]);
    let run = |variables: &[(&str, &str)]| {
        let mut command = cluster.shell("run --exclude-self", "echo $RANK $WORLD_SIZE $WINDOW $HOST $MAIL");
        Caller::spawn(command.envs(variables.iter().copied())).finish().expect_success().stdout
    };

    let parameters = [("RANK", "8"), ("WORLD_SIZE", "9"), ("WINDOW", "128"), ("HOST", "0.0.0.0"), ("MAIL", "ada")];
    assert_eq!(run(&parameters), "8 9 128 0.0.0.0 ada\n");

    let host_name = nix::unistd::gethostname().unwrap().into_string().unwrap();
    let context = [("RANK", "8"), ("WORLD_SIZE", "9"), ("LOCAL_RANK", "0"), ("HOST", &*host_name), ("MAIL", "/mail")];
    assert_eq!(run(&context), run(&[]));
}
