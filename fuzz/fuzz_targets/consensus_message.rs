//! Fuzzes the decoder for consensus messages.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| mosaik_fuzz::run("consensus_message", bytes));
