//! What one member that went mad can do to others: bounds that hold whatever it says, in whatever session, from
//! whatever address.

use std::net::SocketAddr;

use peermon::cluster::session::{Keyring, Reject, Session};
use peermon::cluster::sim::{Datagram, Fleet};
use peermon::model::{
    Aged, Destination, Endpoint, Message, NetworkList, Record, SessionId, Timestamp, Urgency, Version,
};

use super::{GLANCE, plain, seconds, settled};
use crate::forged::lies;

/// The last counter of a session.
const LAST: u32 = u32::MAX;

/// Who has the key, and speaks in any session and from any address.
struct Liar {
    session: Session,
    from: SocketAddr,
}

impl Liar {
    fn now(fleet: &Fleet) -> Timestamp {
        Timestamp::ZERO.after(fleet.elapsed())
    }

    /// One who speaks in `session`, from `from`, to everybody.
    fn in_session(fleet: &Fleet, session: SessionId, from: SocketAddr) -> Self {
        let keys = Keyring::open("peermon");
        let mut session = Session::new(Self::now(fleet), "peermon", keys, NetworkList::default(), 1_200, session);
        for member in fleet.living().filter_map(|host| fleet.member(host)) {
            session.admit(Self::now(fleet), member);
        }
        Self { session, from }
    }

    /// Returns how many bytes it took.
    fn say(&mut self, fleet: &mut Fleet, to: usize, message: &Message) -> usize {
        let member = fleet.member(to).expect("it runs");
        self.session.admit(Self::now(fleet), member.clone());
        let sealed = self.session.seal(Self::now(fleet), &Destination::Member(member.id), message).expect("known");
        let said = sealed.datagrams.iter().map(Vec::len).sum();
        for bytes in sealed.datagrams {
            fleet.inject(Datagram { from: self.from, to: member.address, bytes });
        }
        said
    }
}

/// Uses up the counters of `of` at `at`.
fn spend(fleet: &mut Fleet, of: usize, at: usize) {
    let victim = fleet.member(of).expect("it runs");
    let mut liar = Liar::in_session(fleet, victim.session, SocketAddr::from(([10, 200, 0, 1], 1289)));
    liar.session.skip_to_counter(LAST);
    liar.say(fleet, at, &Message::Heartbeat);
}

/// Uses up the next counters of `of` at `at`, within the window.
fn spend_ahead(fleet: &mut Fleet, of: usize, at: usize) {
    let victim = fleet.member(of).expect("it runs");
    let mut liar = Liar::in_session(fleet, victim.session, SocketAddr::from(([10, 200, 0, 1], 1289)));
    for _ in 0..1_000 {
        liar.say(fleet, at, &Message::Heartbeat);
    }
}

#[track_caller]
fn check_spent(hosts: usize, interval: f64, what: &str, strike: impl FnOnce(&mut Fleet)) {
    let mut fleet = plain(301, hosts, interval);
    strike(&mut fleet);
    let case = format!("{what}, {hosts} hosts, T = {interval} s");
    fleet.run(seconds(10.0));
    let survey = fleet.survey(seconds(60.0_f64.max(8.0 * interval)), seconds(0.5));
    assert_eq!((survey.missing, survey.dead), (0, 0), "{case}: of {} looks", survey.looks);
    let before = fleet.rejects().get(&Reject::Replay).copied().unwrap_or_default();
    fleet.run_rounds(2);
    let refused = fleet.rejects().get(&Reject::Replay).copied().unwrap_or_default() - before;
    assert_eq!(refused, 0, "{case}: everybody is heard again");
}

