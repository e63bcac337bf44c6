//! The client side of a reservation: which hosts to ask, what their answers mean and when to ask again.
//!
//! The caller works in rounds. It calls [`Waiter::build_claim`] for one host after another and repeats each *claim*
//! (the message that asks for a grant) until [`Waiter::interpret_answer`] gives a verdict. If the round brings too
//! little, [`Waiter::end_round`] says how to continue.
//!
//! Smaller requests could overtake a large one for ever. A large request therefore chooses as many hosts as it needs,
//! and asks them to *set resources aside*: to keep what becomes free idle until the request fits.
//!
//! A request for several hosts takes all or none, so it returns its grants after a failed round. If it queues, it then
//! only *probes*: it asks whether each host is ready to grant it. A request for four hosts that got three grants probes
//! until four are ready in one round, and then asks for grants again.

mod set_aside;

use std::collections::BTreeMap;
use std::time::Duration;

use set_aside::SetAsideHostSelector;

use crate::model::job::{AnswerDetails, ClaimIntent, WaitReason};
use crate::model::reservation::RequestId;
use crate::model::{Claim, ClaimAnswer, NodeId, Timestamp};

/// Number of hosts at which a request queues.
pub const QUEUED_HOSTS_MAX: usize = 16;

/// Resources stay set aside while the waiter and the host cannot reach each other for this long, because it may have taken
/// hours to collect them.
pub const SET_ASIDE_INACTIVITY_TIMEOUT: Duration = Duration::from_mins(2);

/// A host that is silent for this long is skipped until the next round.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(250);

/// The timeout for a request that needs several answers in one round, where one late answer wastes all the others.
const MULTI_HOST_ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Time between rounds.
const CLAIM_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The shorter time used if the request does not queue, or while a host is *settling*: sampling its GPUs, or just
/// restarted.
const HOST_NOT_READY_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long a request that does not queue keeps trying: after a refusal (the user's previous job may just be releasing its
/// GPU), after silence, and while a host is settling (a cold driver takes many seconds to answer).
const RETRY_TIMEOUT_AFTER_REFUSAL: Duration = Duration::from_millis(300);
const RETRY_TIMEOUT_WITHOUT_ANSWER: Duration = Duration::from_secs(3);
const HOST_NOT_READY_TIMEOUT: Duration = Duration::from_secs(20);

/// How long a request queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitLimit {
    /// It does not queue.
    None,
    /// Up to this long.
    For(Duration),
    /// Without a limit.
    Forever,
}

/// The result of asking one host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimOutcome {
    /// These GPUs are reserved. The mask is empty for a request without GPUs.
    Granted(u32),
    /// The job must not start on this host now.
    Blocked(BlockReason),
}

/// Why a host granted nothing, from the most to the least promising reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BlockReason {
    /// The host is sampling its GPUs or has just restarted.
    Settling,
    /// Too little is free, and this many requests are ahead.
    Queued(u32),
    /// No answer arrived.
    Silent,
}

/// The state of one command's request.
#[derive(Clone, Debug)]
pub struct Waiter {
    id: RequestId,
    gpus_per_host: u8,
    wait_limit: WaitLimit,
    started_at: Timestamp,
    last_claim_at: Timestamp,
    /// The current attempt at every host asked so far. Each cancellation starts a new one, so that a delayed answer
    /// cannot match a later claim.
    attempt_by_host: BTreeMap<NodeId, u16>,
    /// The claims that have not been cancelled.
    open_claims: BTreeMap<NodeId, Claim>,
    /// The obstacles met in this round.
    block_reasons: Vec<(BlockReason, NodeId)>,
    /// The end of the last round in which no host was settling.
    hosts_last_ready_at: Timestamp,
    answer_timeout: Duration,
    host_count: usize,
    /// Whether smaller requests could keep overtaking this one.
    needs_set_aside: bool,
    set_aside: SetAsideHostSelector,
    /// Whether claims are only probes. This stays false until a host has answered.
    is_probing: bool,
    /// This round asked for grants and got too few. The ready hosts that it saw then do not end the probing.
    got_too_few_grants: bool,
    /// The hosts that have granted the request in this round.
    granting_hosts: Vec<NodeId>,
}

impl Waiter {
    /// Starts a request for `gpus_per_host` devices on each host.
    #[must_use]
    pub fn new(now: Timestamp, id: RequestId, gpus_per_host: u8, wait_limit: WaitLimit) -> Self {
        Self {
            id,
            gpus_per_host,
            wait_limit,
            started_at: now,
            last_claim_at: now,
            hosts_last_ready_at: now,
            attempt_by_host: BTreeMap::new(),
            open_claims: BTreeMap::new(),
            block_reasons: Vec::new(),
            answer_timeout: ANSWER_TIMEOUT,
            host_count: 1,
            needs_set_aside: false,
            set_aside: SetAsideHostSelector::default(),
            is_probing: false,
            got_too_few_grants: false,
            granting_hosts: Vec::new(),
        }
    }

