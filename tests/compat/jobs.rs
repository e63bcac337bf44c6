//! The job channel between `peermon run` or `peermon workers` (the caller) and `peermon hold supervise` (the supervisor).
//!
//! Each scenario is recorded once with the release on both sides. The checks replay one side against the current build.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::Stdio;
use std::thread;

use ciborium::Value;
use nix::sys::signal::Signal;

use crate::fixture::{self, cbor, extends, from_hex, read_frame, to_frame, to_hex};
use crate::host;
use crate::support::daemon::Host;
use crate::support::process::Process;
use crate::support::wait::eventually;

#[derive(Clone, Copy)]
struct Scenario {
    name: &'static str,
    arguments: &'static str,
    /// The job's shell script, which runs after the job has read its input. If empty, `arguments` include the command.
    script: &'static str,
    /// Shell commands that run on the target before the caller's command.
    login: &'static str,
    /// What ends the job once it is running.
    trigger: Option<Trigger>,
}

#[derive(Clone, Copy)]
enum Trigger {
    Terminate,
    Control(&'static str),
    CloseControl,
}

const fn scenario(name: &'static str, arguments: &'static str, script: &'static str) -> Scenario {
    Scenario { name, arguments, script, login: "", trigger: None }
}

const SLEEP: &str = "exec sleep 120";

const SCENARIOS: &[Scenario] = &[
    scenario("streams", "run --env NAME=value --chdir /", r#"echo "$NAME $PWD"; echo error >&2; exit 3"#),
    scenario("gpu", "run --gpu 1 --chdir /", "printenv CUDA_VISIBLE_DEVICES"),
    scenario("rank", "run -n 1 --chdir /", "echo rank"),
    scenario("no-directory", "run --chdir /missing -- true", ""),
    scenario("not-found", "run --chdir / -- /missing", ""),
    scenario("not-executable", "run --chdir / -- /dev/null", ""),
    Scenario { trigger: Some(Trigger::Terminate), ..scenario("signal", "run --chdir /", SLEEP) },
    scenario("time-limit", "run --time 1s --chdir /", SLEEP),
    // Only the first frame reaches the supervisor.
    Scenario {
        login: "exec < <(dd bs=64k count=1 status=none)",
        ..scenario("setup-failed", "run -n 1 --chdir / -- true", "")
    },
    scenario("worker-exits", "workers", "exit 3"),
    scenario("worker-disconnects", "workers", "kill -KILL $PPID"),
    scenario("worker-drained", "workers", r#""$HOME/bin/peermon" drain test 2>/dev/null; exec sleep 120"#),
    scenario(
        CONSOLE,
        "workers",
        r#"printf 'USER=ada\nSEAT=seat0\nSTATE=active\n' >"$HOME/proc/run/systemd/sessions/2"; exec sleep 120"#,
    ),
    Scenario {
        trigger: Some(Trigger::Control("scale 0\n")),
        ..scenario("worker-scaled", "workers --retire false", SLEEP)
    },
    Scenario { trigger: Some(Trigger::CloseControl), ..scenario("worker-shutdown", "workers", SLEEP) },
    Scenario {
        login: "peermon drain test 2>/dev/null; until peermon query --check drained; do sleep 0.1; done",
        ..scenario("worker-declined", "workers --chdir / -- true", "")
    },
];

/// The only scenario with `share_presence`, which makes a supervisor read the real sessions of this machine too.
const CONSOLE: &str = "worker-console";

/// Stands in for peermon on the target. Sends the second part of the recording once the test has created `resume`.
const RECORDED_SUPERVISOR: &str = r#"cd; [ "$*" != "hold protocol" ] || exec cat protocol
[ "$*" = "hold supervise" ] || exit 1
exec 3<&0; cat <&3 >/dev/null 2>&1 &
cat first; until [ -e resume ] || [ ! -e first ]; do sleep 0.05; done; cat second"#;

/// One run of a scenario. Each field is one line of jobs.txt.
struct Recording {
    /// The command line that the caller passed to ssh.
    command: String,
    /// The bytes from the caller.
    orders: Vec<u8>,
    /// The bytes from the supervisor.
    reports: Vec<u8>,
    /// The caller's exit code and output, as JSON.
    result: String,
}

fn recordings() -> Vec<(Scenario, Recording, String)> {
    let mut recordings = Vec::new();
    for release in fixture::compatible_releases() {
        let text = fixture::read(&release.join("jobs.txt"));
        let fields: Vec<Vec<&str>> = text.lines().map(|line| line.splitn(3, '\t').collect()).collect();
        for lines in fields.chunks(4) {
            let scenario = SCENARIOS.iter().find(|scenario| scenario.name == lines[0][0]).expect(lines[0][0]);
            let [command, orders, reports, result] = [0, 1, 2, 3].map(|index| lines[index][2]);
            let (orders, reports) = (from_hex(orders), from_hex(reports));
            let recording = Recording { command: command.into(), orders, reports, result: result.into() };
            recordings.push((*scenario, recording, fixture::read(&release.join("hold-protocol.txt"))));
        }
    }
    recordings
}

/// Splits a stream into its complete frames.
fn frames(mut stream: &[u8]) -> Vec<Vec<u8>> {
    std::iter::from_fn(|| read_frame(&mut stream)).collect()
}

/// Splits the supervisor's output into its greeting line and its frames.
fn split_greeting(reports: &[u8]) -> (&[u8], &[u8]) {
    reports.split_at(reports.iter().position(|byte| *byte == b'\n').map_or(reports.len(), |index| index + 1))
}

/// The name of a frame's enum variant.
fn variant(message: &Value) -> &str {
    message.as_map().map_or(message, |entries| &entries[0].0).as_text().unwrap()
}

fn is_program_rejection(message: &Value) -> bool {
    variant(message) == "Ended" && ["NotFound", "NotExecutable"].contains(&variant(&message.as_map().unwrap()[0].1))
}

/// The messages of a stream, without what varies between runs: heartbeats, ids, ports, versions, resource limits, the
/// wording of errors, and the order and chunking of output. Flow control is reduced to whether the supervisor asked for input.
fn normalize(stream: &[u8]) -> Vec<Value> {
    let (mut messages, mut stdout, mut stderr, mut wants_input) = (Vec::new(), Vec::new(), Vec::new(), false);
    for mut message in frames(stream).iter().map(|frame| cbor(frame)) {
        let payload = || message.as_map().unwrap()[0].1.as_bytes().unwrap().clone();
        match variant(&message) {
            "Heartbeat" => {}
            "WantInput" => wants_input = true,
            "Stdout" => stdout.extend(payload()),
            "Stderr" => stderr.extend(payload()),
            _ => {
                let varying = "host request id address version process Version Usage Ready Warning NoDirectory NotExecutable SetupFailed";
                fixture::mask(&mut message, &varying.split(' ').collect::<Vec<_>>());
                // This depends on whether and when the account has submitted other jobs on this machine.
                fixture::replace(&mut message, "time_since_resumption", &Value::Null);
                // These locate the job's programs. For example, `sh` is dash on one machine and bash on another.
                fixture::replace(&mut message, "path", &Value::Null);
                fixture::replace(&mut message, "target", &Value::Null);
                messages.push(message);
            }
        }
    }
    // A caller accepts the rejection of its program both before and after `Ready`.
    if messages.iter().any(is_program_rejection) {
        messages.retain(|message| variant(message) != "Ready");
    }
    messages.sort_by_key(|message| variant(message).to_owned());
    messages.extend([stdout.into(), stderr.into(), wants_input.into()]);
    messages
}

/// Normalizes the caller's messages. Ranks and workers get variables that contain their host's address, so only `PATH`
/// and `NAME` are compared.
fn normalize_orders(stream: &[u8]) -> Vec<Value> {
    let mut frames = frames(stream);
    if let Some(first) = frames.first_mut() {
        let mut job = cbor(first);
        let variables = job.as_map_mut().unwrap().iter_mut().find(|(key, _)| key.as_text() == Some("variables"));
        let variables = variables.expect("a job has variables").1.as_array_mut().unwrap();
        let name = |variable: &Value| {
            let bytes = variable.as_array().unwrap()[0].as_map().unwrap()[0].1.deserialized().unwrap();
            String::from_utf8(bytes).unwrap()
        };
        variables.retain(|variable| ["PATH", "NAME"].contains(&name(variable).as_str()));
        // The umask and limits are those of the machine that runs the test.
        fixture::mask(&mut job, &["process"]);
        // The only file of the user's that a scenario names is the tested program, which differs between runs.
        fixture::visit(&mut job, &["program_files"], &|files| {
            let is_system_program = |file: &Value| file.as_map().unwrap().contains(&("contents".into(), Value::Null));
            files.as_array_mut().unwrap().retain(is_system_program);
        });
        *first = to_frame(&Value::Map(vec![("Job".into(), job)]));
    }
    normalize(&frames.concat())
}

fn compare(new: &[Value], old: &[Value]) -> Result<(), String> {
    let is_same = new.len() == old.len() && new.iter().zip(old).all(|(new, old)| extends(new, old));
    if is_same { Ok(()) } else { Err(format!("{old:?} became {new:?}")) }
}

fn start_host(scenario: &Scenario, login: &str) -> Host {
    let mut host = host::stopped();
    host.write(".config/peermon/peermon.toml", format!("[host]\nshare_presence = {}\n", scenario.name == CONSOLE));
    host.start("node1");
    host::install_recording_ssh(&host, login);
    // Even the orders for a job without GPUs depend on whether its host has any.
    host.wait_for("query --gpu 1", "node1");
    host
}

/// Runs the scenario's caller, and returns its exit code and output as JSON. `before_end` runs after the trigger.
fn run_caller(host: &Host, scenario: &Scenario, before_end: impl FnOnce()) -> String {
    let (subcommand, arguments) = scenario.arguments.split_once(' ').unwrap_or((scenario.arguments, ""));
    let is_pool = subcommand == "workers";
    let options = if is_pool { "-n 1 --json --control --nice 0" } else { "" };
    let mut command = host.job_command(&format!("{subcommand} --no-probe --lost-after 5m {options} {arguments}"));
    if !scenario.script.is_empty() {
        command.args(is_pool.then_some("--chdir=/")).args(["--", "sh", "-c", &format!("cat; {}", scenario.script)]);
    }
    let [stdout, stderr] = ["stdout", "stderr"].map(|name| File::create(host.path(name)).unwrap());
    let mut caller = Process(command.stdin(Stdio::piped()).stdout(stdout).stderr(stderr).spawn().unwrap());
    let mut stdin = caller.0.stdin.take();
    if !is_pool {
        // A caller whose job cannot start may already have exited.
        let _ = stdin.take().unwrap().write_all(b"input\n");
    }
    let text = |name| String::from_utf8(host.read(name)).unwrap();
    let wait_until = |condition: &dyn Fn() -> bool| {
        eventually(|| condition().then_some(()).ok_or_else(|| format!("{}{}", text("stdout"), text("stderr"))));
    };
    if let Some(trigger) = scenario.trigger {
        wait_until(&|| host::has_sent(host, "orders", "EndOfInput"));
        match trigger {
            Trigger::Terminate => caller.signal(Signal::SIGTERM),
            Trigger::Control(line) => stdin.as_mut().unwrap().write_all(line.as_bytes()).unwrap(),
            Trigger::CloseControl => stdin = None,
        }
    }
    before_end();
    if is_pool {
        let has_ended = || [r#""left""#, r#""lost""#].iter().any(|event| text("stdout").contains(event));
        wait_until(&|| has_ended() || host::has_sent(host, "reports", "Declined"));
    }
    drop(stdin);
    let code = caller.wait();
    let stdout: serde_json::Value = if is_pool {
        text("stdout").lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap()).collect()
    } else {
        text("stdout").into()
    };
    // The wording of peermon's own messages may change, so only the job's line is kept.
    let has_job_stderr = text("stderr").lines().any(|line| line == "error");
    serde_json::json!({ "exit": code, "stdout": stdout, "job_stderr": has_job_stderr }).to_string()
}

/// Runs `task` on a thread that is named after the scenario, so that a panic identifies it.
fn spawn<'scope, T: Send + 'scope>(
    scope: &'scope thread::Scope<'scope, '_>,
    scenario: &Scenario,
    task: impl FnOnce() -> T + Send + 'scope,
) -> thread::ScopedJoinHandle<'scope, T> {
    thread::Builder::new().name(scenario.name.into()).spawn_scoped(scope, task).unwrap()
}

fn check_each(check: fn(&Scenario, &Recording, &str)) {
    let step = if cfg!(feature = "full-tests") { 1 } else { 4 };
    for batch in recordings().chunks(5).step_by(step) {
        thread::scope(|scope| {
            for (scenario, recording, protocol) in batch {
                spawn(scope, scenario, move || check(scenario, recording, protocol));
            }
        });
    }
}

#[test]
fn job_supervisor_serves_clients_of_past_versions() {
    check_each(|scenario, old, _| {
        // The result would depend on whether a user is at the console of this machine.
        if scenario.name == CONSOLE {
            return;
        }
        let host = start_host(scenario, scenario.login);
        let mut orders = frames(&old.orders);
        let mut job = cbor(&orders[0]);
        fixture::replace(&mut job, "host", &host.id().as_u64().into());
        if scenario.name == "time-limit" {
            // On a busy machine, the recorded second can end before the job has echoed its input.
            fixture::replace(&mut job, "time_limit_seconds", &5.into());
        }
        orders[0] = to_frame(&job);
        let mut ssh = host.sandbox.program(host.path("ssh"), "node1");
        ssh.arg(&old.command).env("PEERMON_CLIENT_PORT", "28883").stdin(Stdio::piped()).stdout(Stdio::null());
        let mut ssh = Process(ssh.spawn().unwrap());
        let mut stdin = ssh.0.stdin.take().unwrap();
        let (greeting, reports) = split_greeting(&old.reports);
        let wait_for_any = |names: &[&str]| {
            let has_arrived = || names.iter().any(|name| host::has_sent(&host, "reports", name));
            eventually(|| has_arrived().then_some(()).ok_or(format!("none of {names:?} arrived")));
        };
        let has_output = frames(reports).iter().any(|frame| variant(&cbor(frame)) == "Stdout");
        for frame in orders {
            // The released caller sent these orders only after a report.
            match variant(&cbor(&frame)) {
                "Start" => wait_for_any(&["Ready", "Ended"]),
                "Stop" | "Retire" if has_output => wait_for_any(&["Stdout"]),
                "Stop" | "Retire" => wait_for_any(&["WantInput"]),
                _ => {}
            }
            // A supervisor whose job cannot start may already have exited.
            let _ = stdin.write_all(&frame);
        }
        eventually(|| {
            let new = host.read("reports");
            compare(&normalize(split_greeting(&new).1), &normalize(reports))
        });
        assert_eq!(split_greeting(&host.read("reports")).0, greeting);
    });
}

#[test]
fn job_client_works_with_supervisors_of_past_versions() {
    check_each(|scenario, old, protocol| {
        let host = start_host(scenario, "");
        let (greeting, reports) = split_greeting(&old.reports);
        let reports = frames(reports);
        let is_ending = |frame: &Vec<u8>| ["Leaving", "Ended"].contains(&variant(&cbor(frame)));
        let (first, second) = reports.split_at(reports.iter().position(is_ending).unwrap_or(reports.len()));
        host.write("first", [greeting, &first.concat()].concat());
        host.write("second", second.concat());
        host.write("protocol", protocol);
        host::install_peermon(&host, RECORDED_SUPERVISOR);

        let result = run_caller(&host, scenario, || {
            // The login of these scenarios hides orders or refuses the job, so the recorded orders are incomplete.
            if scenario.login.is_empty() {
                eventually(|| compare(&normalize_orders(&host.read("orders")), &normalize_orders(&old.orders)));
            }
            host.write("resume", "");
        });
        let [new, old] = [&result, &old.result].map(|json| {
            let mut result: Value = serde_json::from_str(json).unwrap();
            fixture::mask(&mut result, &["worker", "address", "time"]);
            result
        });
        assert!(extends(&new, &old), "{old:?} became {new:?}");
    });
}

#[test]
fn hold_lists_the_protocols_that_released_callers_need() {
    let current = host::stopped().stdout("hold protocol");
    for release in fixture::compatible_releases() {
        let commands = fixture::read(&release.join("jobs.txt"));
        let listed = fixture::read(&release.join("hold-protocol.txt"));
        let required: Vec<&str> = listed.split_whitespace().filter(|version| commands.contains(version)).collect();
        assert!(!required.is_empty() && required.iter().all(|version| current.contains(version)), "{current}");
    }
}

/// Runs `peermon ssh --gpu 1`, and returns the arguments that peermon gets on the target, one per line.
fn shell_arguments() -> String {
    let host = start_host(&SCENARIOS[1], "");
    host::install_peermon(&host, r#"printf '%s\n' "$@" >"$HOME/arguments"; exec "$HOME/bin/original" "$@""#);
    let output = host.job_command("ssh --no-probe --gpu 1 -- printenv CUDA_VISIBLE_DEVICES").output().unwrap();
    assert_eq!(output.stdout, b"0\n", "{output:?}");
    fixture::read(&host.path("arguments"))
}

/// The position of the ticket in `hold shell -- TICKET COMMAND FALLBACK`.
const TICKET: usize = 3;

#[test]
fn job_launch_arguments_match_past_versions() {
    let parse = |text: &str| {
        let lines: Vec<&str> = text.lines().collect();
        let mut ticket: Value = serde_json::from_str(lines[TICKET]).unwrap();
        fixture::mask(&mut ticket, &["host", "request", "id"]);
        vec![lines[..TICKET].join(" ").into(), ticket, lines[TICKET + 1].into(), (lines.len() as u64).into()]
    };
    let new = parse(&shell_arguments());
    for release in fixture::compatible_releases() {
        compare(&new, &parse(&fixture::read(&release.join("hold-shell.txt")))).unwrap();
    }
}

#[test]
fn hold_command_accepts_job_arguments_of_past_versions() {
    for release in fixture::compatible_releases() {
        let host = start_host(&SCENARIOS[1], "");
        let text = fixture::read(&release.join("hold-shell.txt"));
        let mut arguments: Vec<String> = text.lines().map(str::to_owned).collect();
        let mut ticket: serde_json::Value = serde_json::from_str(&arguments[TICKET]).unwrap();
        ticket["host"] = host.id().as_u64().into();
        arguments[TICKET] = ticket.to_string();
        arguments[TICKET + 1] += "; read -r line";
        let stdout = File::create(host.path("stdout")).unwrap();
        let _shell =
            Process(host.job_command("").args(arguments).stdin(Stdio::piped()).stdout(stdout).spawn().unwrap());
        host.wait_for("gpus", "reserved");
        eventually(|| (host.read("stdout") == b"0\n").then_some(()).ok_or("the job did not print its GPU".into()));
    }
}

pub fn record(directory: &Path) {
    let record_scenario = |scenario: &Scenario| {
        let mut host = start_host(scenario, scenario.login);
        let result = run_caller(&host, scenario, || ());
        // Stopping the daemon gives the login time to copy the last frames.
        host.stop();
        let fields = [
            ("command", fixture::read(&host.path("command"))),
            ("orders", to_hex(&host.read("orders"))),
            ("reports", to_hex(&host.read("reports"))),
            ("result", result),
        ];
        fields.map(|(field, value)| format!("{}\t{field}\t{value}", scenario.name))
    };
    let lines = thread::scope(|scope| {
        let run = |scenario| spawn(scope, scenario, move || record_scenario(scenario)).join().unwrap();
        SCENARIOS.iter().flat_map(run).collect::<Vec<_>>()
    });
    fixture::write_lines(&directory.join("jobs.txt"), lines);
    fs::write(directory.join("hold-protocol.txt"), host::stopped().stdout("hold protocol")).unwrap();
    fs::write(directory.join("hold-shell.txt"), shell_arguments()).unwrap();
}
