//! Fuzzes the decoder for the request header of a function call.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::ask(bytes);
});
