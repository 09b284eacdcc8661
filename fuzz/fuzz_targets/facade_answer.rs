//! Fuzzes the decoder for the reply to the header that opens a sub-stream.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::answer(bytes);
});
