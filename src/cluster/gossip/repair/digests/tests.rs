use super::*;
use crate::cluster::gossip::Settings;
use crate::cluster::gossip::broadcast::relay_selector::fixture::PeerFixture;
use crate::cluster::gossip::context::fixture::Fixture;

/// A request for all metadata records from host 1, which holds `known`.
fn full_range_request<'a>(fixture: &Fixture, known: &'a [KnownVersion]) -> MetadataRequest<'a> {
    let id = fixture.id(1);
    let (from, to) = (NodeId::from_bytes([0; 6]), NodeId::from_bytes([0xff; 6]));
    MetadataRequest { requester: Destination::Member(id), member: Some(id), from, to, known }
}

/// The number of metadata records in the response, and whether it is paced.
fn summarize_response(out: &[Effect]) -> (usize, bool) {
    let (records, is_paced) = match out {
        [Effect::SendResponse(_, records)] => (records, true),
        [Effect::Send(_, Message::Found { records })] => (records, false),
        _ => panic!("{out:?}"),
    };
    (records.iter().filter(|record| matches!(record.value, Record::Card(_))).count(), is_paced)
}

fn delay_after_tick(fixture: &Fixture, interval: Duration) -> Duration {
    let mut digest_sync = DigestSync::new(fixture.now);
    let settings = Settings { interval, ..fixture.context().settings.clone() };
    let cx = GossipContext { settings: &settings, ..fixture.context() };
    digest_sync.tick(
        &cx,
        &mut SeededRng::new(1),
        &PeerFixture::all_responsive().selector(),
        false,
        &mut Effects::new(),
    );
    digest_sync.tick_window_start().since(fixture.now)
}

#[test]
fn sync_period_scales_with_report_interval_above_minimum() {
    let fixture = Fixture::new(2);
    for (interval, millis) in [(60, 15_000), (20, 5_000), (8, 5_000), (1, 5_000)] {
        let delay = delay_after_tick(&fixture, Duration::from_secs(interval)).as_millis();
        assert!(delay.abs_diff(millis) <= millis / 20, "{delay} with T = {interval} s");
    }
}

#[test]
fn routine_sync_waits_for_another_event() {
    let mut fixture = Fixture::new(2);
    let mut digest_sync = DigestSync::new(fixture.now);
    let mut rng = SeededRng::new(1);
    let peers = PeerFixture::all_responsive();
    digest_sync.tick(&fixture.context(), &mut rng, &peers.selector(), false, &mut Effects::new());

    fixture.now = digest_sync.deadline().before(Duration::from_secs(1));
    let mut out = Effects::new();
    digest_sync.tick(&fixture.context(), &mut rng, &peers.selector(), false, &mut out);
    assert!(matches!(out[..], [Effect::Send(_, Message::CardHash { .. })]), "{out:?}");
}

#[test]
fn membership_change_speeds_up_sync_for_ten_seconds() {
    let mut fixture = Fixture::new(2);
    let (mut digest_sync, mut rng, peer_fixture) =
        (DigestSync::new(fixture.now), SeededRng::new(1), PeerFixture::all_responsive());
    digest_sync.tick(&fixture.context(), &mut rng, &peer_fixture.selector(), false, &mut Effects::new());
    digest_sync.start_fast_sync(fixture.now);
    let mut delays = Vec::new();
    let fast_until = fixture.now.after(Duration::from_secs(10));
    for _ in 0..24 {
        delays.push(digest_sync.tick_window_start().since(fixture.now).as_millis());
        fixture.now = digest_sync.tick_window_start();
        assert_eq!(digest_sync.deadline() == fixture.now, fixture.now <= fast_until);
        digest_sync.tick(&fixture.context(), &mut rng, &peer_fixture.selector(), false, &mut Effects::new());
    }
    let is_short = |delay: &u128| *delay <= 525;
    assert!(delays[..20].iter().all(is_short) && !delays[22..].iter().any(is_short), "{delays:?}");
}

#[test]
fn sync_backoff_doubles_up_to_six_report_intervals() {
    let mut fixture = Fixture::new(2);
    let (peer, mut digest_sync) = (fixture.id(1), DigestSync::new(fixture.now));
    for intervals in [1, 2, 4, 6, 6] {
        digest_sync.back_off(&fixture.context(), peer);
        fixture.advance_millis(intervals * 20_000 - 1);
        assert!(digest_sync.is_backed_off(fixture.now, peer), "{intervals}");
        fixture.advance_millis(1);
        assert!(!digest_sync.is_backed_off(fixture.now, peer), "{intervals}");
    }
    digest_sync.back_off(&fixture.context(), peer);
    digest_sync.reset_backoff(peer);
    assert!(!digest_sync.is_backed_off(fixture.now, peer));
}

