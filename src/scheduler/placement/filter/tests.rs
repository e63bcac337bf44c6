//! Tests of expression parsing and evaluation.

use proptest::prelude::*;

use super::*;
use crate::facts::{DiskSpace, HostFacts, HostFlags, TMP_DIR_NAME, UserPresence, add_custom_facts};
use crate::model::{HostState, NodeId};

/// A host without GPUs that has a label, a console user and custom facts.
fn host() -> HostView {
    let mut facts = HostFacts::default();
    UserPresence { users: 2, console: true, should_avoid_host: true }
        .add_to_facts(&mut facts, &["ada".to_owned(), "bob".to_owned()]);
    HostFlags { reports_users: true, has_no_gpus: true, needs_reboot: None, ..HostFlags::default() }
        .add_to_facts(&mut facts);
    DiskSpace { swap_used: Some(0), free: vec![(TMP_DIR_NAME, Some(1 << 40)), ("scratch", Some(1 << 41))] }
        .add_to_facts(&mut facts);
    add_custom_facts(
        &["licences=3", "site=north wing", "os=22.04", "ok=false", "disk=1G", "backup=2h"]
            .map(|line| line.parse().unwrap()),
        &mut facts,
    );
    let mut optional_facts = facts.metadata_facts;
    facts.report_facts.iter().for_each(|(number, bytes)| optional_facts.put(number, bytes));
    let address = [10, 0, 0, 7].into();
    HostView {
        id: NodeId::derive(address, 1288, 0),
        name: "node7".parse().unwrap(),
        address,
        addresses: vec![address],
        port: 1288,
        state: HostState::Fresh,
        age_hundredths: 150,
        load1_hundredths: Some(250),
        pending_hundredths: 0,
        cores: Some(8),
        memory_available_mib: Some(24 << 10),
        memory_total_mib: None,
        uptime_seconds: Some(7_200),
        collector: false,
        labels: vec!["racks=12".parse().unwrap(), "room=B12".parse().unwrap()],
        software: "2.0.0".into(),
        not_offered: false,
        further: optional_facts,
    }
}

fn evaluate(text: &str) -> Option<bool> {
    text.parse::<Filter>().unwrap_or_else(|error| panic!("{text}: {error}")).evaluate(&host())
}

#[test]
fn true_filter_expressions_match_host() {
    for text in [
        "load < 3 && cores >= 8",
        "load1 == 2.5",
        "load<3 and not collector",
        "mem >= 24G",
        "memory_available >= 24G & memory_available_bytes > 1T or mem = 24G",
        "room == B12",
        "label.room == \"B12\"",
        "room =~ b* || room == \"C 1\"",
        "racks > 9",
        "room in (A1, B12)",
        "room",
        "console && users > 1",
        "user_names == bob && user_names != eve",
        "gpus == 0",
        "!gpu(1)",
        "uptime <= 2h",
        "age < 2s",
        "name !~ *9",
        "fact.licences >= 3 && fact.site == 'north wing'",
        "free.scratch > 1T && tmp_free >= 500G",
        "has(load) && !has(memory_total)",
        "state == FRESH && state == up && state != down",
        "mem > 23g && mem < 30000m && mem > 1.5 GiB",
        "uptime == 120M && uptime > 1 h 59 min",
        "LOAD < 3 AND NOT (drained != False) And Room == b12",
        "name == NODE7 && name == node[1-3,7] && name != 'node1, node2'",
        "name =~ node[5-8] && name !~ 'node[!7]' && address == 10.0.0.[1-9]",
        "fact.os <= 22.04 && fact.os =~ 22.* && !fact.ok",
        "fact.disk < 2000m && fact.backup > 30M",
    ] {
        assert_eq!(evaluate(text), Some(true), "{text}");
    }
}

#[test]
fn unreported_values_evaluate_to_unknown() {
    for text in [
        "memory_total > 1G",
        "!(memory_total > 1G)",
        "memory_total != 5G",
        "has(load) && reboot_required",
        "!reboot_required",
        "fact.temperature < 80",
        "label.gpu != a100",
        "free.home > 1G",
        "fact.disk > 2h",
        "memory_total > 1G || cores > 9",
    ] {
        assert_eq!(evaluate(text), None, "{text}");
    }
    // An unknown operand does not matter if the others decide the result.
    assert_eq!(evaluate("memory_total > 1G || cores == 8"), Some(true));
    assert_eq!(evaluate("memory_total > 1G && cores == 9"), Some(false));
    assert_eq!(evaluate("label.gpu"), Some(false), "a missing label is false, not unknown");
}