#[test]
fn a_host_whose_counters_a_member_spends_is_whole_again_in_10_seconds_and_so_is_a_lab() {
    for interval in [0.5, 5.0, 20.0] {
        let others = |fleet: &Fleet| (0..fleet.len()).filter(|at| *at != 3).collect::<Vec<_>>();
        check_spent(10, interval, "one host", |fleet| others(fleet).into_iter().for_each(|at| spend(fleet, 3, at)));
        check_spent(10, interval, "all pairs", |fleet| {
            for (of, at) in (0..10).flat_map(|of| (0..10).map(move |at| (of, at))).filter(|(of, at)| of != at) {
                spend(fleet, of, at);
            }
        });
    }
    check_spent(30, 5.0, "one host", |fleet| (0..30).filter(|at| *at != 3).for_each(|at| spend(fleet, 3, at)));
    check_spent(10, 5.0, "one pair", |fleet| spend(fleet, 3, 4));
    check_spent(10, 5.0, "the next thousand", |fleet| {
        (0..10).filter(|at| *at != 3).for_each(|at| spend_ahead(fleet, 3, at));
    });
}

#[test]
fn a_host_whose_counters_are_spent_again_and_again_says_so_and_draws_a_session_once_in_5_seconds() {
    let mut fleet = plain(302, 10, 5.0);
    let mut sessions = vec![fleet.member(3).unwrap().session];
    for _ in 0..60 {
        (0..10).filter(|at| *at != 3).for_each(|at| spend(&mut fleet, 3, at));
        fleet.run(seconds(1.0));
        sessions.extend(fleet.member(3).map(|member| member.session));
    }
    sessions.dedup();
    assert!((4..=13).contains(&sessions.len()), "{} sessions in a minute", sessions.len());
    let told = fleet.rejects().get(&Reject::Overtaken).copied().unwrap_or_default();
    assert!(told >= 10, "told {told} times");
}

#[test]
fn an_outsider_that_plays_old_datagrams_again_makes_nobody_draw_a_session() {
    let mut fleet = settled(303, 10, 0.2, 0);
    fleet.capture();
    fleet.run(seconds(2.0));
    let old = fleet.take_captured();
    let before: Vec<_> = (0..10).map(|host| fleet.member(host).unwrap().session).collect();
    // So long that they are below the windows.
    fleet.run(seconds(200.0));
    for datagram in old.iter().cycle().take(3 * old.len()) {
        fleet.inject(datagram.clone());
        fleet.run(seconds(0.001));
    }
    fleet.run(seconds(10.0));
    assert!((0..10).all(|host| fleet.member(host).unwrap().session == before[host]));
    assert_eq!(fleet.rejects().get(&Reject::Overtaken), None);
    fleet.assert_everyone_knows_everyone();
}

/// Where others are told that a host is.
fn endpoint(fleet: &Fleet, host: usize) -> Endpoint {
    let address = fleet.member(host).expect("it runs").address;
    Endpoint { address: address.ip(), port: address.port(), salt: 0 }
}

/// A later life than any host of a fleet has begun by itself.
fn next_life(fleet: &Fleet) -> Version {
    Version { incarnation: 1_800_001_000 + fleet.elapsed().as_secs(), sequence: 1 }
}

/// A card of `of` with another name and 1,000 cores.
fn forged_card(fleet: &Fleet, of: usize, session: SessionId) -> Aged<Record> {
    let [card, _] = lies(endpoint(fleet, of), next_life(fleet), 5.0, 0.0).try_into().expect("a card and a report");
    let Aged { age, value: Record::Card(mut card) } = card else { panic!("{card:?}") };
    card.session = session;
    Aged { age, value: Record::Card(card) }
}

/// Everybody shows everybody under its own name, and offers it.
fn all_are_themselves(fleet: &Fleet) -> bool {
    fleet.living().all(|who| {
        let table = fleet.table(who);
        table.len() == fleet.len() && table.iter().all(|view| view.is_offered() && view.cores == Some(8))
    })
}

