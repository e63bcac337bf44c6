//! Timing tests for the samples between reports, and for the detection of a duplicate id.

use std::time::Duration;

use crate::cluster::gossip::Settings;
use crate::cluster::gossip::context::fixture::Fixture;
use crate::cluster::gossip::context::{Effect, Effects, GossipContext};
use crate::cluster::gossip::local::LocalHost;
use crate::cluster::gossip::test_records::{identity, session};
use crate::model::{LocalSample, SeededRng};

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
