//! Tests the ledger, the auction and the relay protocol through the public API.

mod common;
mod on_chain;
mod parse;

mod integration {
    mod auction;
    mod cache;
    mod chain;
    mod crowding;
    mod ledger;
    mod parsers;
    mod properties;
    mod relay;
    mod shards;
    mod signatures;
    mod upgrade;
}
