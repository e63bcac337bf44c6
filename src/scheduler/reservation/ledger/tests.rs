mod amounts;
mod fairness;
mod gpu_shares;
mod life_cycle;
mod restoring;
mod setting_aside;

use ClaimAnswer::{Cancelled, Given, NotNow, Settling};
use proptest::prelude::*;

use super::*;
use crate::model::job::{
    AnswerDetails, ClaimDetails, ClaimIntent, HostedJob, JobId, Resources, WaitReason, default_hosted_job,
};
use crate::model::reservation::{HoldReservationAnswer, HoldReservationRequest};
use crate::model::{Claim, ClaimAnswer, ClaimOrder, NodeId};

const HOUR: Duration = Duration::from_hours(1);
const LOGIN_HOST: NodeId = NodeId::from_u64(1);
const IDLE_HOST: HostSample =
    HostSample { cores: 4, load: 0.3, memory_total_mib: 16_384, memory_available_mib: 15_000 };

fn at_seconds(seconds: u64) -> Timestamp {
    Timestamp::from_micros(1_000_000_000).after(Duration::from_secs(seconds))
}

/// A claim that announces no holder.
fn claim(waiter: u32, count: u8) -> Claim {
    let request = RequestId { expects_holder: false, ..request_id(waiter) };
    Claim { request, fitting: 0xffff, count, waits: false }
}

fn queued_claim(waiter: u32, count: u8) -> Claim {
    Claim { waits: true, ..claim(waiter, count) }
}

fn request_id(waiter: u32) -> RequestId {
    RequestId { expects_holder: true, waiter, attempt: 0 }
}

fn job_claim(waiter: u32) -> Claim {
    Claim { request: request_id(waiter), ..queued_claim(waiter, 1) }
}

/// A long-running host with four GPUs.
fn ledger_with_free_gpus(free: u32) -> ReservationLedger {
    let mut ledger = ReservationLedger::new(Timestamp::from_micros(0));
    ledger.record_gpu_sample(at_seconds(0), (0b1111, free));
    ledger.record_host_sample(at_seconds(0), IDLE_HOST);
    ledger
}

impl ReservationLedger {
    fn repeat_gpu_sample(&mut self, second: u64) {
        self.record_gpu_sample(at_seconds(second), (self.measured.installed_gpu_mask, self.measured.idle_gpu_mask));
    }

    /// Answers the claim of user `user{host}` on a fresh sample. All such claims have the same age, and those that wait
    /// for several GPUs ask to have them set aside.
    fn submit_claim(&mut self, second: u64, host: u64, claim: Claim) -> ClaimAnswer {
        let mut details = job(&format!("user{host}"), u32::MAX, claim.count).details;
        details.submitted_unix_micros *= 1_000_000;
        details.intent.set_aside = claim.waits && claim.count > 1;

        self.repeat_gpu_sample(second);
        self.answer_claim(at_seconds(second), NodeId::from_u64(host), claim, &details).0
    }

    /// The holder's process id equals `waiter`.
    fn attach_holder(&mut self, second: u64, waiter: u32, active_gpu_mask: u32) -> HoldReservationAnswer {
        let (host, request) = (NodeId::from_u64(0), request_id(waiter).encode());
        let hold = HoldReservationRequest {
            host,
            request,
            acceptable_gpus: 0xffff,
            count: 1,
            active_gpu_mask,
            age_seconds: 0,
        };
        let owner = ReservationOwner { uid: 1000, pid: Some(waiter), name: None };
        self.hold(at_seconds(second), hold, owner, hosted_job())
    }
}

fn hosted_job() -> HostedJob {
    default_hosted_job(JobId::from_random(1))
}

/// A job. Its number gives its age, and is the process id of its holder.
#[derive(Clone)]
struct TestJob {
    number: u32,
    claim: Claim,
    details: ClaimDetails,
}

