//! Fuzzes the decoder for the record that a node publishes in the DHT.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::record(bytes);
});
