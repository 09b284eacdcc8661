//! Fuzzes the decoder for the handshake of a discovery sub-stream.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::discovery_greeting(bytes);
});
