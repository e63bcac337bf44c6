//! Judges the choice of hosts by the run times of whole classes. `--nocapture` prints the scores.

mod lab;
mod logins;
mod machines;
mod mpi;

use peermon::scheduler::placement::{ClassicPolicySortKey, Policy};

use machines::Site;

const BALANCED: Policy = Policy::Balanced { tie_tolerance: Policy::DEFAULT_CPU_TIE_TOLERANCE };

const fn classic(memory_step_kib: u64) -> Policy {
    Policy::Classic { key: ClassicPolicySortKey::Both, memory_step_kib }
}

fn mean(values: impl IntoIterator<Item = f64>) -> f64 {
    let values: Vec<f64> = values.into_iter().collect();
    values.iter().sum::<f64>() / values.len() as f64
}

/// A table of scores, which is printed whole before any row fails the test.
struct Results {
    text: String,
    failures: usize,
}

impl Results {
    fn new(columns: &str) -> Self {
        Self { text: format!("\n{columns}\n"), failures: 0 }
    }

    fn add(&mut self, site: Site, users: &str, scores: &[f64], is_acceptable: bool) {
        let verdict = if is_acceptable { "" } else { "  FAILED" };
        self.text += &format!("{:22}{users:18}{scores:.2?}{verdict}\n", site.name);
        self.failures += usize::from(!is_acceptable);
    }

    #[track_caller]
    fn check(self) {
        println!("{}", self.text);
        assert_eq!(self.failures, 0, "rows miss their limit");
    }
}