#[test]
fn sync_skips_unresponsive_and_backed_off_peers() {
    let fixture = Fixture::new(4);
    let (mut rng, cx) = (SeededRng::new(1), fixture.context());
    let run_tick = |cx: &GossipContext, rng: &mut SeededRng| {
        let (mut digest_sync, mut out) = (DigestSync::new(fixture.now), Effects::new());
        digest_sync.back_off(cx, fixture.id(2));
        digest_sync.tick(cx, rng, &PeerFixture::with_unresponsive(&[fixture.id(1)]).selector(), false, &mut out);
        out
    };
    let message = Message::CardHash { hash: table_digest(&cx), confirm: false };
    assert_eq!(run_tick(&cx, &mut rng), [Effect::Send(Destination::Member(fixture.id(3)), message)]);
    assert_eq!(run_tick(&GossipContext { is_joining: true, ..cx }, &mut rng), []);
}

#[test]
fn sync_responses_shrink_after_eight_rapid_requests() {
    let fixture = Fixture::new(40);
    let (mut digest_sync, mut rng) = (DigestSync::new(fixture.now), SeededRng::new(1));
    let mut responses = Vec::new();
    for _ in 0..10 {
        let mut out = Effects::new();
        digest_sync.handle_id_range_request(&fixture.context(), &mut rng, &full_range_request(&fixture, &[]), &mut out);
        responses.push(summarize_response(&out));
    }
    assert_eq!(responses, [vec![(28, true); 8], vec![(7, false); 2]].concat());
}

#[test]
fn overloaded_host_replies_busy_or_suggests_other_peers() {
    let fixture = Fixture::new(40);
    let (mut digest_sync, mut rng) = (DigestSync::new(fixture.now), SeededRng::new(1));
    let mut respond = |known: &[KnownVersion]| {
        let mut out = Effects::new();
        digest_sync.handle_id_range_request(
            &fixture.context(),
            &mut rng,
            &full_range_request(&fixture, known),
            &mut out,
        );
        out
    };
    for _ in 0..FULL_RESPONSE_BURST_MAX + SMALL_RESPONSE_BURST_MAX {
        assert!(summarize_response(&respond(&[])).0 >= SMALL_RESPONSE_RECORDS_MAX);
    }
    let (referred, _) = summarize_response(&respond(&[]));
    assert!((1..=1 + SUGGESTED_PEERS_PER_REPLY).contains(&referred), "{referred}");
    let known = [KnownVersion { id: fixture.id(0), version: Version::default() }];
    assert_eq!(respond(&known), [Effect::Send(Destination::Member(fixture.id(1)), Message::Busy)]);
}

#[test]
fn sync_requests_only_the_hash_bucket_that_differs() {
    let (complete, mut incomplete) = (Fixture::new(40), Fixture::new(40));
    let hashes = |fixture: &Fixture| truncate_hashes(&bucket_hashes(&fixture.context(), DigestScope::AllStored));
    assert_eq!(differing_buckets(&complete.context(), &hashes(&incomplete)), Vec::<usize>::new());
    let id = complete.id(20);
    incomplete.roster.remove(id);
    let differing = differing_buckets(&complete.context(), &hashes(&incomplete));
    assert_eq!((&differing[..], needs_full_resync(&differing)), (&[bucket_index(id)][..], false));
    let requests = DigestSync::new(complete.now).build_requests(&complete.context(), &differing);
    let [Message::AskCards { from, to, known }] = &requests[..] else { panic!("{requests:?}") };
    assert_eq!((*from, *to), bucket_range(bucket_index(id)));
    assert!(
        known.iter().any(|known| known.id == id)
            && known.iter().all(|known| bucket_index(known.id) == bucket_index(id))
    );
}

#[test]
fn long_id_range_is_split_into_datagram_sized_requests() {
    let id = |index: usize| NodeId::from_bytes([0, 0, 0, 0, (index >> 8) as u8, index as u8]);
    let count = 3 * Message::REQUESTED_HOSTS_MAX;
    let known: Vec<KnownVersion> =
        (0..count).map(|index| KnownVersion { id: id(index), version: Version::default() }).collect();
    let ranges = split_id_range(id(0), id(count), known.clone());
    assert!(ranges.iter().all(|(.., known)| known.len() <= Message::REQUESTED_HOSTS_MAX));
    assert!(ranges.windows(2).all(|pair| pair[0].1 == pair[1].0));
    assert_eq!((ranges[0].0, ranges[ranges.len() - 1].1), (id(0), id(count)));
    let covered: BTreeSet<KnownVersion> = ranges.into_iter().flat_map(|(.., known)| known).collect();
    assert_eq!(covered.into_iter().collect::<Vec<_>>(), known);
}