    /// Describes the job: its number of hosts, and whether it asks for CPUs or memory.
    #[must_use]
    pub fn with_job(self, hosts: u16, needs_cpus_or_memory: bool) -> Self {
        let is_large_request = hosts > 1 || self.gpus_per_host > 1 || needs_cpus_or_memory;
        Self {
            host_count: hosts.max(1).into(),
            needs_set_aside: is_large_request && self.wait_limit != WaitLimit::None,
            ..self
        }
    }

    /// Gives slow hosts more time to answer from now on.
    pub fn extend_answer_timeout(&mut self) {
        self.answer_timeout = MULTI_HOST_ANSWER_TIMEOUT;
    }

    /// Chooses the busy hosts to queue at. Hosts that already have the claim come first, so that positions survive
    /// changes in the ranking.
    #[must_use]
    pub fn choose_hosts_to_queue_at(&self, mut ranked: Vec<NodeId>) -> Vec<NodeId> {
        ranked.sort_by_key(|host| (!self.set_aside.is_chosen(*host), !self.open_claims.contains_key(host)));
        ranked.truncate(QUEUED_HOSTS_MAX.max(self.host_count));
        ranked
    }

    /// The number of hosts that have been asked in any round.
    #[must_use]
    pub fn asked_host_count(&self) -> usize {
        self.attempt_by_host.len()
    }

    /// Whether `host` has been asked in any round.
    #[must_use]
    pub fn has_asked(&self, host: NodeId) -> bool {
        self.attempt_by_host.contains_key(&host)
    }

    /// Returns the claim to send to `host`. With no `acceptable_gpus`, the claim only keeps a queue position there.
    pub fn build_claim(&mut self, now: Timestamp, host: NodeId, acceptable_gpus: u32) -> Claim {
        let request = RequestId { attempt: *self.attempt_by_host.entry(host).or_default(), ..self.id };
        let claim = Claim {
            request,
            fitting: acceptable_gpus,
            count: self.gpus_per_host,
            waits: self.wait_limit != WaitLimit::None,
        };

        if acceptable_gpus == 0 {
            self.set_aside.withdraw(host);
        }
        self.last_claim_at = now;
        self.open_claims.insert(host, claim);
        claim
    }

    /// What to send with the claim or cancellation that was just built for `host`.
    #[must_use]
    pub fn intent(&self, host: NodeId) -> ClaimIntent {
        ClaimIntent { set_aside: self.set_aside.is_chosen(host), is_probe: self.is_probing }
    }

    /// Records the *details* of an answer: why the host granted nothing, and how far it is from a grant. Call it
    /// before [`Waiter::interpret_answer`].
    pub fn record_answer_details(&mut self, now: Timestamp, host: NodeId, details: AnswerDetails) {
        self.set_aside.record_answer(now, host, details);
    }

    /// Interprets the answer to the last claim; pass `None` for silence or an error. Returns `None` to have it repeated.
    pub fn interpret_answer(
        &mut self,
        now: Timestamp,
        host: NodeId,
        answer: Option<ClaimAnswer>,
    ) -> Option<ClaimOutcome> {
        let timeout = if self.is_probing { ANSWER_TIMEOUT } else { self.answer_timeout };
        // A grant of the wrong number of devices does not answer this claim, and is treated as silence.
        let block_reason = match answer {
            Some(ClaimAnswer::Given(devices)) if devices.count_ones() == u32::from(self.gpus_per_host) => {
                self.granting_hosts.push(host);
                // A request without GPUs may be granted the `JOB_SLOT` bit, which is not a GPU.
                return Some(ClaimOutcome::Granted(devices & !Claim::JOB_SLOT));
            }
            Some(ClaimAnswer::Settling(_)) => BlockReason::Settling,
            Some(ClaimAnswer::NotNow(ahead)) => BlockReason::Queued(ahead),
            Some(ClaimAnswer::Given(_) | ClaimAnswer::Cancelled) | None if now.since(self.last_claim_at) < timeout => {
                return None;
            }
            Some(ClaimAnswer::Given(_) | ClaimAnswer::Cancelled) | None => BlockReason::Silent,
        };

        self.block_reasons.push((block_reason, host));
        Some(ClaimOutcome::Blocked(block_reason))
    }