fn job(user: &str, number: u32, gpus: u8) -> TestJob {
    let fitting = if gpus == 0 { Claim::JOB_SLOT } else { 0xffff };
    let details = ClaimDetails {
        user: user.to_owned(),
        job: JobId::from_random(number.into()),
        cpus: 0,
        memory_mib: 0,
        min_free_memory_mib: 0,
        hosts: 1,
        time_limit_seconds: None,
        submitted_unix_micros: number.into(),
        order: ClaimOrder::SingleHost { date_unix_seconds: number.into() },
        followers: 0,
        intent: ClaimIntent::default(),
        gpu_share_mib: 0,
    };
    TestJob { number, claim: Claim { fitting, count: gpus.max(1), ..job_claim(number) }, details }
}

impl TestJob {
    fn with(mut self, change: impl FnOnce(&mut ClaimDetails)) -> Self {
        change(&mut self.details);
        self
    }

    /// Makes it a job for two hosts that had its first turn at its date.
    fn on_two_hosts(self) -> Self {
        let ClaimOrder::SingleHost { date_unix_seconds } = self.details.order else { panic!("the job has no date") };
        self.with(|details| {
            details.hosts = 2;
            details.order = ClaimOrder::MultiHost { first_turn_unix_seconds: date_unix_seconds };
        })
    }

    fn setting_aside(self) -> Self {
        self.with(|details| details.intent.set_aside = true)
    }

    /// Claims on a fresh GPU sample.
    fn ask(&self, ledger: &mut ReservationLedger, second: u64) -> (ClaimAnswer, AnswerDetails) {
        ledger.repeat_gpu_sample(second);
        ledger.answer_claim(at_seconds(second), LOGIN_HOST, self.claim, &self.details)
    }

    fn reason(&self, ledger: &mut ReservationLedger, second: u64) -> Option<WaitReason> {
        self.ask(ledger, second).1.reason
    }

    /// Claims, and holds the grant if there is one.
    fn start(&self, ledger: &mut ReservationLedger, second: u64) -> bool {
        let Given(devices) = self.ask(ledger, second).0 else { return false };
        assert_eq!(self.hold(ledger, second, 0, 0), held(devices & !Claim::JOB_SLOT));
        true
    }

    fn hold(
        &self,
        ledger: &mut ReservationLedger,
        second: u64,
        active_gpu_mask: u32,
        age_seconds: u32,
    ) -> HoldReservationAnswer {
        let (request, acceptable_gpus) = (self.claim.request.encode(), self.claim.fitting & !Claim::JOB_SLOT);
        let count = if acceptable_gpus == 0 { 0 } else { self.claim.count };
        let hold = HoldReservationRequest {
            host: NodeId::from_u64(0),
            request,
            acceptable_gpus,
            count,
            active_gpu_mask,
            age_seconds,
        };
        let owner = ReservationOwner { uid: 1000, pid: Some(self.number), name: Some(self.details.user.clone()) };
        let job = HostedJob {
            id: self.details.job,
            label: String::new(),
            resources: Resources {
                gpus: count,
                cpus: self.details.cpus,
                memory_mib: self.details.memory_mib,
                gpu_share_mib: self.details.gpu_share_mib,
            },
            hosts: self.details.hosts,
            time_limit_seconds: None,
            leader_pid: self.number,
        };
        ledger.hold(at_seconds(second), hold, owner, job)
    }

    fn end(&self, ledger: &mut ReservationLedger, second: u64) {
        ledger.release_reservation(at_seconds(second), self.claim.request.encode(), 1000);
    }
}

/// A host whose four GPUs are held by Ada's jobs 0 to 3.
fn full_ledger() -> ReservationLedger {
    let mut ledger = ledger_with_free_gpus(0b1111);
    assert!((0..4).all(|number| job("ada", number, 1).start(&mut ledger, 0)));
    ledger
}

/// A host on which Ada's job N holds GPU N, for each GPU in `gpu_mask`.
fn ledger_with_jobs_on(gpu_mask: u32) -> ReservationLedger {
    let mut ledger = full_ledger();
    (0..4).filter(|gpu| gpu_mask >> gpu & 1 == 0).for_each(|gpu| job("ada", gpu, 1).end(&mut ledger, 0));
    ledger
}

