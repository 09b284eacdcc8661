//! Streams between machines that are not in one network: behind routers with NAT, reached through a relay
//! only, over paths that lose and delay packets, and on machines that lose or change their address.
//!
//! Every machine is a network namespace of the test's own, and nothing leaves them. What needs `nft` or a
//! permission that is missing is skipped, with a message.

mod address;
mod nat;
mod process;
mod program;
mod relays;
mod tokens;
mod world;
