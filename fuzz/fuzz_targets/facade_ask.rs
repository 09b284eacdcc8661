//! Fuzzes the library's decoder `ask`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::ask(bytes);
});
