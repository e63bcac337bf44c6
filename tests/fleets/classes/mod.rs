//! Judges the choice of hosts by the run times of whole classes. `--nocapture` prints the scores, and `PEERMON_SEEDS=101..120`
//! selects other seeds.

mod lab;
mod logins;
mod machines;
mod mpi;

use std::env;
use std::ops::RangeInclusive;

use peermon::scheduler::placement::{ClassicPolicySortKey, Policy};

use machines::Site;

const BALANCED: Policy = Policy::Balanced { tie_tolerance: Policy::DEFAULT_CPU_TIE_TOLERANCE };

const fn classic(memory_step_kib: u64) -> Policy {
    Policy::Classic { key: ClassicPolicySortKey::Both, memory_step_kib }
}

fn seeds(default: RangeInclusive<u64>) -> RangeInclusive<u64> {
    let Ok(range) = env::var("PEERMON_SEEDS") else { return default };
    let (first, last) = range.split_once("..").expect("PEERMON_SEEDS=FROM..TO");
    first.parse().unwrap()..=last.parse().unwrap()
}

fn mean(values: impl IntoIterator<Item = f64>) -> f64 {
    let values: Vec<f64> = values.into_iter().collect();
    values.iter().sum::<f64>() / values.len() as f64
}

/// The limit of a row to which the common one does not apply: 5% above its score with the default seeds.
#[track_caller]
fn own_limit(scores: &[(&str, f64)], row: &str) -> f64 {
    let (_, score) = scores.iter().find(|(name, _)| *name == row).unwrap_or_else(|| panic!("no score for '{row}'"));
    1.05 * score
}

/// A table of scores, which is printed whole before any row fails the test.
struct Results {
    text: String,
    rows: Vec<Vec<f64>>,
    failures: usize,
}

impl Results {
    fn new(columns: &str) -> Self {
        Self { text: format!("\n{columns}\n"), rows: Vec::new(), failures: 0 }
    }

    fn add(&mut self, site: Site, users: &str, scores: &[f64], is_acceptable: bool) {
        let verdict = if is_acceptable { "" } else { "  FAILED" };
        self.text += &format!("{:22}{users:32}{scores:.2?}{verdict}\n", site.name);
        self.rows.push(scores.to_vec());
        self.failures += usize::from(!is_acceptable);
    }

    #[track_caller]
    fn check(self) {
        let columns = (0..self.rows[0].len()).map(|index| self.rows.iter().map(move |row| row[index]));
        let means: Vec<f64> = columns.clone().map(mean).collect();
        let worst: Vec<f64> = columns.map(|column| column.fold(0.0, f64::max)).collect();
        println!("{}{:54}{means:.2?}\n{:54}{worst:.2?}", self.text, "mean", "worst");

        assert_eq!(self.failures, 0, "rows miss their limit");
    }
}