#[test]
fn label_with_value_zero_is_false() {
    let labels = ["ssd=0", "nvme=2", "floor=-1", "room=0B"].map(|label| label.parse().unwrap());
    let host = HostView { labels: labels.to_vec(), ..host() };
    let evaluate = |text: &str| text.parse::<Filter>().unwrap().evaluate(&host);

    assert_eq!(evaluate("ssd"), Some(false));
    for text in ["!ssd", "has(ssd)", "ssd == 0", "nvme", "floor", "room"] {
        assert_eq!(evaluate(text), Some(true), "{text}");
    }
}

#[test]
fn filter_is_displayed_fully_parenthesised() {
    for (text, expected) in [
        ("a or b and not c", "(a || (b && !c))"),
        ("load<3&cores>=8|console", "(((load1 < 3) && (cores >= 8)) || console)"),
        ("mem >= 24G", "(memory_available_bytes >= 24G)"),
        ("x in (a, \"b c\")", "(x in (a, \"b c\"))"),
        ("gpu(2x24G)", "gpu(2x24G)"),
    ] {
        assert_eq!(text.parse::<Filter>().unwrap().to_string(), expected);
    }
}

#[test]
fn parse_errors_point_at_the_position() {
    for (text, expected, position) in [
        ("load <", "expected a value", 6),
        ("load < 3 cores", "expected && or ||", 9),
        ("(load < 3", "expected ')'", 9),
        ("load < 3 && ", "expected a field name", 12),
        ("room == \"B", "unclosed quote", 8),
        ("load $ 3", "unexpected character", 5),
        ("and", "before 'and'", 0),
        ("gpu(99)", "GPU count", 4),
        ("load_per_core < 50%", "is not a percentage", 16),
        ("mem > 32", "did you mean 32G?", 6),
        ("mem > 2h", "not a size", 6),
        ("uptime > 2G", "not a duration", 9),
        ("cores > 8G", "not a number", 8),
        ("room == 'a' && load == many", "not a number", 23),
        ("racks > many", "not a number", 8),
        ("state == bogus", "not a state", 9),
        ("state =~ x*", "not a state", 9),
        ("drained == maybe", "not true or false", 11),
        ("name > a", "not numeric", 7),
        ("name == node*", "is a pattern", 8),
        ("name =~ node[1", "unclosed", 12),
        ("mem in (8G, 50%)", "is not a size", 12),
        ("free.home > 5%", "is not a size", 12),
        ("", "expected a field name", 0),
    ] {
        let message = text.parse::<Filter>().expect_err(text).to_string();
        let lines: Vec<&str> = message.lines().collect();
        assert!(lines[0].contains(expected), "{text}: {message}");
        assert_eq!(lines[2].find('^'), Some(4 + position), "{text}: {message}");
    }
    let deep = "(".repeat(40) + "load" + &")".repeat(40);
    assert!(deep.parse::<Filter>().unwrap_err().to_string().contains("more than 32"));
    assert!("x".repeat(513).parse::<Filter>().is_err());
}

#[test]
fn unknown_field_names_in_filter_are_detected() {
    let unknown_name = |text: &str| {
        text.parse::<Filter>()
            .unwrap()
            .first_unknown_name(&[host()])
            .map(|(name, position)| (name.to_owned(), position))
    };
    assert_eq!(unknown_name("load < 3 && room == B12 && label.any == 1"), None);
    assert_eq!(unknown_name("load < 3 && rom == B12"), Some(("rom".to_owned(), 12)));
}

#[test]
fn filter_explains_and_counts_failing_conditions() {
    let explain = |text: &str| text.parse::<Filter>().unwrap().explain_mismatch(&host());
    assert_eq!(explain("load < 3"), "");
    assert_eq!(explain("load < 3 && cores > 8"), "cores > 8 (actual: 8)");
    assert_eq!(explain("memory_total > 1G"), "memory_total_bytes > 1G (not reported)");
    assert_eq!(explain("!console"), "!console (actual: true)");
    assert_eq!(explain("gpu(2)"), "gpu(2) (actual: no GPUs)");
    let (host, filter) = (host(), "cores > 8 && memory_total > 1G".parse::<Filter>().unwrap());
    let summaries = filter.mismatch_summaries(&[&host, &host]);
    assert_eq!(
        summaries,
        [
            "none of the 2 available hosts matches cores > 8",
            "none of the 2 available hosts matches memory_total_bytes > 1G (not reported by 2)"
        ]
    );
}

