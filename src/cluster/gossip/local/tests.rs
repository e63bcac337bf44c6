//! Tests of the local host's timers, rate limits and hash chain.

use std::time::Duration;

use crate::cluster::auth::SessionKeys;
use crate::cluster::gossip::Settings;
use crate::cluster::gossip::context::fixture::Fixture;
use crate::cluster::gossip::context::{Effect, Effects, GossipContext};
use crate::cluster::gossip::local::LocalHost;
use crate::cluster::gossip::test_records::{identity, session};
use crate::model::{LocalSample, Record, SeededRng};

/// Runs a host for ten minutes while other events wake it every 0.4 s. Returns the number of its samples and of its own
/// wake-ups.
fn count_samples(interval: Duration) -> (u32, u32) {
    let fixture = Fixture::new(1);
    let settings = Settings { interval, ..fixture.context().settings.clone() };
    let mut cx = GossipContext { settings: &settings, ..fixture.context() };
    let mut host = LocalHost::new(cx.now, identity(0), session(0).into(), 1, interval);
    let mut rng = SeededRng::new(1);

    let mut samples = 0;
    let mut wakeups = 0;
    let mut sampled_at = cx.now;
    let mut next_event_at = cx.now;
    while cx.now.since(fixture.now) < Duration::from_secs(600) {
        cx.now = host.deadline().min(next_event_at);
        if cx.now == next_event_at {
            next_event_at = cx.now.after(Duration::from_millis(400));
        } else {
            wakeups += 1;
        }

        let mut out = Effects::new();
        host.tick(&cx, &mut rng, &mut out);
        if out.contains(&Effect::TakeSample) {
            assert!(cx.now.since(sampled_at) <= Duration::from_secs(2));
            sampled_at = cx.now;
            samples += 1;
            host.handle_sample(&cx, LocalSample::default(), &mut out);
        }
    }
    (samples, wakeups)
}

#[test]
fn only_reports_need_a_wakeup() {
    let (_, wakeups) = count_samples(Duration::from_secs(20));
    assert!(wakeups <= 32, "{wakeups} wake-ups for about 30 reports");
}

#[test]
fn report_replaces_the_last_sample() {
    let (samples, _) = count_samples(Duration::from_secs(5));
    assert!(samples <= 380, "{samples} samples for about 120 reports");
}

#[test]
fn duplicate_id_outlasts_the_latest_conflict() {
    let fixture = Fixture::new(1);
    let at = |seconds| GossipContext { now: fixture.now.after(Duration::from_secs(seconds)), ..fixture.context() };
    let mut host = LocalHost::new(fixture.now, identity(0), session(0).into(), 1, at(0).settings.interval);
    let mut rng = SeededRng::new(1);
    let mut out = Effects::new();
    for seconds in [0, 1, 2, 290] {
        host.record_incarnation_increase(&at(seconds), &mut out);
    }

    host.tick(&at(590), &mut rng, &mut out);
    assert!(host.has_duplicate_id());
    host.tick(&at(591), &mut rng, &mut out);
    assert!(!host.has_duplicate_id());
}

#[test]
fn forced_changes_are_rate_limited() {
    let fixture = Fixture::new(1);
    let cx = GossipContext { now: fixture.now.after(Duration::from_secs(5)), ..fixture.context() };
    let effects_of_ten = |action: &dyn Fn(&mut LocalHost, &mut Effects), is_counted: fn(&Effect) -> bool| {
        let mut host = LocalHost::new(fixture.now, identity(0), session(0).into(), 1, cx.settings.interval);
        let mut out = Effects::new();
        (0..10).for_each(|_| action(&mut host, &mut out));
        out.into_iter().filter(is_counted).count()
    };

    let is_new_session = |effect: &Effect| *effect == Effect::GenerateSession;
    assert_eq!(effects_of_ten(&|host, out| host.replace_session(&cx, out), is_new_session), 1);
    assert_eq!(effects_of_ten(&|host, out| host.change_id(&cx, out), is_new_session), 1);

    let is_new_record = |effect: &Effect| matches!(effect, Effect::StoreLocalRecord(_));
    assert_eq!(effects_of_ten(&|host, out| host.supersede_version(&cx, host.version, out), is_new_record), 3);

    let is_report = |effect: &Effect| matches!(effect, Effect::SendReport(_));
    let has_just_reported = fixture.context();
    let ask = |host: &mut LocalHost, out: &mut Effects| host.handle_liveness_request(&has_just_reported, host.id, out);
    assert_eq!(effects_of_ten(&ask, is_report), 8);
}

#[test]
fn exhausted_chain_is_replaced() {
    let fixture = Fixture::new(1);
    let cx = fixture.context();
    let mut host = LocalHost::new(cx.now, identity(0), SessionKeys::generate([1; 32], true), 1, cx.settings.interval);
    let mut out = Effects::new();
    for _ in 0..1_023 {
        host.publish_sample(&cx, LocalSample::default(), &mut out);
    }

    let mut chain_bases = Vec::new();
    for effect in out {
        match effect {
            Effect::StoreLocalRecord(Record::Card(metadata)) => chain_bases.push(metadata.signed.unwrap().base),
            Effect::StoreLocalRecord(Record::Report(report)) => assert!(report.link.is_some(), "{report:?}"),
            _ => {}
        }
    }
    assert_eq!(chain_bases, [0, 1_022]);
}
