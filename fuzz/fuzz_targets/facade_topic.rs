//! Fuzzes the decoders for the requests and records of topics.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::topic(bytes);
});
