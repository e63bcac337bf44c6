//! What happens between a grant and the end of the job: sshd, the supervisor and the program. The real policies decide.

use std::time::Duration;

use peermon::model::{NodeId, Timestamp};
use peermon::scheduler::dispatch::evidence::{Placement, Progress};
use peermon::scheduler::dispatch::offer::{Offer, Rerun};
use peermon::scheduler::dispatch::queue::Event;
use peermon::scheduler::dispatch::start_policy::{NextStep, StartFailure, StartMode, StartPolicy};
use peermon::scheduler::dispatch::streak::{self, Start};

use super::job::Submission;
use super::lab::{Lab, node};
use super::scenario::{Length, Policy};

/// The launch has given up, and its process ends.
pub struct GaveUp;

/// One launch's logins.
pub struct Logins {
    policy: StartPolicy,
    hosts: Vec<NodeId>,
    /// Whether the rounds of an attempt have begun.
    is_searching: bool,
    /// The job's first host, and what that has noted.
    start: Option<(usize, Start)>,
}

impl Logins {
    pub fn new(lab: &mut Lab, job: &Submission) -> Self {
        let now = lab.wall_time();
        let user = lab.user(job.stream.user);
        let mut steps: Vec<_> =
            user.avoided.iter().filter_map(|(host, state)| Some((*host, state.step(now)?))).collect();
        if let Some((previous, rerun)) = job.previous_attempt.zip(rerun(lab, job)) {
            steps.push((previous.host, rerun.step()));
        }

        let mut policy = StartPolicy::new(StartMode::Queued);
        for (host, step) in steps {
            policy.take_step(now, host, step);
            if let NextStep::Avoid(pause, _) = step {
                lab.wake_after(pause);
            }
        }
        Self { policy, hosts: (0..lab.scenario.gpu_hosts).map(node).collect(), is_searching: false, start: None }
    }

    /// The hosts to ask in the next round.
    pub fn candidates(&mut self, lab: &mut Lab, job: &Submission) -> Result<Vec<usize>, GaveUp> {
        if !self.is_searching {
            self.is_searching = true;
            self.adopt_refusals(lab, job)?;
        }
        if self.hosts.iter().all(|host| self.policy.is_excluded_for_good(*host)) {
            return Err(stall(lab, job));
        }

        let skipped = self.skipped_hosts(lab.wall_time(), job);
        Ok((0..self.hosts.len()).filter(|host| !skipped.contains(&node(*host))).collect())
    }

    pub fn skipped_hosts(&self, now: Timestamp, job: &Submission) -> Vec<NodeId> {
        self.policy.skipped_hosts(now, &self.hosts, job.stream.hosts.into()).into_iter().map(|(host, _)| host).collect()
    }

    /// Returns whether other launches have been refused during the search, in which case the job starts over.
    pub fn end_search(&mut self, lab: &mut Lab, job: &Submission) -> Result<bool, GaveUp> {
        self.is_searching = false;
        self.adopt_refusals(lab, job)
    }

    /// Returns whether any was new. As in `HostSearch::connect`, this happens before and after a search, not between its rounds.
    fn adopt_refusals(&mut self, lab: &mut Lab, job: &Submission) -> Result<bool, GaveUp> {
        let refusing_hosts = lab.user(job.stream.user).refusals.keys().copied();
        let new_hosts: Vec<NodeId> = refusing_hosts.filter(|host| !self.policy.has_login_failed(*host)).collect();
        for host in &new_hosts {
            self.recover(lab, job, *host, StartFailure::Refused)?;
        }
        Ok(!new_hosts.is_empty())
    }