/// Forges the cards of all hosts at all others at once.
#[track_caller]
fn check_forged_cards(interval: f64, what: &str, in_whose_session: impl Fn(&Fleet, usize) -> (SessionId, SocketAddr)) {
    const HOSTS: usize = 30;
    let mut fleet = settled(304, HOSTS, interval, 0);
    for (of, at) in (0..HOSTS).flat_map(|of| (0..HOSTS).map(move |at| (of, at))).filter(|(of, at)| of != at) {
        let (session, from) = in_whose_session(&fleet, of);
        let records = vec![forged_card(&fleet, of, session)];
        let liar_session = SessionId::new(0xbad0 + at as u64).unwrap();
        let mut liar = Liar::in_session(&fleet, liar_session, from);
        liar.session.skip_to_counter(of as u32);
        liar.say(&mut fleet, at, &Message::Bundle { records });
    }
    let case = format!("{what}, T = {interval} s");
    fleet.run(seconds(2.0));
    assert!(all_are_themselves(&fleet), "{case}: after 2 s");
    let deaf = |fleet: &Fleet| fleet.rejects().get(&Reject::DoesNotOpen).copied().unwrap_or_default();
    let before = deaf(&fleet);
    let survey = fleet.survey(seconds(60.0), seconds(1.0));
    assert_eq!((survey.missing, survey.dead), (0, 0), "{case}");
    assert_eq!(deaf(&fleet) - before, 0, "{case}: everybody hears everybody");
    assert!(all_are_themselves(&fleet), "{case}: and it stays so");
}

#[test]
fn forged_cards_of_all_hosts_make_nobody_deaf_and_are_put_right_within_2_seconds() {
    let elsewhere = SocketAddr::from(([10, 200, 0, 1], 1289));
    for interval in [1.0, 5.0, 300.0] {
        check_forged_cards(interval, "another session", |_, of| (SessionId::new(0xe0 + of as u64).unwrap(), elsewhere));
        check_forged_cards(interval, "their own sessions", |fleet, of| (fleet.member(of).unwrap().session, elsewhere));
    }
    check_forged_cards(5.0, "from their own addresses", |fleet, of| {
        (SessionId::new(0xbad0 + (of as u64 + 1) % 30).unwrap(), fleet.member(of).unwrap().address)
    });
}

/// Eight invented hosts at the address of `host`, and one under another id in its very place.
fn squatters(place: Endpoint, version: Version) -> Vec<Aged<Record>> {
    let others = (0..8).map(|nth| Endpoint { port: 2_000 + 2 * nth, ..place });
    let others = others.chain([Endpoint { salt: 1, ..place }]);
    others.flat_map(|endpoint| lies(endpoint, version, 5.0, 0.0)).collect()
}

#[test]
fn a_machine_that_was_off_has_its_place_again_at_once_whoever_was_invented_at_its_address() {
    for attack_goes_on in [false, true] {
        let mut fleet = settled(305, 10, 5.0, 0);
        let (place, id) = (endpoint(&fleet, 7), fleet.id(7));
        fleet.crash(7).run(seconds(400.0));
        let invent = |fleet: &mut Fleet| {
            let records = squatters(place, next_life(fleet));
            let session = SessionId::new(0xbad + fleet.elapsed().as_secs()).unwrap();
            let mut liar = Liar::in_session(fleet, session, SocketAddr::from(([10, 200, 0, 1], 1289)));
            for host in fleet.living().collect::<Vec<_>>() {
                liar.say(fleet, host, &Message::Bundle { records: records.clone() });
            }
        };
        for _ in 0..20 {
            invent(&mut fleet);
            fleet.run(seconds(1.0));
        }
        fleet.start(7);
        let is_there = |fleet: &Fleet| (0..10).all(|who| fleet.offers(who, id));
        let took = fleet.run_until(seconds(2.0), GLANCE, is_there);
        assert!(took.is_some(), "{attack_goes_on}: {:?}", fleet.table(0));
        for _ in 0..30 {
            if attack_goes_on {
                invent(&mut fleet);
            }
            fleet.run(seconds(1.0));
            assert!(is_there(&fleet), "{attack_goes_on}: it stays");
            let here = |who| fleet.table(who).iter().filter(|view| view.address == place.address).count();
            assert!((0..10).all(|who| here(who) <= 8 + usize::from(who == 7)), "{attack_goes_on}");
        }
    }
}