fn held(devices: u32) -> HoldReservationAnswer {
    HoldReservationAnswer::Held { devices, idle_seconds: 0 }
}

#[test]
fn unused_gpu_grant_stays_exclusive_for_30_seconds() {
    let mut ledger = ledger_with_free_gpus(0b0100);
    assert_eq!(ledger.submit_claim(0, 1, claim(1, 1)), Given(0b0100));
    assert_eq!(ledger.submit_claim(0, 2, claim(2, 1)), NotNow(0));
    assert_eq!(ledger.submit_claim(1, 1, claim(1, 1)), Given(0b0100));
    assert_eq!(ledger.submit_claim(1, 3, claim(1, 1)), NotNow(0));
    assert_eq!(ledger.submit_claim(2, 1, claim(1, 1).cancellation()), Cancelled);
    assert_eq!(ledger.submit_claim(2, 2, claim(2, 1)), Given(0b0100));
    assert_eq!(ledger.submit_claim(31, 3, claim(3, 1)), NotNow(0));
    assert_eq!(ledger.submit_claim(32, 3, claim(3, 1)), Given(0b0100));
}

#[test]
fn impossible_request_does_not_block_others() {
    let mut ledger = ledger_with_free_gpus(0b1111);
    assert_eq!(ledger.submit_claim(0, 1, queued_claim(1, 5)), NotNow(0));
    assert_eq!(ledger.submit_claim(0, 2, claim(2, 1)), Given(1));
}

#[test]
fn small_gpu_requests_do_not_overtake_a_large_one() {
    let mut ledger = ledger_with_jobs_on(0b1100);
    assert_eq!(ledger.submit_claim(0, 1, queued_claim(1, 3)), NotNow(0));
    assert_eq!(ledger.submit_claim(1, 2, queued_claim(2, 1)), NotNow(1));
    assert_eq!(ledger.submit_claim(1, 3, claim(3, 1)), NotNow(2));
    job("ada", 2, 1).end(&mut ledger, 2);
    assert_eq!(ledger.submit_claim(3, 2, queued_claim(2, 1)), NotNow(1));
    assert_eq!(ledger.submit_claim(3, 1, queued_claim(1, 3)), Given(0b0111));
    job("ada", 3, 1).end(&mut ledger, 4);
    assert_eq!(ledger.submit_claim(5, 3, claim(3, 1)), NotNow(1));
    assert_eq!(ledger.submit_claim(6, 2, queued_claim(2, 1)), Given(0b1000));
}

#[test]
fn inactive_request_is_skipped_but_keeps_queue_position() {
    let mut ledger = ledger_with_jobs_on(0b1110);
    assert_eq!(ledger.submit_claim(0, 1, queued_claim(1, 3)), NotNow(0));
    assert_eq!(ledger.submit_claim(121, 2, claim(2, 1)), Given(1));
    assert_eq!(ledger.submit_claim(130, 2, queued_claim(3, 1)), NotNow(0));
    assert_eq!(ledger.submit_claim(131, 1, queued_claim(1, 3)), NotNow(0));
    assert_eq!(ledger.submit_claim(131, 2, queued_claim(3, 1)), NotNow(1));
}

