//! Fuzzes the relay's HTTP routes and client authentication.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| mosaik_relay::fuzzing::handshake(bytes));