#[test]
fn whatever_version_a_host_is_told_that_it_has_it_has_one_row() {
    let year = 365 * 86_400;
    for incarnation in [u64::MAX, 1_800_000_000 + 2 * year, 1_800_000_000 + year, 1_800_000_000 + year / 2] {
        let mut fleet = settled(306, 20, 5.0, 0);
        let place = endpoint(&fleet, 3);
        for second in 0..40 {
            let mut liar = Liar::in_session(
                &fleet,
                SessionId::new(0xbad + second).unwrap(),
                SocketAddr::from(([10, 200, 0, 1], 1289)),
            );
            liar.say(&mut fleet, 3, &Message::YourVersion { version: Version { incarnation, sequence: u32::MAX } });
            fleet.run(seconds(1.0));
            for who in 0..20 {
                let rows = fleet.table(who).iter().filter(|view| view.address == place.address).count();
                assert_eq!(rows, 1, "incarnation {incarnation}, second {second}, at {who}: {:?}", fleet.table(who));
            }
        }
        fleet.assert_everyone_knows_everyone();
    }
}

#[test]
fn however_much_one_member_hands_over_relays_say_two_kilobytes_a_second_for_it() {
    let mut fleet = settled(308, 30, 20.0, 0);
    let bytes = |fleet: &Fleet| (0..30).map(|host| fleet.traffic(host).sent_bytes).sum::<u64>();
    let quiet = {
        let before = bytes(&fleet);
        fleet.run(seconds(60.0));
        bytes(&fleet) - before
    };
    let place = Endpoint { address: [10, 200, 9, 9].into(), port: 1288, salt: 0 };
    let session = SessionId::new(0xbad).unwrap();
    let mut liar = Liar::in_session(&fleet, session, SocketAddr::from(([10, 200, 9, 9], 1289)));
    let (mut version, before) = (next_life(&fleet), bytes(&fleet));
    for _ in 0..12_000 {
        version.sequence += 1;
        let mut records = lies(place, version, 20.0, 0.0);
        let Record::Card(card) = &mut records[0].value else { panic!("{records:?}") };
        card.session = session;
        liar.say(&mut fleet, 0, &Message::Handover { bits: 0, urgency: Urgency::Urgent, records });
        fleet.run(seconds(0.005));
    }
    // What is saved up at first. Cards that differ are compared and asked for besides, each at its own pace: no more than a
    // quiet network says.
    let most = 2 * quiet + 32 * 1_024 + 60 * 2_048;
    let said = bytes(&fleet) - before;
    assert!(said <= most, "{said} bytes in a minute, {quiet} without it");
}

#[test]
fn nobody_can_point_a_network_at_an_address_that_never_answered() {
    for interval in [1.0, 20.0] {
        let mut fleet = settled(309, 10, interval, 0);
        let victim = SocketAddr::from(([10, 200, 9, 9], 1288));
        let place = Endpoint { address: victim.ip(), port: victim.port(), salt: 0 };
        // The session that asks is said to live at the victim's address.
        let session = SessionId::new(0xbad).unwrap();
        let mut liar = Liar::in_session(&fleet, session, SocketAddr::from(([10, 200, 0, 1], 1289)));
        let ids: Vec<_> = (0..10).map(|host| fleet.id(host)).collect();
        let (mut version, mut came) = (next_life(&fleet), 0);
        fleet.capture();
        for _ in 0..500 {
            version.sequence += 1;
            let mut records = lies(place, version, interval, 0.0);
            let Record::Card(card) = &mut records[0].value else { panic!("{records:?}") };
            card.session = session;
            for host in 0..10 {
                came += liar.say(&mut fleet, host, &Message::Bundle { records: records.clone() });
                came += liar.say(&mut fleet, host, &Message::WantCards { ids: ids.clone() });
            }
            fleet.run(seconds(0.02));
        }
        fleet.run(seconds(60.0));
        let captured = fleet.take_captured();
        let went: usize = captured.iter().filter(|sent| sent.to == victim).map(|sent| sent.bytes.len()).sum();
        assert!(went <= came, "T = {interval} s: {went} bytes for {came}");
    }
}
