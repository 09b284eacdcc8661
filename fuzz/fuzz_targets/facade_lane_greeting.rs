//! Fuzzes the decoder for the handshake of a stream that carries group traffic.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    mosaik::fuzzing::lane_greeting(bytes);
});
