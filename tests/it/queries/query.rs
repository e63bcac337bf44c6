//! `peermon query`: the real executable against a fake daemon.

use peermon::facts::{FIELDS, Field, Unit};
use peermon::model::{BlockedOperation, DaemonStatus, HostState, HostView, NodeId, RejectCount};
use peermon::wire::client::Reply;

use crate::command::{Outcome, Sandbox, check_failure, run_against};
use crate::fake_daemon::{Behavior, FakeDaemon, status, table};
use crate::rows::{host, host_with_load, without_metrics};

/// The hosts of the example in ranking.md, and three ineligible ones.
fn lab() -> Vec<HostView> {
    vec![
        host_with_load("a", 0.2, 4, 8),
        host_with_load("b", 0.0, 2, 2),
        host_with_load("c", 6.0, 32, 128),
        host_with_load("d", 5.0, 32, 128),
        HostView { collector: true, ..host("watcher") },
        HostView { state: HostState::Suspect, age_hundredths: 700, ..host("shaky") },
        HostView { state: HostState::Dead, load1_hundredths: None, cores: None, ..host("gone") },
    ]
}

/// Runs against the lab and checks for this stdout, an empty stderr and exit code 0.
#[track_caller]
fn check_stdout(arguments: &str, expected: &str) {
    let outcome = run_against(&FakeDaemon::with_hosts(lab()), arguments);
    assert_eq!(outcome.stderr, "", "{arguments}");
    assert_eq!((&*outcome.stdout, outcome.code), (expected, Some(0)), "{arguments}");
}

/// Runs against these hosts and checks stdout, the error message and the exit code.
#[track_caller]
fn check_shortfall(hosts: Vec<HostView>, arguments: &str, stdout: &str, code: i32, message: &str) {
    let outcome = run_against(&FakeDaemon::with_hosts(hosts), arguments);
    assert_eq!(outcome.stdout, stdout, "{arguments}");
    check_failure(&Outcome { stdout: String::new(), ..outcome }, code, message, "");
}

#[test]
fn prints_names_best_first_when_piped() {
    let outcome = run_against(&FakeDaemon::with_hosts(lab()), "query");
    assert!(["c\nd\na\nb\n", "d\nc\na\nb\n"].contains(&&*outcome.stdout), "{outcome:?}");
    check_stdout("query -n 1 --exclude d", "c\n");
    check_stdout("query --n 1 --exclude d", "c\n");
    check_stdout("query --num=1 --exclude d", "c\n");
    check_stdout("query --output names -n 2 --exclude c,d", "a\nb\n");
}

#[test]
fn order_matches_documented_ranking_example() {
    // {d, c} in random order, then a, then b. Both orders must occur, and no other.
    let daemon = FakeDaemon::with_hosts(lab());
    let mut orders: Vec<String> =
        (0..12).map(|seed| run_against(&daemon, &format!("query --seed {seed}")).stdout.replace('\n', "")).collect();
    orders.sort();
    orders.dedup();
    assert_eq!(orders, ["cdab", "dcab"]);
    // With 6 pending on d: c first, then a, which is tied with d and has less pending, then b.
    let mut hosts = lab();
    hosts[3].pending_hundredths = 600;
    daemon.set_behavior(Behavior::Table(Box::new(table(hosts))));
    let mut orders: Vec<String> =
        (0..12).map(|seed| run_against(&daemon, &format!("query --seed {seed}")).stdout.replace('\n', "")).collect();
    orders.sort();
    orders.dedup();
    assert_eq!(orders, ["cadb"]);
}

#[test]
fn same_random_seed_gives_same_host_order() {
    let hosts: Vec<HostView> = (0..20).map(|number| host(&format!("n{number}"))).collect();
    let daemon = FakeDaemon::with_hosts(hosts);
    let first = run_against(&daemon, "query -r --seed 7").expect_success().stdout;
    assert_eq!(run_against(&daemon, "query -r --seed 7").expect_success().stdout, first);
    assert_ne!(run_against(&daemon, "query -r --seed 8").expect_success().stdout, first);
    assert_ne!(
        run_against(&daemon, "query -r").expect_success().stdout,
        run_against(&daemon, "query -r").expect_success().stdout
    );
}

