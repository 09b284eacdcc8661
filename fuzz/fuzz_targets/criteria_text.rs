//! Fuzzes the parser for the text form of subscription criteria.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| mosaik_fuzz::run("criteria_text", bytes));
