//! Fuzzes the decoder `shape`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| mosaik_fuzz::run("shape", bytes));
