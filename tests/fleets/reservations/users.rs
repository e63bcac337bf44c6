//! What follows the end of a job: retries, a feeder's next job, and users who correct their mistakes or change limits.

use peermon::model::job::{JobId, JobState};
use peermon::scheduler::dispatch::evidence::Placement;
use peermon::scheduler::dispatch::queue::Event;
use peermon::scheduler::dispatch::retries;

use super::job::Submission;
use super::lab::{Lab, WorkloadEvent};
use super::runner::User;
use super::scenario::{Correction, Length, LimitChange, Policy};

impl Lab {
    pub fn feed(&mut self, job: &Submission) {
        let outcome = &self.outcome.streams[job.stream_index];
        if outcome.successes + outcome.failures <= job.stream.fed_jobs {
            self.submit(job.stream_index);
        }
    }

    pub fn handle_failure(&mut self, job: &Submission, placement: Placement) {
        let user = job.stream.user;
        self.user(user).failed.insert(placement.job, (job.clone(), placement));

        if job.attempt <= job.stream.retries {
            let pause = retries::pause(job.attempt, JobState::Failed, self.wall_time().since(placement.at));
            self.plan(Length::Between(pause, pause), WorkloadEvent::Retry(user, placement.job));
        } else if !job.stream.fails_everywhere(self.time()) && job.previous_attempt.is_none() {
            self.repeat(user, placement.job, false);
        }
    }

    /// Queues a retry or a rerun, unless the job has had one.
    pub fn repeat(&mut self, user: u32, id: JobId, is_retry: bool) {
        let Some((job, placement)) = self.user(user).failed.remove(&id) else { return };
        let attempt = if is_retry { job.attempt + 1 } else { 1 };
        let mut next = Submission::new(self, job.stream_index);
        if is_retry {
            next.stream.max_running = job.stream.max_running;
        }
        self.enqueue(Submission { attempt, previous_attempt: Some(placement), ..next });
    }

    /// Returns once the runner has applied the limit, as the command does.
    pub fn change_limit(&mut self, LimitChange { stream_index, limit, .. }: LimitChange) {
        let user = self.scenario.streams[stream_index].user;
        let User { waiting, stalled, failed, .. } = self.users.entry(user).or_default();
        let launched = self.jobs.values_mut().map(|job| &mut job.submission);
        let jobs = waiting.values_mut().chain(stalled).chain(failed.values_mut().map(|(job, _)| job)).chain(launched);

        let mut ids = Vec::new();
        for job in jobs.filter(|job| job.stream_index == stream_index) {
            job.stream.max_running = limit;
            ids.push(job.request.id);
        }

        if self.scenario.policy != Policy::NoLimitChanges {
            ids.into_iter().for_each(|id| self.tell_runner(user, Event::LimitChanged(id, limit)));
            self.run_pass_if_due(user);
        }
    }

    fn cancel(&mut self, job: &Submission) {
        let now = self.wall_time();
        let launch = self.jobs.values().find(|launch| launch.submission.request.id == job.request.id);
        for host in launch.map(|launch| launch.logins.skipped_hosts(now, job)).unwrap_or_default() {
            self.user(job.stream.user).avoided.entry(host).and_modify(|state| *state = state.after_cancellation(now));
        }
        self.dequeue(job);
    }

    pub fn correct(&mut self, stream_index: usize) {
        let stream = self.scenario.streams[stream_index];
        match stream.correction.unwrap().1 {
            Correction::Repair => {}
            Correction::Rerun => {
                for id in self.user(stream.user).failed.clone().into_keys() {
                    self.repeat(stream.user, id, false);
                }
            }
            Correction::Cancel => {
                let waiting = self.user(stream.user).waiting.clone();
                for job in waiting.values().filter(|job| job.stream_index == stream_index) {
                    self.cancel(job);
                }
            }
        }
    }
}
