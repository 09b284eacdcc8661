//! Fuzzes the decoder for lanes, the streams that carry group traffic between two nodes.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::lane(bytes);
});