    /// Returns the cancellations to send to the hosts that `is_selected` selects. With `keep_position`, the request
    /// gives up any grant there but stays in the host's queue.
    pub fn cancel_claims(&mut self, keep_position: bool, is_selected: impl Fn(NodeId) -> bool) -> Vec<(NodeId, Claim)> {
        self.granting_hosts.retain(|host| !is_selected(*host));
        for host in self.open_claims.keys().filter(|host| is_selected(**host)) {
            self.set_aside.withdraw(*host);
        }
        self.close_claims(keep_position, &is_selected)
    }

    /// Returns the cancellations of this round's grants, which were too few. A request that queues for several hosts
    /// also chooses the hosts that set resources aside, and starts probing.
    pub fn cancel_partial_grants(&mut self) -> Vec<(NodeId, Claim)> {
        let hosts = std::mem::take(&mut self.granting_hosts);
        if !hosts.is_empty() {
            self.extend_answer_timeout();
        }

        if self.needs_set_aside && self.host_count > 1 {
            for host in &hosts {
                self.set_aside.record_grant(*host);
            }
            self.set_aside.choose(self.last_claim_at, self.host_count, self.attempt_by_host.len());
            self.got_too_few_grants |= !self.is_probing;
            self.is_probing = self.set_aside.has_answers();
        }

        self.close_claims(self.wait_limit != WaitLimit::None, &|host| hosts.contains(&host))
    }

    /// Whether this round only asks which hosts are ready. It must then reach every candidate.
    #[must_use]
    pub fn is_probing(&self) -> bool {
        self.is_probing
    }

    /// The hosts that are asked to set resources aside.
    pub fn set_aside_hosts(&self) -> impl Iterator<Item = NodeId> {
        self.set_aside.chosen_hosts()
    }

    /// Returns, once, a host that has stopped setting resources aside for this request.
    pub fn take_expired_set_aside_host(&mut self) -> Option<NodeId> {
        self.set_aside.expired_host.take()
    }

    /// Why this round has brought too little, if any host was asked.
    #[must_use]
    pub fn wait_reason(&self) -> Option<WaitReason> {
        self.most_promising_host().map(|(block_reason, host)| match block_reason {
            BlockReason::Silent => WaitReason::Unreachable,
            BlockReason::Settling | BlockReason::Queued(_) => {
                self.set_aside.reason(host).unwrap_or(WaitReason::Resources)
            }
        })
    }

    fn close_claims(&mut self, keep_position: bool, is_selected: &dyn Fn(NodeId) -> bool) -> Vec<(NodeId, Claim)> {
        let mut cancelled = Vec::new();
        self.open_claims.retain(|host, claim| {
            if is_selected(*host) {
                cancelled.push((*host, Claim { waits: keep_position, ..claim.cancellation() }));
                self.attempt_by_host.entry(*host).and_modify(|attempt| *attempt = attempt.wrapping_add(1));
            }
            !is_selected(*host)
        });
        cancelled
    }

    /// The most promising host of this round: a settling one, then one that applies its limit per user (its GPUs may be
    /// free), then the one with the fewest requests ahead, and a silent one last.
    #[must_use]
    pub fn most_promising_host(&self) -> Option<(BlockReason, NodeId)> {
        self.block_reasons.iter().copied().min_by_key(|&(reason, host)| {
            let is_at_limit =
                reason != BlockReason::Silent && self.set_aside.reason(host) == Some(WaitReason::UserLimit);
            (reason != BlockReason::Settling, !is_at_limit, reason, host)
        })
    }

    /// Ends an unsuccessful round. Returns the pause before the next one, or `None` if the time is up.
    pub fn end_round(&mut self, now: Timestamp) -> Option<Duration> {
        let is_best_host_not_ready = matches!(self.most_promising_host(), Some((BlockReason::Settling, _)));
        // A request that does not queue keeps trying for the longest timeout among this round's obstacles.
        let retry_timeout_without_wait = self.block_reasons.drain(..).map(|(block_reason, _)| match block_reason {
            BlockReason::Settling => HOST_NOT_READY_TIMEOUT,
            BlockReason::Queued(_) => RETRY_TIMEOUT_AFTER_REFUSAL,
            BlockReason::Silent => RETRY_TIMEOUT_WITHOUT_ANSWER,
        });
        let retry_timeout_without_wait = retry_timeout_without_wait.max().unwrap_or_default();

        if !is_best_host_not_ready {
            self.hosts_last_ready_at = now;
        }
        // A host whose sensor has stopped is settling for ever, and must not be polled at the fast rate.
        let delay = if is_best_host_not_ready && now.since(self.hosts_last_ready_at) < HOST_NOT_READY_TIMEOUT {
            HOST_NOT_READY_POLL_INTERVAL
        } else {
            CLAIM_RETRY_INTERVAL
        };
        let delay = if self.plan_next_round(now) { Duration::ZERO } else { delay };

        let (limit, delay) = match self.wait_limit {
            WaitLimit::None => (retry_timeout_without_wait, HOST_NOT_READY_POLL_INTERVAL),
            // A short wait gives a settling host as much time as a request that does not queue would.
            WaitLimit::For(limit) if is_best_host_not_ready => (limit.max(HOST_NOT_READY_TIMEOUT), delay),
            WaitLimit::For(limit) => (limit, delay),
            WaitLimit::Forever => (Duration::MAX, delay),
        };

        let remaining = limit.saturating_sub(now.since(self.started_at));
        if remaining.is_zero() { None } else { Some(remaining.min(delay)) }
    }

