//! Fuzzes the messages that an admitted client sends to a relay.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| mosaik_relay::fuzzing::frames(bytes));
