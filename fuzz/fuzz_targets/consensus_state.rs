//! Fuzzes the decoding of the state that a consensus member persists.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| mosaik_fuzz::run("consensus_state", bytes));
