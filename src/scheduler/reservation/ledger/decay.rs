//! The weight of an interval in an exponential moving average.

/// Below this, two terms of the series are exact to a millionth.
const TAYLOR_SERIES_INPUT_MAX: f64 = 1e-3;

/// Beyond this many time constants, nothing of the old value remains.
const DECAY_EXPONENT_MAX: f64 = 50.0;

const DECAY_STEP_COUNT: i32 = 1 << 16;

/// Returns 1 - e^(-`time_constants`). `f64::exp` would link libm, which adds half a MiB to the daemon's resident memory.
pub(super) fn moving_average_weight(time_constants: f64) -> f64 {
    let series = |x: f64| x - x * x / 2.0;
    if time_constants < TAYLOR_SERIES_INPUT_MAX {
        return series(time_constants);
    }
    1.0 - (1.0 - series(time_constants.min(DECAY_EXPONENT_MAX) / f64::from(DECAY_STEP_COUNT))).powi(DECAY_STEP_COUNT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moving_average_weight_matches_exponential_decay() {
        for time_constants in [0.0_f64, 1e-12, 9e-4, 1e-3, 0.7, 5.0, 49.0, 1e9] {
            let expected = -(-time_constants).exp_m1();
            assert!((moving_average_weight(time_constants) - expected).abs() <= expected * 1e-6, "{time_constants}");
        }
    }
}