#[test]
fn globs_follow_shell_rules() {
    for (text, glob, expected) in [
        ("node7", "node*", true),
        ("node7", "NODE?", true),
        ("node77", "node?", false),
        ("a.b.c", "*.b.*", true),
        ("aaa", "*a*a*a*a", false),
        ("", "*", true),
        ("", "?", false),
        ("abcabd", "*abd", true),
    ] {
        assert_eq!(
            glob.parse::<crate::model::parse::pattern::Pattern>().unwrap().matches(text),
            expected,
            "{text} {glob}"
        );
    }
}

#[test]
fn idle_host_matching_ignores_dynamic_fields() {
    let host = HostView { memory_total_mib: Some(32 << 10), ..host() };
    let could_match = |text: &str| text.parse::<Filter>().unwrap().could_match_when_idle(&host);
    for text in ["load < 1", "mem > 30G", "cores > 8 || !console", "!(room == B12 && load > 1)"] {
        assert!(could_match(text), "{text}");
    }
    for text in ["mem > 33G", "cores > 8 && load < 1", "!room", "label.site == a"] {
        assert!(!could_match(text), "{text}");
    }
}

fn names() -> impl Strategy<Value = Identifier> {
    prop_oneof![
        prop::sample::select(&["load1", "cores", "console", "room", "nothing", "mem"][..]).prop_map(|name| name
            .parse::<Field>()
            .map_or_else(|_| Identifier::BareWord(name.to_owned(), 0), Identifier::Field)),
        prop::sample::select(&["a", "room"][..]).prop_map(|key| Identifier::Label(key.to_owned())),
    ]
}

fn expressions() -> impl Strategy<Value = Expression> {
    let literal = prop_oneof!["[a-z0-9]{1,4}", "[0-9]{1,2}G?", "[ -~]{0,6}"];
    let parse_literal = |name: &Identifier, operator, text: &str| {
        Literal::parse(name, operator, text).unwrap_or_else(|_| Literal::from_unvalidated_text(text))
    };
    let comparison = prop::sample::select(&Comparison::OPERATORS[..]).prop_map(|(comparison, _)| comparison);
    let leaf = prop_oneof![
        names().prop_map(Expression::Truthy),
        names().prop_map(Expression::Has),
        (names(), comparison, literal.clone()).prop_map(move |(name, operator, text)| Expression::Compare(
            name.clone(),
            operator,
            parse_literal(&name, operator, &text)
        )),
        (names(), prop::collection::vec(literal, 1..3)).prop_map(move |(name, texts)| {
            let literals = texts.iter().map(|text| parse_literal(&name, Comparison::Equal, text)).collect();
            Expression::In(name, literals)
        }),
    ];
    leaf.prop_recursive(4, 24, 3, |inner| {
        let parts = prop::collection::vec(inner.clone(), 2..4);
        prop_oneof![
            parts.clone().prop_map(Expression::All),
            parts.prop_map(Expression::Any),
            inner.prop_map(|part| Expression::Not(Box::new(part))),
        ]
    })
}

/// A reference evaluation from the truth tables of three-valued logic, given the value of each condition.
fn reference_evaluate(expression: &Expression, host: &HostView) -> Option<bool> {
    match expression {
        Expression::All(parts) | Expression::Any(parts) => {
            let dominant = matches!(expression, Expression::Any(_));
            let parts: Vec<Option<bool>> = parts.iter().map(|part| reference_evaluate(part, host)).collect();
            match (parts.contains(&Some(dominant)), parts.contains(&None)) {
                (true, _) => Some(dominant),
                (false, true) => None,
                (false, false) => Some(!dominant),
            }
        }
        Expression::Not(part) => reference_evaluate(part, host).map(|is_true| !is_true),
        leaf => leaf.evaluate(host),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 500, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn displayed_filter_parses_to_same_expression(expression in expressions()) {
        let text = expression.to_string();
        prop_assume!(text.chars().count() <= 512);
        let (reparsed, _) = Filter::parse_lenient(&text).unwrap_or_else(|error| panic!("{error}"));
        prop_assert_eq!(reparsed.expression.to_string(), text);
        prop_assert_eq!(reparsed.evaluate(&host()), expression.evaluate(&host()));
        prop_assert_eq!(reference_evaluate(&expression, &host()), expression.evaluate(&host()));
        prop_assert_eq!(reparsed.explain_mismatch(&host()).is_empty(), expression.evaluate(&host()) == Some(true));
    }

    #[test]
    fn filter_parser_never_panics(text in "[ -~]{0,60}|[a-z(!&|<=~\"]{0,40}|\\PC{0,20}") {
        if let Ok(filter) = text.parse::<Filter>() {
            let _ = (filter.evaluate(&host()), filter.explain_mismatch(&host()), filter.to_string());
        }
    }
}