#[test]
fn policy_options_determine_order() {
    let names = |order: &str| order.chars().map(|name| format!("{name}\n")).collect::<String>();
    // Load per core: a 0.05, b 0, c 0.1875, d 0.156; without ties.
    check_stdout("query -c --cpu-delta 0", &names("badc"));
    check_stdout("query --policy cpu --cpu-delta 0", &names("badc"));
    check_stdout("query -m --mem-delta 0 --exclude c", &names("dab"));
    check_stdout("query -cm --cpu-delta 0", &names("dcab"));
    // classic: a 8 GiB 9 steps, cpu 0: -9e6 (8,388,608 + 500,000 over 1,000,000 is 8: -8e6); b -2e6; c cpu 1, k 134:
    // -67e6; d cpu 1: -67e6.
    check_stdout("query --policy classic --exclude c", &names("dab"));
    // cpu: a int(0.2 / 4 * 100 / 11) = 0, b 0, d int(5 / 32 * 100 / 11) = 1.
    check_stdout("query --policy classic -c --exclude b,c", &names("ad"));
}

#[test]
fn exclude_and_max_age_options_filter_hosts() {
    let address = lab()[3].address;
    check_stdout(&format!("query --exclude c,{address} --exclude b"), "a\n");
    check_stdout("query --exclude-self --exclude c,d", "b\n");
    check_stdout("query --max-age 1.5 -n 1 --exclude c,d", "a\n");
    check_shortfall(
        lab(),
        "query --max-age 1.4",
        "",
        4,
        "peermon query: no host is eligible (excluded: 1 collector, 4 older than --max-age, 1 suspect, 1 dead)",
    );
}

#[test]
fn option_all_includes_ineligible_hosts() {
    check_stdout("query --all --exclude c,d,b --output names", "a\nwatcher\nshaky\ngone\n");
    check_stdout("query --all --count", "7\n");
    check_stdout("query --count", "4\n");
    check_stdout("query --all --count -n 5", "5\n");
}

#[test]
fn option_self_shows_local_host() {
    check_stdout("query --self", "a\n");
    check_stdout("query --self -I", &format!("{}\n", lab()[0].address));
    let mut hosts = lab();
    hosts[0].collector = true;
    check_shortfall(
        hosts.clone(),
        "query --self",
        "",
        4,
        "this host is not eligible (collector: does not accept work)",
    );
    let outcome = run_against(&FakeDaemon::with_hosts(hosts), "query --self --all");
    assert_eq!((&*outcome.stdout, outcome.code), ("a\n", Some(0)));
}

#[test]
fn option_ip_prints_addresses() {
    let hosts = lab();
    for option in ["-I", "--ip", "--IP"] {
        check_stdout(&format!("query {option} -n 1 --exclude d"), &format!("{}\n", hosts[2].address));
    }
    let outcome = run_against(&FakeDaemon::with_hosts(hosts.clone()), "query -I --output table -n 1 --exclude d");
    assert!(outcome.stdout.contains(&format!("\n{}  ", hosts[2].address)), "{outcome:?}");
}

#[test]
fn option_fold_prints_slurm_host_ranges() {
    let names = ["node01", "node02", "node03", "node10", "gpu1.lab", "gpu2.lab", "login"];
    let outcome = run_against(&FakeDaemon::with_hosts(names.map(host).to_vec()), "query --fold");
    assert_eq!((&*outcome.stdout, outcome.code), ("gpu1.lab,gpu2.lab,login,node[01-03,10]\n", Some(0)));
}

