//! Parses arbitrary bytes as a ticket that carries attestation evidence.

#![no_main]

use mosaik_attest::{Ticket, snp::Snp, tdx::Tdx};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let Ok(ticket) = Ticket::decode(bytes) else {
        return;
    };
    assert_eq!(Ticket::decode(&ticket.encode()).as_ref(), Ok(&ticket));
    let statement = ticket.statement();
    let (peer, network, now) = (statement.peer(), statement.network(), *statement.quoted());
    assert!(Tdx::any_genuine().check(bytes, peer, network, now).is_err());
    assert!(Snp::any_genuine().check(bytes, peer, network, now).is_err());
});
