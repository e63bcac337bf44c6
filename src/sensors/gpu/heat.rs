//! Decides whether a GPU is overheating: its hardware is slowing it down, or it has reached its own temperature limit.

/// Below this temperature a card never counts as overheating, because drivers have reported thermal events on healthy
/// cards.
const WARM_CELSIUS: u8 = 75;

/// What a driver reports about heat. A software slowdown is omitted, because that is how a card holds its target temperature.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ThermalState {
    pub has_hardware_slowdown: bool,
    /// The temperature at which the hardware protects itself.
    pub limit_celsius: Option<u64>,
}

/// A limit below `WARM_CELSIUS` is ignored.
pub(super) fn is_overheating(celsius: Option<u8>, read_state: impl FnOnce() -> ThermalState) -> bool {
    let Some(celsius @ WARM_CELSIUS..) = celsius else { return false };
    let state = read_state();
    state.has_hardware_slowdown
        || state.limit_celsius.is_some_and(|limit| (u64::from(WARM_CELSIUS)..=u64::from(celsius)).contains(&limit))
}
