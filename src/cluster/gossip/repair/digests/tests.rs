use super::*;
use crate::cluster::gossip::Settings;
use crate::cluster::gossip::broadcast::relay_selector::fixture::PeerFixture;
use crate::cluster::gossip::context::fixture::Fixture;

/// A request for all cards from host 1, which holds `known`.
fn asked<'a>(fixture: &Fixture, known: &'a [Known]) -> CardRequest<'a> {
    let id = fixture.id(1);
    let (from, to) = (NodeId::from_bytes([0; 6]), NodeId::from_bytes([0xff; 6]));
    CardRequest { asker: Destination::Member(id), member: Some(id), from, to, known }
}

/// The number of cards in the response, and whether it is paced.
fn cards(out: &[Effect]) -> (usize, bool) {
    let (records, waits) = match out {
        [Effect::Answer(_, records)] => (records, true),
        [Effect::Send(_, Message::Found { records })] => (records, false),
        _ => panic!("{out:?}"),
    };
    (records.iter().filter(|record| matches!(record.value, Record::Card(_))).count(), waits)
}

fn pause_after_a_tick(fixture: &Fixture, interval: Duration) -> Duration {
    let mut sync = DigestSync::new(fixture.now);
    let settings = Settings { interval, ..fixture.context().settings.clone() };
    let cx = Context { settings: &settings, ..fixture.context() };
    sync.tick(&cx, &mut Dice::new(1), &PeerFixture::open().peers(), false, &mut Effects::new());
    sync.due().since(fixture.now)
}

#[test]
fn cards_are_compared_four_times_an_interval_and_every_five_seconds_at_most() {
    let fixture = Fixture::new(2);
    for (interval, millis) in [(60, 15_000), (20, 5_000), (8, 5_000), (1, 5_000)] {
        let pause = pause_after_a_tick(&fixture, Duration::from_secs(interval)).as_millis();
        assert!(pause.abs_diff(millis) <= millis / 20, "{pause} with T = {interval} s");
    }
}

#[test]
fn for_ten_seconds_after_somebody_came_or_went_cards_are_compared_ten_times_as_often() {
    let mut fixture = Fixture::new(2);
    let (mut sync, mut dice, ways) = (DigestSync::new(fixture.now), Dice::new(1), PeerFixture::open());
    sync.tick(&fixture.context(), &mut dice, &ways.peers(), false, &mut Effects::new());
    sync.hurry(fixture.now);
    let mut pauses = Vec::new();
    for _ in 0..24 {
        pauses.push(sync.due().since(fixture.now).as_millis());
        fixture.now = sync.due();
        sync.tick(&fixture.context(), &mut dice, &ways.peers(), false, &mut Effects::new());
    }
    let is_short = |pause: &u128| *pause <= 525;
    assert!(pauses[..20].iter().all(is_short) && !pauses[22..].iter().any(is_short), "{pauses:?}");
}

#[test]
fn with_whom_comparing_changed_nothing_nothing_is_compared_for_one_interval_then_two_and_four_and_six_at_most() {
    let mut fixture = Fixture::new(2);
    let (peer, mut sync) = (fixture.id(1), DigestSync::new(fixture.now));
    for intervals in [1, 2, 4, 6, 6] {
        sync.leave_alone(&fixture.context(), peer);
        fixture.pass(intervals * 20_000 - 1);
        assert!(sync.is_left_alone(fixture.now, peer), "{intervals}");
        fixture.pass(1);
        assert!(!sync.is_left_alone(fixture.now, peer), "{intervals}");
    }
    sync.leave_alone(&fixture.context(), peer);
    sync.learned_from(peer);
    assert!(!sync.is_left_alone(fixture.now, peer));
}

