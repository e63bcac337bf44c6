//! The protocol between endpoints in virtual time, and what the merged list shows.

use super::merge::JobListBuilder;
use super::snapshot::{LocalJob, LocalJobs};
use super::*;
use crate::model::job::{JobId, JobList, JobState, Resources, WaitReason};
use crate::model::job_list::{CHUNK_BYTES_MAX, Chunk, ChunkRequest, JobGroupAttributes, JobScope, SNAPSHOT_JOBS_MAX};
use crate::model::{HostName, SeededRng};
use crate::wire::job_list::{decode_snapshot, encode_snapshot};

const LATENCY: Duration = Duration::from_millis(1);

/// What a host accepts from a member.
const MEMBER_RATE: Rate = Rate { burst: 512, refill_interval: Duration::from_micros(3_906) };

const ONE_GPU: Resources = Resources { gpus: 1, cpus: 0, memory_mib: 0, gpu_share_mib: 0 };

fn viewer(name: &str, scope: JobScope) -> Viewer {
    Viewer { name: Some(name.to_owned()), scope }
}

fn waiting<'a>(id: u64, user: &'a str, label: &'a str, age_seconds: u32) -> LocalJob<'a> {
    let attributes =
        JobGroupAttributes { resources: ONE_GPU, host_count: 1, pid: Some(4242), ..JobGroupAttributes::default() };
    LocalJob { id: JobId::from_random(id), user: Some(user), label, age_seconds, attributes }
}

fn running<'a>(id: u64, user: &'a str, label: &'a str, age_seconds: u32) -> LocalJob<'a> {
    let job = waiting(id, user, label, age_seconds);
    LocalJob { attributes: JobGroupAttributes { is_running: true, ..job.attributes }, ..job }
}