    pub fn log_in(&mut self, lab: &mut Lab, job: &Submission, host: usize) -> Result<(), StartFailure> {
        let now = lab.wall_time();
        let user = job.stream.user;
        if !lab.scenario.has_key(user, lab.time()) {
            lab.user(user).refusals.insert(node(host), now);
            lab.count_refusal(user);
            return Err(StartFailure::Refused);
        }
        if !job.stream.has_program(lab.time()) {
            return Err(StartFailure::Rejected);
        }

        let offer = Offer {
            host: node(host),
            possible_hosts: &self.hosts,
            host_count: job.stream.hosts.into(),
            rerun: rerun(lab, job),
            avoidance: lab.user(user).avoided.get(&node(host)).copied(),
            wall_time: now,
        };
        let sweep = offer.describe(now, &mut self.policy, |since| match lab.scenario.policy {
            Policy::NoEvidence => false,
            Policy::FalseEvidence => true,
            _ => lab.users[&user].has_evidence(now, job, node(host), since),
        });
        if let Some((pause, blame)) = streak::pause(lab.user(user).starts.entry(host).or_default(), now, sweep) {
            lab.count_logins(user, 1);
            let avoidance = lab.user(user).avoided.entry(node(host)).or_default();
            *avoidance = avoidance.after_decline(now, pause, blame);
            return Err(StartFailure::FailingHost(pause, blame));
        }
        self.start = Some((host, Start { started_at: now, failed_at: None, has_evidence: !sweep.lacks_evidence }));
        Ok(())
    }

    /// Takes the step that the policy chooses.
    pub fn recover(
        &mut self,
        lab: &mut Lab,
        job: &Submission,
        host: NodeId,
        failure: StartFailure,
    ) -> Result<(), GaveUp> {
        let now = lab.wall_time();
        let user = job.stream.user;
        let step = self.policy.next_step(host, failure, true);
        self.policy.take_step(now, host, step);

        match step {
            NextStep::Retry | NextStep::Wait | NextStep::Exclude => Ok(()),
            NextStep::Avoid(pause, _) => {
                lab.wake_after(pause);
                Ok(())
            }
            NextStep::CheckOtherHosts(_) => {
                let result = lab.reject_everywhere(user);
                lab.tell_runner(user, Event::LaunchEnded(job.request.id, result));
                Err(GaveUp)
            }
            NextStep::Fail => Err(stall(lab, job)),
        }
    }

    /// Returns how long the program will run.
    pub fn start_program(&self, lab: &mut Lab, job: &Submission) -> Length {
        let (host, start) = self.start.unwrap();
        lab.observe_start(job, host);
        lab.dequeue(job);

        let user = lab.user(job.stream.user);
        user.starts.entry(host).or_default().push(start);
        user.placements.entry(job.program.clone()).or_default().push(self.placement(job));
        user.progress.insert(job.request.id, Progress::Running);
        match lab.scenario.broken_host {
            Some((_, time)) if lab.scenario.is_broken(host, start.started_at.since(Timestamp::ZERO)) => {
                Length::Between(time, time + Duration::from_secs(1))
            }
            _ => job.stream.length,
        }
    }

    pub fn end_program(&self, lab: &mut Lab, job: &Submission) {
        let (host, start) = self.start.unwrap();
        let now = lab.wall_time();
        let started = start.started_at.since(Timestamp::ZERO);
        let has_failed = job.stream.fails_everywhere(started) || lab.scenario.is_broken(host, started);
        lab.observe_end(job, has_failed);

        let progress = match (lab.scenario.has_shared_home, has_failed) {
            (false, _) => Progress::Unknown,
            (true, true) => Progress::Failed,
            (true, false) => Progress::Worked(now),
        };
        let user = lab.user(job.stream.user);
        user.progress.insert(job.request.id, progress);
        let starts = user.starts.entry(host).or_default();
        starts.iter_mut().find(|other| **other == start).unwrap().failed_at = Some(now);
        if !has_failed {
            starts.retain(|start| start.failed_at.is_none());
        }

        if job.stream.fed_jobs > 0 {
            lab.feed(job);
        } else if has_failed {
            lab.handle_failure(job, self.placement(job));
        }
    }

    fn placement(&self, job: &Submission) -> Placement {
        let (host, start) = self.start.unwrap();
        Placement {
            job: job.request.id,
            host: node(host),
            at: start.started_at,
            submitted_at: Timestamp::ZERO.after(job.submitted),
        }
    }
}

fn rerun(lab: &Lab, job: &Submission) -> Option<Rerun> {
    job.previous_attempt.map(|_| Rerun { age: lab.time() - job.submitted, attempt: job.attempt })
}

fn stall(lab: &mut Lab, job: &Submission) -> GaveUp {
    lab.stall(job);
    GaveUp
}