#[test]
fn json_field_names_and_order_are_stable() {
    let complete_host = HostView {
        addresses: vec!["10.1.2.3".parse().unwrap(), "fd00::7".parse().unwrap()],
        address: "10.1.2.3".parse().unwrap(),
        pending_hundredths: 50,
        labels: vec!["gpu=a100".parse().unwrap(), "rack=7".parse().unwrap()],
        ..host_with_load("a", 0.2, 4, 8)
    };
    let incomplete_host = HostView {
        collector: true,
        addresses: vec!["10.1.2.4".parse().unwrap()],
        address: "10.1.2.4".parse().unwrap(),
        ..without_metrics(host("b"))
    };
    let expected = concat!(
        r#"{"schema":1,"self":"a","interval_seconds":20.0,"nodes":["#,
        r#"{"name":"a","address":"10.1.2.3","addresses":["10.1.2.3","fd00::7"],"port":1288,"state":"fresh","#,
        r#""age_seconds":1.5,"load1":0.2,"pending":0.5,"cores":4,"load_per_core":0.05,"#,
        r#""memory_available_bytes":8589934592,"memory_total_bytes":8589934592,"uptime_seconds":86400,"#,
        r#""collector":false,"labels":{"gpu":"a100","rack":"7"},"version":"2.0.0"MORE},"#,
        r#"{"name":"b","address":"10.1.2.4","addresses":["10.1.2.4"],"port":1288,"state":"fresh","#,
        r#""age_seconds":1.5,"load1":null,"pending":0.0,"cores":null,"load_per_core":null,"#,
        r#""memory_available_bytes":null,"memory_total_bytes":null,"uptime_seconds":null,"#,
        r#""collector":true,"labels":{},"version":"2.0.0"MORE}]}"#,
        "\n"
    );
    // Fields that were added later follow `version`.
    let later_fields = FIELDS.iter().skip_while(|field| field.name != "version").skip(1);
    let default_json = |field: &Field| match field.unit {
        _ if field.may_be_unknown => "null",
        Unit::TextList | Unit::GpuList => "[]",
        Unit::Text => "\"\"",
        Unit::Flag => "false",
        _ => "{}",
    };
    let later_json: String = later_fields.map(|field| format!(",\"{field}\":{}", default_json(field))).collect();
    let expected = expected.replace("MORE", &later_json);
    let daemon = FakeDaemon::with_hosts(vec![complete_host, incomplete_host]);
    for arguments in ["query --all --json", "query --all --output json"] {
        let outcome = run_against(&daemon, arguments);
        assert_eq!(outcome, Outcome { stdout: expected.clone(), stderr: String::new(), code: Some(0) });
    }
    let selected_fields = run_against(&daemon, "query --json --fields load1,name");
    assert_eq!(
        selected_fields.stdout,
        "{\"schema\":1,\"self\":\"a\",\"interval_seconds\":20.0,\"nodes\":[{\"load1\":0.2,\"name\":\"a\"}]}\n"
    );
}

#[test]
fn empty_result_is_valid_output_and_exits_4() {
    let collector_only = vec![HostView { collector: true, ..host("a") }];
    let stdout = "{\"schema\":1,\"self\":\"a\",\"interval_seconds\":20.0,\"nodes\":[]}\n";
    check_shortfall(
        collector_only.clone(),
        "query --json",
        stdout,
        4,
        "peermon query: no host is eligible (excluded: 1 collector)",
    );
    check_shortfall(collector_only.clone(), "query", "", 4, "no host is eligible");
    check_shortfall(collector_only.clone(), "query --fold", "", 4, "no host is eligible");
    check_shortfall(collector_only.clone(), "query --count", "0\n", 4, "no host is eligible");
    check_shortfall(collector_only, "query --output csv --fields name", "name\n", 4, "no host is eligible");
}

#[test]
fn csv_has_header_and_one_line_per_host() {
    let labelled = HostView {
        labels: vec!["gpu=a100".parse().unwrap(), "rack=7".parse().unwrap()],
        software: "2.0.0, \"patched\"".into(),
        ..host_with_load("a", 0.2, 4, 8)
    };
    let incomplete_host = HostView { memory_available_mib: None, ..host_with_load("b", 9.0, 4, 8) };
    let daemon = FakeDaemon::with_hosts(vec![labelled, incomplete_host]);
    let outcome = run_against(&daemon, "query --output csv --fields name,load1,memory_available_bytes,labels,version");
    assert_eq!(
        outcome.stdout,
        "name,load1,memory_available_bytes,labels,version\n\
         a,0.2,8589934592,gpu=a100 rack=7,\"2.0.0, \"\"patched\"\"\"\n\
         b,9,,,2.0.0\n"
    );
    let all_fields = run_against(&daemon, "query --output csv");
    let header = "name,address,addresses,port,state,age_seconds,load1,pending,cores,load_per_core,\
                  memory_available_bytes,memory_total_bytes,uptime_seconds,collector,labels,version,";
    assert!(all_fields.stdout.starts_with(header), "{all_fields:?}");
}

