//! Fuzzes the decoder for `Shape`, the runtime description of a type.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| mosaik_fuzz::run("shape", bytes));
