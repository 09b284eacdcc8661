//! Fuzzes the decoding of a `Datum` from arbitrary bytes.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| mosaik_fuzz::run("datum", bytes));