#[test]
fn table_is_aligned_and_uses_readable_units() {
    let daemon = FakeDaemon::with_hosts(vec![
        HostView { pending_hundredths: 150, ..host_with_load("a", 0.2, 4, 8) },
        HostView {
            state: HostState::Late,
            age_hundredths: 7_000,
            ..host_with_load("longer.example.edu", 12.5, 128, 1500)
        },
        HostView { collector: true, memory_available_mib: Some(512), uptime_seconds: None, ..host("watcher") },
    ]);
    let outcome = run_against(&daemon, "query --all --output table -c");
    assert_eq!(
        outcome.stdout,
        "\
NAME                STATE         AGE   LOAD  PENDING  CORES     FREE   MEMORY       UP
longer.example.edu  late       70.0 s  12.50     0.00    128  1.5 TiB  1.5 TiB  1 d 0 h
a                   up          1.5 s   0.20     1.50      4  8.0 GiB  8.0 GiB  1 d 0 h
watcher             collector   1.5 s   0.00     0.00      4  512 MiB  8.0 GiB        ?
"
    );
    let selected_fields = run_against(&daemon, "query --fields name,load_per_core,labels,version");
    assert_eq!(
        selected_fields.stdout,
        "NAME                LOAD/CORE  LABELS  VERSION\n\
         longer.example.edu       0.10          2.0.0\n\
         a                        0.05          2.0.0\n"
    );
}

#[test]
fn fields_are_listed_and_typos_get_suggestion() {
    let help = Sandbox::new().run("query --fields help");
    assert_eq!((help.stdout.lines().count(), help.code), (FIELDS.len(), Some(0)), "{help:?}");
    assert!(help.stdout.contains("age_seconds             age of the latest metrics\n"), "{help:?}");
    check_failure(
        &Sandbox::new().run("query --fields nmae"),
        2,
        "invalid value 'nmae' for --fields",
        "did you mean 'name'?",
    );
    check_failure(&Sandbox::new().run("query --output names --fields name"), 2, "--fields cannot be used with", "csv");
}

#[test]
fn explain_option_shows_costs_and_exclusion_reasons() {
    let outcome = run_against(&FakeDaemon::with_hosts(lab()), "query --explain --cpu-delta 0 --seed 1");
    assert_eq!(
        outcome.stderr,
        "    RANK  NAME      COST  WHY
       1  d        0.195  crowding 0.188 = (5.00 + 0.00 + 1) / 32; memory 0.008 = 1 / 128.00
       2  c        0.227  crowding 0.219 = (6.00 + 0.00 + 1) / 32; memory 0.008 = 1 / 128.00
       3  a        0.425  crowding 0.300 = (0.20 + 0.00 + 1) / 4; memory 0.125 = 1 / 8.00
       4  b        1.000  crowding 0.500 = (0.00 + 0.00 + 1) / 2; memory 0.500 = 1 / 2.00
excluded  watcher         collector: does not accept work
excluded  shaky           suspect: not responding
excluded  gone            dead: stopped reporting

balanced: (load + pending + 1) / cores + 1 / GiB of available memory; lower is better; costs within 0 are tied.
Among tied hosts, those with the fewest users per CPU come first, and similar ones are ordered at random.
A pending job counts as a user, and each clock step (a 15% slower clock) as one user per 4 CPUs.
'man peermon-query' has the exceptions to these rules.
--seed 1 reproduces this order.
"
    );
    for (policy, line) in [
        ("cpu", "  1  b        0.000  0.000 = (0.00 + 0.00) / 2\n"),
        ("mem --exclude c", "  1  d        -128 GiB  131072 MiB available\n"),
        (
            "classic --exclude c",
            "  1  d        -67000000  cpu 1 from load 5.00 on 32 cores; mem -134000000 from 134217728 KiB\n",
        ),
        ("random --exclude b,c,d", "  1  a           0  all hosts are equal\n"),
    ] {
        let outcome =
            run_against(&FakeDaemon::with_hosts(lab()), &format!("query --explain --policy {policy} --cpu-delta 0"));
        let normalize_spaces = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(
            outcome.stderr.lines().any(|actual_line| normalize_spaces(actual_line) == normalize_spaces(line)),
            "{policy}: {}",
            outcome.stderr
        );
    }
}

#[test]
fn explain_option_shows_when_core_count_is_capped() {
    let hosts =
        vec![host_with_load("a", 0.0, 8, 64), host_with_load("b", 0.0, 8, 64), host_with_load("liar", 0.0, 65_536, 64)];
    let explanation = run_against(&FakeDaemon::with_hosts(hosts), "query --explain").stderr;
    for line in [
        "crowding 0.016 = (0.00 * 64/65536 + 0.00 + 1) / 64; memory 0.016 = 1 / 64.00; 65536 cores capped at 64 (8 times the median)\n",
        "\nA host that costs more can also be tied if it is smaller",
    ] {
        assert!(explanation.contains(line), "{explanation}");
    }
}

