//! Fuzzes the decoder for the header that opens a sub-stream.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::header(bytes);
});
