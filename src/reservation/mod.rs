//! Advisory GPU and host reservations. No I/O.

pub mod ledger;