#[test]
fn explain_option_shows_matching_exclude_pattern() {
    let outcome = run_against(&FakeDaemon::with_hosts(lab()), "query --explain --exclude a,B.lab.test,c,d");
    let reasons: Vec<&str> =
        outcome.stderr.lines().filter_map(|line| line.split_once("matches ")).map(|(_, reason)| reason).collect();
    assert_eq!(reasons, ["--exclude a", "--exclude B.lab.test", "--exclude c", "--exclude d"], "{outcome:?}");
    assert!(
        outcome.stderr.contains("no host is eligible (excluded: 1 collector, 4 by --exclude, 1 suspect, 1 dead)"),
        "{outcome:?}"
    );
}

#[test]
fn host_shortage_fails_only_with_strict_or_min_option() {
    let two_hosts = || vec![host_with_load("a", 0.0, 4, 8), host_with_load("b", 2.0, 4, 8)];
    let outcome = run_against(&FakeDaemon::with_hosts(two_hosts()), "query -n 5");
    assert_eq!(outcome, Outcome { stdout: "a\nb\n".to_owned(), stderr: String::new(), code: Some(0) });
    check_shortfall(two_hosts(), "query -n 5 --strict", "a\nb\n", 5, "2 hosts, fewer than -n 5");
    check_shortfall(two_hosts(), "query --min 3", "a\nb\n", 4, "2 hosts are eligible, fewer than --min 3");
    check_shortfall(two_hosts(), "query -n 5 --min 3 --strict", "a\nb\n", 4, "fewer than --min 3");
    let enough = run_against(&FakeDaemon::with_hosts(two_hosts()), "query -n 2 --strict --min 2");
    assert_eq!(enough.code, Some(0));
}

#[test]
fn status_shows_counters_and_problems() {
    let daemon = FakeDaemon::with_behavior(Behavior::Status(Box::new(status())));
    let sandbox = Sandbox::new();
    let outcome = Outcome::from(sandbox.peermon("query --status --socket").arg(daemon.socket()).output().unwrap());
    assert_eq!((outcome.code, &*outcome.stderr), (Some(0), ""));
    let key = sandbox.home.path().join(".config/peermon/gossip.key");
    let keygen_hint =
        format!("              peermon keygen {}    run once, then copy the file to every host\n", key.display());
    for line in [
        &keygen_hint,
        "node1:      peermon 2.0.0, process 4242, up 1 d 3 h\n",
        "network     default, OPEN: anyone who can reach UDP port 1288 can join, read metrics and send false ones. To secure it:\n",
        "              kill -HUP 4242    reload the daemon; repeat on every host\n",
        "address     10.0.0.1, UDP ports 1288 and 1289; reports every 20 s\n",
        "hosts       9 fresh, 1 late, 0 suspect, 2 left, 3 dead\n",
        "last heard  1.2 s ago\n",
        "received    12345 datagrams, 5.0 MiB\n",
        "sent        23456 datagrams, 6.0 MiB\n",
        "lost        nothing dropped by the kernel; no send errors\n",
        "refused     nothing\n",
    ] {
        assert!(outcome.stdout.contains(line), "{line:?} is missing in\n{}", outcome.stdout);
    }
    let unhealthy = peermon::model::DaemonStatus {
        keyed: true,
        isolated: true,
        twin: true,
        lacking_first_key: 3,
        last_heard_hundredths: None,
        core_moved_hundredths: 6_100,
        hanging: vec![BlockedOperation { what: "reading /proc/loadavg".into(), since_hundredths: 3_520 }],
        log_lines_dropped: 7,
        silent_family: Some("IPv4".to_owned()),
        kernel_drops: 5,
        send_errors: 6,
        rejects: vec![
            RejectCount { reason: "unknown_key".into(), count: 70, last_sender: Some("10.0.0.9".parse().unwrap()) },
            RejectCount { reason: "replay".into(), count: 2, last_sender: None },
        ],
        ..status()
    };
    daemon.set_behavior(Behavior::Status(Box::new(unhealthy)));
    let outcome = run_against(&daemon, "query --status");
    for part in [
        "\nSTALLED      the gossip loop has not run for 61.0 s: peers consider this host dead. Restart the daemon.\n",
        "\nBLOCKED      reading /proc/loadavg, for 35.2 s. Some metrics may be missing",
        "\nlog          7 lines dropped because the log output was blocked\n",
        "\nISOLATED     no contact with peers (last heard: never); the host list is going stale. Check that",
        "\nDUPLICATE    another daemon appears to use this host's address and port.",
        "\nKEY MISSING  3 peers do not have this host's primary key.",
        "\nnetwork      default, protected by a cluster key\n",
        "\nlost         5 dropped by the kernel, because this daemon did not read in time (is the host short of CPU?); 6 send errors",
        "\nrefused      70 unknown_key, last from 10.0.0.9",
        "\n             2 replay",
    ] {
        assert!(outcome.stdout.contains(part), "{part:?} is missing in\n{}", outcome.stdout);
    }
}

