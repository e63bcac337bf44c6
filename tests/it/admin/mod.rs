//! Setting up, diagnosing and upgrading a network.

mod dns_key;
mod doctor;
mod invite;
mod keygen;
mod settings;
mod setup_network;
mod upgrade_check;
