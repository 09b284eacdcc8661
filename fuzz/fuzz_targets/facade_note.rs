//! Fuzzes the decoder for the files through which nodes on one machine discover each other.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::note(bytes);
});