#[test]
fn status_supports_json() {
    let rejects =
        vec![RejectCount { reason: "replay".into(), count: 2, last_sender: Some("10.0.0.9".parse().unwrap()) }];
    let hanging = vec![BlockedOperation { what: "reading /proc/loadavg".into(), since_hundredths: 3_520 }];
    let daemon_status = peermon::model::DaemonStatus { rejects, hanging, log_lines_dropped: 7, ..status() };
    let daemon = FakeDaemon::with_behavior(Behavior::Status(Box::new(daemon_status)));
    let expected = concat!(
        r#"{"schema":1,"name":"node1","version":"2.0.0","pid":4242,"uptime_seconds":100000,"network":"default","#,
        r#""keyed":false,"interval_seconds":20.0,"address":"10.0.0.1","port":1288,"#,
        r#""hosts":{"fresh":9,"late":1,"suspect":0,"left":2,"dead":3},"last_heard_seconds":1.2,"isolated":false,"#,
        r#""twin":false,"members_lacking_first_key":0,"datagrams_in":12345,"datagrams_out":23456,"#,
        r#""bytes_in":5242880,"bytes_out":6291456,"kernel_drops":0,"send_errors":0,"#,
        r#""rejects":[{"reason":"replay","count":2,"last_sender":"10.0.0.9"}],"core_moved_seconds":0.3,"#,
        r#""hanging":[{"what":"reading /proc/loadavg","seconds":35.2}],"log_lines_dropped":7,"waits_for":null,"silent_family":null}"#,
        "\n"
    );
    for arguments in ["query --status --json", "query --status --output json"] {
        assert_eq!(run_against(&daemon, arguments).stdout, expected);
    }
    check_failure(&Sandbox::new().run("query --status --output csv"), 2, "--status supports only", "--json");
}

#[test]
fn isolated_daemon_causes_warning() {
    let isolated = peermon::wire::client::HostTable { isolated: true, ..table(lab()) };
    let outcome =
        run_against(&FakeDaemon::with_behavior(Behavior::Table(Box::new(isolated))), "query -n 1 --exclude d");
    assert_eq!((&*outcome.stdout, outcome.code), ("c\n", Some(0)));
    assert!(outcome.stderr.starts_with("peermon query: warning: the daemon has no contact"), "{outcome:?}");
    assert_eq!(outcome.stderr.lines().count(), 1);
}

#[test]
fn invalid_replies_have_distinct_errors() {
    for (reply, code, message) in [
        (Behavior::NoReply, 3, "did not answer within 2 s"),
        (Behavior::Bytes(b"HTTP/1.1 400 Bad Request\r\n\r\n".to_vec()), 3, "not the peermon client protocol"),
        (Behavior::Bytes(vec![0, 0, 0, 3, 0x82, 0x18, 0x63]), 3, "invalid reply"),
        (Behavior::Bytes(vec![0, 0, 1]), 3, "lost the connection"),
        (Behavior::Bytes(Vec::new()), 3, "lost the connection"),
        (Behavior::Always(Reply::Placed), 3, "wrong type of reply"),
        (Behavior::Always(Reply::Refused("too many clients".to_owned())), 6, "refused the request: too many clients"),
    ] {
        let case = format!("{reply:?}");
        let outcome = run_against(&FakeDaemon::with_behavior(reply), "query");
        assert!(outcome.stderr.contains(message), "{case}: {outcome:?}");
        check_failure(&outcome, code, "peermon query: ", "");
    }
}

