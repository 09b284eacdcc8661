//! Fuzzes zipnet's messages and saved state, and the roles that receive them.

#![no_main]

#[path = "../src/zipnet.rs"]
pub mod zipnet;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    zipnet::check(bytes);
});
