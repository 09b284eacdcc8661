//! Fuzzes the decoder for the messages that two peers exchange to sync their peer catalogs.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| mosaik_fuzz::run("catalog_message", bytes));