/// Checks whether `--health` tells a watchdog to restart the daemon. The settings file is deliberately invalid.
#[track_caller]
fn check_health(reply: Behavior, is_healthy: bool, message: &str) {
    let case = format!("{reply:?}");
    let daemon = FakeDaemon::with_behavior(reply);
    let sandbox = Sandbox::new().with_settings("[choose]\npolicy = \"fast\"\n[client\n");
    let outcome = sandbox.run(&format!("query --health --socket {}", daemon.socket().display()));
    if is_healthy {
        assert_eq!((&*outcome.stdout, &*outcome.stderr, outcome.code), ("", "", Some(0)), "{case}");
    } else {
        check_failure(&outcome, 3, "peermon query: ", "");
        assert!(outcome.stderr.contains(message), "{case}: {outcome:?}");
    }
}

#[test]
fn health_check_fails_only_if_unresponsive_or_stalled() {
    let stalled_status = |stalled_hundredths, interval_hundredths| {
        Behavior::Status(Box::new(DaemonStatus {
            core_moved_hundredths: stalled_hundredths,
            interval_hundredths,
            ..status()
        }))
    };
    check_health(Behavior::Status(Box::new(status())), true, "");
    check_health(stalled_status(5900, 2000), true, "");
    check_health(stalled_status(6100, 2000), false, "its gossip has been stalled for 61");
    check_health(stalled_status(400, 20), true, "");
    check_health(stalled_status(600, 20), false, "its gossip has been stalled for 6.0");
    // A daemon that is overloaded or runs another version is still healthy.
    check_health(Behavior::Always(Reply::Placed), true, "");
    check_health(Behavior::Always(Reply::Refused("too many clients".to_owned())), true, "");
    check_health(Behavior::Bytes(vec![0, 0, 0, 3, 0x82, 0x18, 0x63]), true, "");
    check_health(Behavior::NoReply, false, "did not answer within 2 s");
    check_health(Behavior::Bytes(Vec::new()), false, "lost the connection");
    let without_daemon = Sandbox::new().run("query --health --socket /no/such.sock");
    check_failure(&without_daemon, 3, "peermon query: no daemon answers", "");
}

#[test]
fn hosts_with_same_name_get_separate_rows() {
    let duplicate = HostView { id: NodeId::from_bytes([9; 6]), ..host("a") };
    let outcome = run_against(&FakeDaemon::with_hosts(vec![host("a"), duplicate]), "query");
    assert_eq!(outcome.stdout, "a\na\n");
}

#[test]
fn nagios_output_uses_plugin_format_and_exit_codes() {
    let daemon = FakeDaemon::with_hosts(lab());
    let check = |options: &str, code: i32, expected: &str| {
        let outcome = run_against(&daemon, &format!("query --output nagios {options}"));
        assert_eq!(
            (outcome.stdout.as_str(), outcome.code, outcome.stderr.as_str()),
            (expected, Some(code), ""),
            "{options}"
        );
    };
    check("", 2, "PEERMON CRITICAL - 5 of 7 hosts fresh; down: gone, shaky|fresh=5;7:;6:;0;7\n");
    check("--where cores>8", 0, "PEERMON OK - 2 of 7 hosts offered; down: gone, shaky|offered=2;1:;1:;0;7\n");
    check("--min 5", 2, "PEERMON CRITICAL - 4 of 7 hosts offered; down: gone, shaky|offered=4;5:;5:;0;7\n");
    check("--foo", 3, "PEERMON UNKNOWN - unknown option or argument '--foo'\n");
    let without_daemon = Sandbox::new().run("query --output nagios --socket /no/such.sock");
    assert!(
        without_daemon.stdout.starts_with("PEERMON UNKNOWN - no daemon answers") && without_daemon.code == Some(3),
        "{without_daemon:?}"
    );
}

#[test]
fn only_output_option_selects_nagios_errors() {
    for option in ["--output=nagios", "--output Nagios", "--ouput nagios", "-o nagios", "-output nagios"] {
        let outcome = Sandbox::new().run(&format!("query {option} --foo"));
        assert!(outcome.code == Some(3) && outcome.stdout.starts_with("PEERMON UNKNOWN"), "{option}: {outcome:?}");
    }
    check_failure(&Sandbox::new().run("show nagios --foo"), 2, "--foo", "");
}
