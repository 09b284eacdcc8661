//! Fuzzes the size-bounded binary decoder, using a sample type.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| mosaik_fuzz::run("codec", bytes));