    /// Chooses the hosts for setting aside, and whether the next round probes. Returns true if the probes found enough
    /// hosts ready, so that grants should be requested at once.
    fn plan_next_round(&mut self, now: Timestamp) -> bool {
        let ready_count = self.set_aside.ready_count();
        let got_too_few_grants = std::mem::take(&mut self.got_too_few_grants);
        let are_enough_hosts_ready = self.is_probing && !got_too_few_grants && ready_count >= self.host_count;

        if self.needs_set_aside {
            self.set_aside.choose(now, self.host_count, self.attempt_by_host.len());
            self.is_probing = self.host_count > 1 && self.set_aside.has_answers() && !are_enough_hosts_ready;
        }
        if are_enough_hosts_ready {
            self.extend_answer_timeout();
        }

        self.set_aside.end_round();
        self.granting_hosts.clear();
        are_enough_hosts_ready
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOST: NodeId = NodeId::from_u64(99);

    fn at_seconds(seconds: i64) -> Timestamp {
        Timestamp::from_micros(seconds * 1_000_000)
    }

    fn waiter(wait_limit: WaitLimit) -> Waiter {
        Waiter::new(at_seconds(0), RequestId { expects_holder: true, waiter: 5, attempt: 0 }, 1, wait_limit)
    }

    #[test]
    fn missing_answer_or_empty_grant_does_not_start_job() {
        for answer in [None, Some(ClaimAnswer::Cancelled)] {
            let mut waiter = waiter(WaitLimit::None);
            waiter.build_claim(at_seconds(0), HOST, 1);
            assert_eq!(waiter.interpret_answer(at_seconds(0), HOST, answer), None);
            assert_eq!(
                waiter.interpret_answer(at_seconds(1), HOST, answer),
                Some(ClaimOutcome::Blocked(BlockReason::Silent))
            );
        }
    }

    #[test]
    fn non_waiting_request_retries_while_gpu_state_is_unknown() {
        for (refusal, second, retries) in [
            (ClaimAnswer::Settling(0), 10, true),
            (ClaimAnswer::Settling(0), 20, false),
            (ClaimAnswer::NotNow(0), 1, false),
        ] {
            let mut waiter = waiter(WaitLimit::None);
            waiter.interpret_answer(at_seconds(second), HOST, Some(refusal));
            assert_eq!(waiter.end_round(at_seconds(second)).is_some(), retries);
        }
    }

    #[test]
    fn claim_gets_new_request_id_only_after_cancellation() {
        let mut waiter = waiter(WaitLimit::Forever);
        let first = waiter.build_claim(at_seconds(0), HOST, 1);
        assert_eq!(waiter.build_claim(at_seconds(1), HOST, 1), first);
        assert_eq!(waiter.cancel_claims(false, |_| true), [(HOST, first.cancellation())]);
        assert_ne!(waiter.build_claim(at_seconds(2), HOST, 1).request, first.request);
    }

    #[test]
    fn partial_grants_are_returned() {
        let mut waiter = waiter(WaitLimit::Forever).with_job(2, false);
        let now = at_seconds(0);
        let claim = waiter.build_claim(now, HOST, 1);
        assert_eq!(waiter.interpret_answer(now, HOST, Some(ClaimAnswer::Given(1))), Some(ClaimOutcome::Granted(1)));
        assert_eq!(waiter.cancel_partial_grants(), [(HOST, Claim { waits: true, ..claim.cancellation() })]);
    }

    #[test]
    fn request_stays_queued_when_host_ranking_changes() {
        let mut waiter = waiter(WaitLimit::Forever);
        waiter.build_claim(at_seconds(0), HOST, 1);
        let chosen_hosts = waiter.choose_hosts_to_queue_at((0..100).map(NodeId::from_u64).collect());
        assert!(chosen_hosts.contains(&HOST) && chosen_hosts.len() == QUEUED_HOSTS_MAX);
    }

    #[test]
    fn reason_names_one_hosts_limit() {
        let (mut waiter, now) = (waiter(WaitLimit::Forever), at_seconds(0));
        for (host, reason) in (0..).map(NodeId::from_u64).zip([WaitReason::Gpus, WaitReason::UserLimit]) {
            waiter.record_answer_details(now, host, AnswerDetails { reason: Some(reason), shortfall: None });
            waiter.interpret_answer(now, host, Some(ClaimAnswer::NotNow(0)));
        }
        assert_eq!(waiter.wait_reason(), Some(WaitReason::UserLimit));
    }

    /// Plays a round in which host `n` refuses with the `n`th shortfall. Returns the pause and the chosen hosts.
    fn refuse_all(waiter: &mut Waiter, second: i64, shortfalls: &[Option<u16>]) -> (Duration, Vec<u64>) {
        let now = at_seconds(second);
        for (host, shortfall) in (0..).map(NodeId::from_u64).zip(shortfalls.iter().copied()) {
            waiter.build_claim(now, host, 1);
            waiter.record_answer_details(now, host, AnswerDetails { reason: Some(WaitReason::Gpus), shortfall });
            waiter.interpret_answer(now, host, Some(ClaimAnswer::NotNow(0)));
        }
        assert_eq!(waiter.cancel_partial_grants(), []);
        (waiter.end_round(now).unwrap(), waiter.set_aside_hosts().map(NodeId::as_u64).collect())
    }

    #[test]
    fn waiter_sticks_with_host_that_sets_resources_aside() {
        let mut waiter = waiter(WaitLimit::Forever).with_job(1, true);
        assert_eq!(refuse_all(&mut waiter, 0, &[Some(50), Some(25), None]).1, [1]);
        assert_eq!(refuse_all(&mut waiter, 1, &[Some(5), Some(25), None]).1, [1]);
        assert_eq!(refuse_all(&mut waiter, 2, &[Some(5), None, None]).1, [0]);
        assert_eq!([(); 2].map(|()| waiter.take_expired_set_aside_host()), [Some(NodeId::from_u64(1)), None]);
    }

    #[test]
    fn waiter_abandons_unresponsive_host_after_two_minutes() {
        let mut waiter = waiter(WaitLimit::Forever).with_job(1, true);
        assert_eq!(refuse_all(&mut waiter, 0, &[Some(50), Some(25)]).1, [1]);
        assert_eq!(refuse_all(&mut waiter, 120, &[Some(50)]).1, [1]);
        assert_eq!(refuse_all(&mut waiter, 121, &[Some(50)]).1, [0]);
    }

    #[test]
    fn setting_resources_aside_requires_enough_hosts() {
        let mut waiter = waiter(WaitLimit::Forever).with_job(2, false);
        assert_eq!(refuse_all(&mut waiter, 0, &[Some(0), None]).1, [0]);
        assert_eq!(refuse_all(&mut waiter, 10, &[Some(0), None]).1, [0_u64; 0]);
        assert_eq!(refuse_all(&mut waiter, 11, &[Some(0), Some(25)]).1, [0, 1]);
    }

    #[test]
    fn small_or_non_waiting_request_sets_no_resources_aside() {
        for (wait_limit, needs_cpus_or_memory) in [(WaitLimit::Forever, false), (WaitLimit::None, true)] {
            assert_eq!(
                refuse_all(&mut waiter(wait_limit).with_job(1, needs_cpus_or_memory), 0, &[Some(25)]).1,
                [0_u64; 0]
            );
        }
    }

    #[test]
    fn multi_host_request_switches_to_hosts_that_become_free() {
        let mut waiter = waiter(WaitLimit::Forever).with_job(2, false);
        assert_eq!(refuse_all(&mut waiter, 0, &[Some(25), Some(50), Some(75), Some(75)]).1, [0, 1]);
        assert_eq!(refuse_all(&mut waiter, 1, &[Some(25), Some(50), Some(0), Some(75)]).1, [0, 2]);
        assert!(waiter.is_probing());
        assert_eq!(refuse_all(&mut waiter, 2, &[Some(25), Some(50), Some(0), Some(0)]), (Duration::ZERO, vec![2, 3]));
        assert_eq!(waiter.intent(NodeId::from_u64(3)), ClaimIntent { set_aside: true, is_probe: false });
    }
}
