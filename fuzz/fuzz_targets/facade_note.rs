//! Fuzzes the library's decoder `note`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::note(bytes);
});
