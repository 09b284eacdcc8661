//! Fuzzes the library's decoder `call_frame`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::call_frame(bytes);
});
