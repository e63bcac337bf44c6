//! Random weeks that are too slow without optimisation.

use super::weeks::check_weeks;

#[test]
fn every_host_tells_the_truth_for_35_days() {
    check_weeks(4..=4, 5);
}

/// In this week, three peers each supply a part of the last minutes before a crash.
#[test]
fn crash_is_dated_by_its_last_witness() {
    check_weeks(14..=14, 1);
}

#[test]
fn history_is_accurate_for_more_seeds() {
    check_weeks(3..=12, 1);
}
