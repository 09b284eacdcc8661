//! Fuzzes the decoder for a producer's reply to a subscription request.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::subscribed(bytes);
});
