//! The public names that c744625e added to `peermon::model` and `peermon::client`.
#![allow(deprecated, reason = "a deprecated alias keeps a released name working")]

use peermon::client::{Environment, FreeGpu};
use peermon::model::{
    BackfilledPeriod, HistorySpan, HistorySummary, HostName, HostView, UnobservedPeriod, UsageSummary,
};

const _: fn() -> Environment = Environment::of_process;
const _: fn(&HostView) -> Option<Vec<FreeGpu>> = HostView::free_gpus;
const _: fn(FreeGpu) -> (usize, String) = |gpu| (gpu.index, gpu.model);

const _: fn(HistorySummary) -> HistorySpan = |summary| summary.lab;
const _: fn(HistorySummary) -> Vec<BackfilledPeriod> = |summary| summary.heard_from;
const _: fn(HistorySummary) -> Option<Vec<UnobservedPeriod>> = |summary| summary.unobserved;
const _: fn(UnobservedPeriod) -> (HostName, u64, u64) = |gap| (gap.name, gap.from_seconds, gap.until_seconds);
const _: fn(UsageSummary) -> [Option<f64>; 3] =
    |usage| [usage.load1_mean, usage.load1_max, usage.gpu_utilization_percent_mean];
