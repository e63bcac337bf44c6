//! `peermon dns-update` with a fake daemon and a fake name server. Tests that need a real name server, the resolver or
//! real time are in `tests/world/dns`.

mod addresses;
mod count;
mod invalid_input;
mod night;
mod preview;
mod reserved_names;
mod responses;
mod selection;
