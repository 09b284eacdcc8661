//! Fuzzes the decoder for a handler's initial reply to a function call.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::call_reply(bytes);
});
