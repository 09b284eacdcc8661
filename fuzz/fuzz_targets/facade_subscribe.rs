//! Fuzzes the decoder for a consumer's request to subscribe to a stream.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::subscribe(bytes);
});