#[test]
fn job_slot_is_granted_to_the_earliest_waiter() {
    let mut ledger = ledger_with_free_gpus(0);
    let job_slot_claim = |request| Claim { fitting: Claim::JOB_SLOT, ..queued_claim(request, 1) };
    let claim_with_empty_mask = |request| Claim { fitting: 0, ..job_slot_claim(request) };
    assert_eq!(ledger.submit_claim(0, 1, claim_with_empty_mask(1)), NotNow(0));
    assert_eq!(ledger.submit_claim(1, 2, claim_with_empty_mask(2)), NotNow(1));
    assert_eq!(ledger.submit_claim(4, 2, job_slot_claim(2)), NotNow(1));
    assert_eq!(ledger.submit_claim(5, 1, job_slot_claim(1)), Given(Claim::JOB_SLOT));
    assert_eq!(ledger.submit_claim(7, 2, job_slot_claim(2)), NotNow(0));
    assert_eq!(ledger.submit_claim(8, 3, claim_with_empty_mask(3)), NotNow(1));
    assert_eq!(ledger.submit_claim(16, 2, job_slot_claim(2)), Given(Claim::JOB_SLOT));
    assert_eq!(ledger.submit_claim(16, 4, job_slot_claim(4)), NotNow(1));
    assert_eq!(ledger.submit_claim(17, 3, claim_with_empty_mask(3)), NotNow(0));
    assert_eq!(ledger.submit_claim(26, 4, job_slot_claim(4)), Given(Claim::JOB_SLOT));
}

#[test]
fn reservation_lasts_until_its_owning_process_dies() {
    let mut ledger = ledger_with_free_gpus(1);
    assert_eq!(ledger.submit_claim(0, 1, job_claim(1)), Given(1));
    assert_eq!(ledger.submit_claim(110, 2, job_claim(2)), NotNow(0), "a password prompt");
    assert_eq!(ledger.attach_holder(110, 1, 0), held(1));
    ledger.submit_claim(111, 1, job_claim(1).cancellation());
    ledger.release_reservation(at_seconds(111), job_claim(1).request.encode(), 1001);
    ledger.end_dead_reservations(at_seconds(9_000), |_| true);
    assert_eq!(ledger.submit_claim(9_000, 2, job_claim(2)), NotNow(0));
    ledger.end_dead_reservations(at_seconds(9_001), |_| false);
    assert!(ledger.take_gpu_sample_request());
    assert_eq!(ledger.take_waiters_to_wake(at_seconds(9_001)), [(NodeId::from_u64(2), request_id(2))]);
    assert_eq!(ledger.submit_claim(9_001, 2, job_claim(2)), Given(1));
}

#[test]
fn job_with_expired_grant_gets_another_gpu_if_free() {
    for (free, expected) in [(0b01, HoldReservationAnswer::Unavailable), (0b11, held(0b10))] {
        let mut ledger = ledger_with_free_gpus(free);
        assert_eq!(ledger.submit_claim(0, 1, job_claim(1)), Given(1));
        assert_eq!(ledger.submit_claim(121, 2, job_claim(2)), Given(1));
        assert_eq!(ledger.attach_holder(122, 1, 0), expected);
    }
}

#[test]
fn no_gpu_is_granted_during_restart_grace_period() {
    let mut ledger = ReservationLedger::new(at_seconds(0));
    ledger.record_gpu_sample(at_seconds(0), (0b11, 0b11));
    assert_eq!(ledger.submit_claim(0, 1, job_claim(2)), Settling(0));
    assert_eq!(ledger.attach_holder(1, 3, 0), HoldReservationAnswer::NotReady);
    assert_eq!(ledger.attach_holder(4, 1, 0b01), held(0b01));
    assert_eq!(ledger.submit_claim(5, 1, job_claim(2)), Given(0b10));
}

#[test]
fn gpu_is_granted_only_with_a_recent_sample() {
    let mut ledger = ledger_with_free_gpus(0b11);
    let TestJob { claim, details, .. } = job("ada", 1, 1);
    assert_eq!(ledger.answer_claim(at_seconds(6), LOGIN_HOST, claim, &details).0, Settling(0));
    assert!(ledger.take_gpu_sample_request());
    ledger.measured.idle_gpu_mask = 0b10;
    assert_eq!(ledger.submit_claim(6, 1, job_claim(1)), Given(0b10));
}

#[test]
fn gpu_idle_time_ends_at_last_sample() {
    let mut ledger = ledger_with_free_gpus(1);
    ledger.attach_holder(0, 1, 0);
    ledger.record_gpu_sample(at_seconds(50), (1, 0));
    ledger.record_gpu_sample(at_seconds(70), (1, 1));
    assert_eq!(ledger.attach_holder(500, 1, 1), HoldReservationAnswer::Held { devices: 1, idle_seconds: 20 });
}