fn host(jobs: Vec<LocalJob<'_>>) -> LocalJobs<'_> {
    LocalJobs { capacity: Resources { gpus: 4, ..ONE_GPU }, jobs, ..LocalJobs::default() }
}

fn sweep(count: u64, label: &str) -> HostJobs {
    let jobs = (0..count).map(|id| waiting(id, "ada", label, 3_600)).collect();
    host(jobs).into_snapshot(&viewer("ada", JobScope::All), 0)
}

/// Hosts that are numbered from 0, each with a fixed snapshot. A host without one is silent.
struct Network {
    now: Timestamp,
    hosts: Vec<(JobListEndpoint, Option<HostJobs>)>,
    loss_percent: usize,
    /// The time for one way.
    latency: Duration,
    rng: SeededRng,
    member_budgets: BTreeMap<(usize, usize), TokenBucket>,
    query_count: usize,
    largest_burst: usize,
}

impl Network {
    fn new(snapshots: impl IntoIterator<Item = Option<HostJobs>>, loss_percent: usize) -> Self {
        let hosts = snapshots.into_iter().map(|snapshot| (JobListEndpoint::new(Timestamp::ZERO), snapshot)).collect();
        let (rng, member_budgets) = (SeededRng::new(7), BTreeMap::new());
        Self {
            now: Timestamp::ZERO,
            hosts,
            loss_percent,
            latency: LATENCY,
            rng,
            member_budgets,
            query_count: 0,
            largest_burst: 0,
        }
    }

    fn ask_others(&mut self, asker: usize) {
        let others = (0..self.hosts.len()).filter(|host| *host != asker).map(|host| NodeId::from_u64(host as u64));
        let (others, number) = (others.collect(), self.rng.next_u64());
        self.hosts[asker].0.start_query(self.now, number, viewer("ada", JobScope::All), others);
        self.query_count += 1;
    }

    /// Runs until all queries have ended, and checks every datagram against the receiver's budget.
    fn run(&mut self) -> (Vec<EncodedSnapshotsByHost>, Duration) {
        let (start, mut results) = (self.now, Vec::new());
        let mut in_transit: Vec<(usize, usize, JobListMessage)> = Vec::new();
        loop {
            let (now, mut sent) = (self.now, Vec::new());
            self.largest_burst = self.largest_burst.max(in_transit.len());
            for (from, to, message) in in_transit {
                let budget = self.member_budgets.entry((from, to)).or_insert(TokenBucket::with_rate(now, MEMBER_RATE));
                assert!(budget.try_take(now), "{from} exceeded its budget at {to}");
                if let (endpoint, Some(snapshot)) = &mut self.hosts[to]
                    && self.rng.number_below(100) >= self.loss_percent
                {
                    let reply =
                        endpoint.receive(now, NodeId::from_u64(from as u64), message, |_, _| (snapshot.clone(), 0));
                    sent.extend(reply.map(|reply| (to, from, reply)));
                }
            }
            for (from, (endpoint, _)) in self.hosts.iter_mut().enumerate() {
                if endpoint.deadline().is_some_and(|deadline| deadline <= now) {
                    let (requests, ended) = endpoint.poll(now);
                    sent.extend(requests.into_iter().map(|(to, request)| (from, to.as_u64() as usize, request)));
                    results.extend(ended.into_iter().map(|(_, snapshots)| snapshots));
                }
            }
            if results.len() == self.query_count {
                self.query_count = 0;
                return (results, now.since(start));
            }
            (in_transit, self.now) = (sent, now.after(self.latency));
        }
    }

    fn list(&mut self) -> (EncodedSnapshotsByHost, Duration) {
        self.ask_others(0);
        let (mut results, elapsed) = self.run();
        (results.remove(0), elapsed)
    }
}

fn pair(snapshot: &HostJobs, loss_percent: usize) -> Network {
    Network::new([Some(snapshot.clone()), Some(snapshot.clone())], loss_percent)
}

#[track_caller]
fn assert_only_snapshot(snapshots: &EncodedSnapshotsByHost, expected: &HostJobs) {
    assert!(snapshots.values().eq([&encode_snapshot(expected)]), "{} snapshots", snapshots.len());
}

#[test]
fn listing_1000_jobs_takes_two_round_trips() {
    let snapshot = sweep(1_000, "sweep-1234");
    let (snapshots, elapsed) = pair(&snapshot, 0).list();
    assert_only_snapshot(&snapshots, &snapshot);
    assert_eq!(elapsed, 4 * LATENCY);
}

#[test]
fn listing_10000_jobs_succeeds_despite_packet_loss() {
    let snapshot = sweep(10_000, &"x".repeat(48));
    assert_only_snapshot(&pair(&snapshot, 20).list().0, &snapshot);
}

#[test]
fn listing_10000_jobs_succeeds_despite_high_latency() {
    let snapshot = sweep(10_000, &"x".repeat(48));
    let mut network = Network { latency: Duration::from_millis(120), ..pair(&snapshot, 0) };
    let (snapshots, elapsed) = network.list();
    assert_only_snapshot(&snapshots, &snapshot);
    assert!(elapsed < Duration::from_secs(6), "{elapsed:?}");
}

#[test]
fn hosts_listing_each_others_jobs_stay_within_rate_limit() {
    let snapshot = sweep(10_000, "sweep-1234");
    let mut network = pair(&snapshot, 0);
    for _ in 0..4 {
        [0, 1].into_iter().for_each(|asker| network.ask_others(asker));
        network.run().0.iter().for_each(|snapshots| assert_only_snapshot(snapshots, &snapshot));
    }
}

#[test]
fn listing_300_hosts_limits_concurrent_requests() {
    let hosts = || (0..300).map(|number| Some(sweep(number % 20, "job")));
    let mut network = Network::new(hosts(), 0);
    let (snapshots, elapsed) = network.list();
    assert_eq!(snapshots.len(), 299);
    assert!(
        elapsed <= 20 * LATENCY && network.largest_burst <= IN_FLIGHT_REQUESTS_MAX,
        "{elapsed:?}, {}",
        network.largest_burst
    );
    assert_eq!(Network::new(hosts(), 20).list().0.len(), 299);
}

#[test]
fn unresponsive_hosts_delay_listing_by_under_two_seconds() {
    let (snapshots, elapsed) = Network::new((0..300).map(|number| (number % 2 == 0).then(HostJobs::default)), 0).list();
    assert_eq!(snapshots.len(), 149);
    assert!(snapshots.keys().all(|id| id.as_u64() % 2 == 0));
    assert!(elapsed < Duration::from_millis(2_000), "{elapsed:?}");
}

fn first_request(query: u64) -> ChunkRequest {
    ChunkRequest { query, viewer: Some(viewer("ada", JobScope::All)), offset: 0, length: CHUNK_BYTES_MAX }
}

#[test]
fn chunks_of_different_snapshots_are_not_mixed() {
    let (now, id) = (Timestamp::ZERO, NodeId::from_u64(1));
    let (mut asker, mut responder) = (JobListEndpoint::new(now), Responder::new(now));
    asker.start_query(now, 5, viewer("ada", JobScope::All), vec![id]);
    for label in ["old", "new"] {
        let [(_, JobListMessage::Request(request))] = &asker.poll(now).0[..] else { panic!("expected one request") };
        responder.expire_snapshots(now.after(QUERY_TIMEOUT));
        responder.handle_chunk_request(now, id, &first_request(5), |_, _| (sweep(70, label), 0));
        let chunk = responder.handle_chunk_request(now, id, request, |_, _| panic!("the snapshot is stored")).unwrap();
        asker.receive(now, id, JobListMessage::Reply(chunk), |_, _| panic!("a reply takes no snapshot"));
    }
    assert_eq!(asker.poll(now.after(QUERY_TIMEOUT)).1, [(5, EncodedSnapshotsByHost::new())]);
}

/// Whether a host with a small snapshot is listed after other hosts have claimed snapshots of these sizes.
fn is_listed_after_claims(claimed_totals: &[u32]) -> bool {
    let now = Timestamp::ZERO;
    let hosts: Vec<NodeId> = (0..=claimed_totals.len() as u64).map(NodeId::from_u64).collect();
    let mut query = Query::new(now, 5, viewer("ada", JobScope::All), hosts.clone());
    query.send_requests(now, hosts.len(), &mut |_, _| true);

    let first_chunk = |total| Chunk { query: 5, serial: 1, total, offset: 0, bytes: vec![0] };
    for (host, total) in hosts[1..].iter().zip(claimed_totals) {
        query.receive(now, *host, &first_chunk(*total));
    }
    query.receive(now, hosts[0], &first_chunk(1));
    query.snapshots.contains_key(&hosts[0])
}

#[test]
fn one_claim_cannot_silence_other_hosts() {
    for total in [2 << 20, 4 << 20, u32::MAX] {
        assert!(is_listed_after_claims(&[total]), "{total}");
    }
}

#[test]
fn query_memory_is_bounded() {
    assert!(is_listed_after_claims(&[1 << 20; 3]));
    assert!(!is_listed_after_claims(&[1 << 20; 4]));
}

#[test]
fn replies_to_one_host_are_limited() {
    let mut host = JobListEndpoint::new(Timestamp::ZERO);
    let answer = |query| {
        let request = JobListMessage::Request(first_request(query));
        host.receive(Timestamp::ZERO, NodeId::from_u64(1), request, |_, _| (HostJobs::default(), 0))
    };
    assert_eq!((0..1_000).filter_map(answer).count(), PER_HOST_DATAGRAM_RATE.burst as usize);
}

#[test]
fn responder_limits_request_rate_and_snapshot_memory() {
    let (now, snapshot) = (Timestamp::ZERO, sweep(5_000, &"x".repeat(48)));
    let mut responder = Responder::new(now);
    let mut answer = |query| {
        responder
            .handle_chunk_request(now, NodeId::from_u64(1), &first_request(query), |_, _| (snapshot.clone(), 5_000))
    };
    assert_eq!((0..100).filter_map(&mut answer).count(), 40);
    assert!((7 << 20..=8 << 20).contains(&responder.stored_bytes()), "{}", responder.stored_bytes());
    responder.expire_snapshots(responder.deadline().unwrap());
    assert_eq!((responder.stored_bytes(), responder.deadline()), (0, None));
}

/// The list of hosts `node0`, `node1` and so on, through the wire format.
fn list(hosts: Vec<LocalJobs<'_>>, viewer: &Viewer) -> JobList {
    let mut builder = JobListBuilder::default();
    for (number, host) in hosts.into_iter().enumerate() {
        let snapshot = decode_snapshot(&encode_snapshot(&host.into_snapshot(viewer, 9))).unwrap();
        builder.add_host(&format!("node{number}").parse().unwrap(), snapshot);
    }
    builder.finish()
}

fn ids(list: &JobList) -> Vec<u64> {
    list.jobs.iter().map(|job| job.id.as_u64()).collect()
}

fn two_users(shares_user_names: bool) -> LocalJobs<'static> {
    let jobs = vec![running(1, "alice", "bert", 20), waiting(2, "bobby", "secret", 10)];
    LocalJobs { shares_user_names, gpu_users: vec![("alice", 1), ("bobby", 2)], ..host(jobs) }
}

