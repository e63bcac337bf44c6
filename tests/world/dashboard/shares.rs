//! What the views say about [a lab](example::lab_with_shares) whose GPUs are shared.

use super::example;
use crate::command::run_against;

#[test]
fn gpu_without_room_may_be_kept() {
    let listing = run_against(&example::lab_with_shares(), "gpus").stdout;
    let notes: Vec<_> = listing.lines().filter_map(|line| Some(line.split_once("shared, ")?.1)).collect();
    assert_eq!(notes, ["12G left", "4G left", "no room, or kept for waiting jobs"]);
}