#[test]
fn long_waiting_request_keeps_its_queue_priority() {
    let mut ledger = ledger_with_jobs_on(0b1000);
    for second in 0..7_200 {
        assert_eq!(ledger.submit_claim(second, 1, queued_claim(1, 4)), NotNow(0));
        assert_eq!(ledger.submit_claim(second, 2, queued_claim(2, 4)), NotNow(1));
        assert_eq!(ledger.submit_claim(second, 3, claim(3, 1)), NotNow(2));
    }
    job("ada", 3, 1).end(&mut ledger, 7_200);
    assert_eq!(ledger.submit_claim(7_200, 3, claim(3, 1)), NotNow(2));
    assert_eq!(ledger.submit_claim(7_200, 2, queued_claim(2, 4)), NotNow(1));
    assert_eq!(ledger.submit_claim(7_200, 1, queued_claim(1, 4)), Given(0b1111));
}

#[test]
fn repeatedly_unused_grants_throttle_the_requester() {
    let mut ledger = ledger_with_free_gpus(0b1111);
    for round in 0..20 {
        let second = u64::from(round) * 29;
        assert_eq!(ledger.submit_claim(second, 1, claim(round, 4)), Given(0b1111));
        ledger.submit_claim(second + 29, 1, claim(round, 4).cancellation());
    }
    ledger.set_other_network_gpus(at_seconds(580), 0b1000);
    assert_eq!(ledger.submit_claim(580, 1, queued_claim(30, 4)), NotNow(0));
    assert_eq!(ledger.submit_claim(580, 2, claim(31, 1)), Given(0b001), "nothing is set aside");
    assert_eq!(ledger.submit_claim(580, 1, job_claim(1)), Given(0b010));
    assert_eq!(ledger.submit_claim(580, 1, claim(32, 1)), NotNow(1), "one unclaimed grant at a time");
    ledger.attach_holder(580, 1, 0);
    assert_eq!(ledger.submit_claim(580, 1, claim(32, 1)), Given(0b100));
}

#[test]
fn used_grants_do_not_throttle_the_requester() {
    let mut ledger = ledger_with_free_gpus(1);
    for waiter in 0..300 {
        let second = u64::from(waiter) * 30;
        assert_eq!(ledger.submit_claim(second, 1, job_claim(waiter)), Given(1));
        ledger.attach_holder(second + 20, waiter, 0);
        ledger.release_reservation(at_seconds(second + 30), job_claim(waiter).request.encode(), 1000);
    }
    assert!(!ledger.credits.is_exhausted(at_seconds(9_000), "user1"));
}

#[test]
fn gpus_reserved_by_other_peermon_networks_are_not_granted() {
    let mut ledger = ledger_with_free_gpus(0b0011);
    assert_eq!(ledger.submit_claim(0, 1, job_claim(1)), Given(0b01));
    ledger.set_other_network_gpus(at_seconds(1), 0b01);
    assert_eq!(ledger.attach_holder(1, 1, 0), held(0b10));
    assert_eq!(ledger.submit_claim(1, 1, job_claim(2)), NotNow(0));
    ledger.set_other_network_gpus(at_seconds(2), 0);
    assert_eq!(ledger.take_waiters_to_wake(at_seconds(2)), [(LOGIN_HOST, request_id(2))]);
}

#[test]
fn reservations_include_user_names_only_if_sharing_is_enabled() {
    let mut ledger = full_ledger();
    for (is_shared, expected) in [(true, Some("ada")), (false, None)] {
        ledger.set_user_name_sharing(is_shared);
        assert_eq!(
            ledger.reservations().map(|reservation| reservation.user).collect::<Vec<_>>(),
            vec![expected.map(str::to_owned); 4]
        );
    }
}

#[derive(Clone, Copy, Debug)]
enum LedgerAction {
    Claim {
        requester: u64,
        count: u8,
        waits: bool,
    },
    /// Takes over or renews a grant, or arrives after it has expired.
    Hold {
        count: u8,
    },
    Release,
    Sample {
        free_gpus: u32,
    },
}

