//! Fuzzes the decoder for the messages that replay a log to a lagging group member.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::replay(bytes);
});