#[test]
fn snapshot_omits_hidden_user_names_and_labels() {
    let bytes = encode_snapshot(&two_users(false).into_snapshot(&viewer("alice", JobScope::All), 9));
    let text = String::from_utf8_lossy(&bytes);
    assert!(text.contains("alice") && text.contains("bert") && !text.contains("bobby") && !text.contains("secret"));
}

#[test]
fn job_visibility_depends_on_scope_and_name_sharing() {
    let shown = |shares_user_names, scope| {
        let list = list(vec![two_users(shares_user_names)], &viewer("alice", scope));
        let describe = |job: &crate::model::job::JobSummary| {
            let (user, label) = (job.user.as_deref().unwrap_or("?"), job.label.as_deref().unwrap_or("?"));
            format!("{user} {label} {} {}", job.is_own, job.pids.len())
        };
        let own_gpus = list.own_gpus.iter().map(|(_, mask)| mask).sum::<u32>();
        (list.jobs.iter().map(describe).collect::<Vec<_>>().join(", "), list.hides_names, own_gpus)
    };
    assert_eq!(shown(false, JobScope::All), ("alice bert true 1, ? ? false 0".into(), true, 1));
    assert_eq!(shown(true, JobScope::All), ("alice bert true 1, bobby secret false 0".into(), false, 1));
    assert_eq!(shown(true, JobScope::Own), ("alice bert true 1".into(), false, 1));
    assert_eq!(shown(true, JobScope::OwnGpus), (String::new(), false, 1));
    assert_eq!(shown(false, JobScope::Public), ("? ? false 0, ? ? false 0".into(), true, 0));
    assert_eq!(shown(true, JobScope::Public), ("alice bert false 0, bobby secret false 0".into(), false, 0));
}

