//! The file that `mosaik export` writes.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::export(bytes);
});
