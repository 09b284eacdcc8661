//! Fuzzes the decoder for the gossip that discovery broadcasts to the network.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| mosaik_fuzz::run("catalog_gossip", bytes));
