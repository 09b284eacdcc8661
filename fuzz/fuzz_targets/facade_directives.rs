//! Fuzzes the decoder for the directives that say where a sub-stream's bytes are.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::directives(bytes);
});