fn action() -> impl Strategy<Value = LedgerAction> {
    prop_oneof![
        8 => (1..5_u64, 0..5_u8, any::<bool>())
            .prop_map(|(requester, count, waits)| LedgerAction::Claim { requester, count, waits }),
        4 => (1..5_u8).prop_map(|count| LedgerAction::Hold { count }),
        2 => Just(LedgerAction::Release),
        1 => (0..16_u32).prop_map(|free_gpus| LedgerAction::Sample { free_gpus }),
    ]
}

/// What the test expects of one grant.
struct ExpectedGrant {
    requester: u64,
    request: u64,
    devices: u32,
    expiry_second: u64,
    is_held: bool,
}

proptest! {
    #[test]
    fn gpu_is_never_granted_to_two_requests(steps in proptest::collection::vec((0..3_u64, 0..8_u32, action()), 1..60)) {
        let (mut ledger, mut now) = (ledger_with_free_gpus(0b1111), 0);
        let mut grants: Vec<ExpectedGrant> = Vec::new();
        let mut attempts = [0; 8];
        for (delay, waiter, action) in steps {
            let id = RequestId { attempt: attempts[waiter as usize], ..claim(waiter, 1).request };
            let request = id.encode();
            // Half of the waiters go on to their next attempt. The others repeat a finished one, like a delayed datagram.
            if waiter % 2 == 1 && matches!(action, LedgerAction::Claim { count: 0, .. } | LedgerAction::Release) {
                attempts[waiter as usize] += 1;
            }
            now += delay;
            grants.retain(|grant| grant.expiry_second > now);
            if let LedgerAction::Sample { free_gpus } = action {
                ledger.measured.idle_gpu_mask = free_gpus;
            }
            ledger.repeat_gpu_sample(now);
            let available = grants.iter().fold(ledger.measured.idle_gpu_mask, |free, grant| free & !grant.devices);
            match action {
                LedgerAction::Claim { requester, count, waits } => {
                    let claim = Claim { request: id, waits, ..claim(waiter, count) };
                    let answer = ledger.submit_claim(now, requester, claim);
                    let is_own = |grant: &ExpectedGrant| (grant.requester, grant.request) == (requester, request);
                    if count == 0 {
                        grants.retain(|grant| grant.is_held || !is_own(grant));
                    } else if let Some(grant) = grants.iter().find(|grant| is_own(grant)) {
                        prop_assert_eq!(answer, Given(grant.devices));
                    } else if let Given(devices) = answer {
                        prop_assert_eq!(devices & !available, 0);
                        grants.push(ExpectedGrant { requester, request, devices, expiry_second: now + 30, is_held: false });
                    }
                }
                LedgerAction::Hold { count } => {
                    let host = NodeId::from_u64(0);
                    let hold = HoldReservationRequest { host, request, acceptable_gpus: 0xffff, count, active_gpu_mask: 0, age_seconds: 0 };
                    let answer = ledger.hold(at_seconds(now), hold, ReservationOwner::default(), hosted_job());
                    let held = if let HoldReservationAnswer::Held { devices, .. } = answer { Some(devices) } else { None };
                    if let Some(grant) = grants.iter_mut().find(|grant| grant.request == request) {
                        prop_assert_eq!(held, Some(grant.devices));
                        (grant.expiry_second, grant.is_held) = (now + 10, true);
                    } else if let Some(devices) = held {
                        prop_assert_eq!(devices & !available, 0);
                        grants.push(ExpectedGrant { requester: 0, request, devices, expiry_second: now + 10, is_held: true });
                    }
                }
                LedgerAction::Release => {
                    ledger.release_reservation(at_seconds(now), request, ReservationOwner::default().uid);
                    grants.retain(|grant| !grant.is_held || grant.request != request);
                }
                LedgerAction::Sample { .. } => {}
            }
        }
    }
}
