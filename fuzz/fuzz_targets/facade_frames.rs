//! Fuzzes the decoder for the frames of a stream subscription.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::frames(bytes);
});