#[test]
fn a_comparison_goes_to_the_next_host_that_answers_and_is_not_left_alone_and_a_newcomer_begins_none() {
    let fixture = Fixture::new(4);
    let (mut dice, cx) = (Dice::new(1), fixture.context());
    let compared = |cx: &Context, dice: &mut Dice| {
        let (mut sync, mut out) = (DigestSync::new(fixture.now), Effects::new());
        sync.leave_alone(cx, fixture.id(2));
        sync.tick(cx, dice, &PeerFixture::closed_to(&[fixture.id(1)]).peers(), false, &mut out);
        out
    };
    let message = Message::CardHash { hash: card_hash(&cx), confirm: false };
    assert_eq!(compared(&cx, &mut dice), [Effect::Send(Destination::Member(fixture.id(3)), message)]);
    assert_eq!(compared(&Context { is_newcomer: true, ..cx }, &mut dice), []);
}

#[test]
fn eight_members_at_once_get_28_cards_each_and_the_next_get_seven() {
    let fixture = Fixture::new(40);
    let (mut sync, mut dice) = (DigestSync::new(fixture.now), Dice::new(1));
    let mut answers = Vec::new();
    for _ in 0..10 {
        let mut out = Effects::new();
        sync.answer_cards(&fixture.context(), &mut dice, &asked(&fixture, &[]), &mut out);
        answers.push(cards(&out));
    }
    assert_eq!(answers, [vec![(28, true); 8], vec![(7, false); 2]].concat());
}

#[test]
fn when_too_many_ask_who_knows_this_host_hears_that_it_is_busy_and_who_knows_nobody_whom_it_can_ask() {
    let fixture = Fixture::new(40);
    let (mut sync, mut dice) = (DigestSync::new(fixture.now), Dice::new(1));
    let mut answer = |known: &[Known]| {
        let mut out = Effects::new();
        sync.answer_cards(&fixture.context(), &mut dice, &asked(&fixture, known), &mut out);
        out
    };
    for _ in 0..SERVED_BURST + SMALL_BURST {
        assert!(cards(&answer(&[])).0 >= ANSWER_SMALL);
    }
    let (referred, _) = cards(&answer(&[]));
    assert!((1..=1 + REFERRALS).contains(&referred), "{referred}");
    let known = [Known { id: fixture.id(0), version: Version::default() }];
    assert_eq!(answer(&known), [Effect::Send(Destination::Member(fixture.id(1)), Message::Busy)]);
}

#[test]
fn one_changed_card_changes_one_bucket_and_only_its_stretch_is_asked_for() {
    let (one, mut other) = (Fixture::new(40), Fixture::new(40));
    let hashes = |fixture: &Fixture| short_hashes(&bucket_hashes(&fixture.context(), Compared::Stored));
    assert_eq!(different_buckets(&one.context(), &hashes(&other)), Vec::<usize>::new());
    let id = one.id(20);
    other.roster.remove(id);
    let different = different_buckets(&one.context(), &hashes(&other));
    assert_eq!((&different[..], is_much(&different)), (&[bucket(id)][..], false));
    let questions = DigestSync::new(one.now).questions(&one.context(), &different);
    let [Message::AskCards { from, to, known }] = &questions[..] else { panic!("{questions:?}") };
    assert_eq!((*from, *to), bucket_range(bucket(id)));
    assert!(known.iter().any(|known| known.id == id) && known.iter().all(|known| bucket(known.id) == bucket(id)));
}

#[test]
fn a_long_stretch_is_asked_for_in_pieces_that_each_fit_a_datagram_and_leave_nothing_out() {
    let id = |place: usize| NodeId::from_bytes([0, 0, 0, 0, (place >> 8) as u8, place as u8]);
    let count = 3 * Message::ASKED_MAX;
    let known: Vec<Known> = (0..count).map(|place| Known { id: id(place), version: Version::default() }).collect();
    let pieces = split_range(id(0), id(count), known.clone());
    assert!(pieces.iter().all(|(.., known)| known.len() <= Message::ASKED_MAX));
    assert!(pieces.windows(2).all(|two| two[0].1 == two[1].0));
    assert_eq!((pieces[0].0, pieces[pieces.len() - 1].1), (id(0), id(count)));
    let all: BTreeSet<Known> = pieces.into_iter().flat_map(|(.., known)| known).collect();
    assert_eq!(all.into_iter().collect::<Vec<_>>(), known);
}
