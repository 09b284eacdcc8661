//! Fuzzes the decoder `catalog_message`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| mosaik_fuzz::run("catalog_message", bytes));
