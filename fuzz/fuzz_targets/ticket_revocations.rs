//! Fuzzes the parser for JWT revocation lists.

#![no_main]

#[allow(dead_code, reason = "each target uses one")]
#[path = "../src/tickets.rs"]
mod tickets;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    tickets::revocations(bytes);
});
