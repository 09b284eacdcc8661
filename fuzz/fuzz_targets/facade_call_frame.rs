//! Fuzzes the decoder for the header of a frame in a function call's response.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::call_frame(bytes);
});