#[test]
fn anonymous_viewer_does_not_own_anonymous_jobs() {
    let jobs = vec![LocalJob { user: None, ..running(1, "", "", 5) }];
    let list = list(vec![host(jobs)], &Viewer { name: None, scope: JobScope::All });
    assert_eq!((list.jobs[0].is_own, list.jobs[0].pids.len(), list.hides_names), (false, 0, false));
}

#[test]
fn job_reported_by_several_hosts_is_listed_once() {
    let hosts =
        [waiting(1, "ada", "", 60), running(1, "ada", "", 2), running(1, "ada", "", 3), waiting(1, "ada", "", 60)];
    let list = list(hosts.into_iter().map(|job| host(vec![job])).collect(), &viewer("ada", JobScope::Own));
    let [job] = &list.jobs[..] else { panic!("{list:?}") };
    assert_eq!(job.hosts.iter().map(HostName::as_str).collect::<Vec<_>>(), ["node1", "node2"]);
    assert_eq!((job.state, job.age_seconds, job.pids.len(), &job.origin), (JobState::Running, 3, 2, &None));
}

#[test]
fn jobs_of_different_users_with_same_id_stay_separate() {
    let hosts = vec![host(vec![waiting(1, "ada", "", 60)]), host(vec![running(1, "eve", "", 2)])];
    let list = list(hosts, &viewer("ada", JobScope::All));
    let rows: Vec<_> = list.jobs.iter().map(|job| (job.state, job.is_own)).collect();
    assert_eq!(rows, [(JobState::Running, false), (JobState::Waiting, true)]);
}

#[test]
fn fair_share_order_holds_with_hidden_user_names() {
    let mut starting = waiting(3, "ada", "", 50);
    starting.attributes.reason = Some(WaitReason::Starting);
    let ada = [12, 11, 10].map(|id| waiting(id, "ada", "", 1_000 - id as u32));
    let bob = [20, 21, 22, 23].map(|id| waiting(id, "bob", "", 30 - id as u32));
    let login = host([&ada[..], &bob, &[starting]].concat());
    let target = host(vec![running(2, "ada", "", 5), running(1, "ada", "", 9)]);
    let target = LocalJobs { user_shares: [("ada", 0.6)].into(), ..target };
    let list = list(vec![login, target], &viewer("carol", JobScope::All));
    assert_eq!(ids(&list), [1, 2, 3, 20, 21, 22, 10, 23, 11, 12]);
}

#[test]
fn waiting_jobs_keep_their_order() {
    // The oldest held jobs have turns of their own, so they do not wait behind earlier jobs.
    let reasons = [Some(WaitReason::Gpus), Some(WaitReason::EarlierJobs), None, Some(WaitReason::EarlierJobs)];
    let job = |(id, reason)| {
        let job = waiting(id, "ada", "", 7);
        LocalJob { attributes: JobGroupAttributes { reason, ..job.attributes }, ..job }
    };
    let jobs = (1..).zip(reasons).map(job).collect();
    assert_eq!(ids(&list(vec![host(jobs)], &viewer("ada", JobScope::All))), [1, 2, 3, 4]);
}

#[test]
fn truncated_snapshot_keeps_jobs_of_every_user() {
    let mut jobs: Vec<_> = (0..SNAPSHOT_JOBS_MAX as u64).map(|id| waiting(id + 10, "bob", "", 100)).collect();
    jobs.extend([waiting(1, "carol", "", 2), waiting(2, "ada", "", 1)]);
    let snapshot = host(jobs).into_snapshot(&viewer("ada", JobScope::All), 0);
    let mut sizes: Vec<usize> = snapshot.groups.iter().map(|(_, jobs)| jobs.len()).collect();
    sizes.sort_unstable();
    assert_eq!((sizes, snapshot.omitted_jobs), (vec![1, 1, SNAPSHOT_JOBS_MAX - 2], 2));
}
