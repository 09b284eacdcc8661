//! The deterministic core of the near-intents service: signature verification, matching and
//! balances.
//!
//! NEAR Intents settles trades between chains. A user signs the balance changes that they want, a
//! solver signs complementary changes, and a contract, the *verifier*, executes both or neither.
//! This crate parses and verifies the signed messages ([`Signed`], [`Verified`]), models the
//! verifier ([`Ledger`]), matches users with solvers and with each other ([`Auction`]), and
//! implements the JSON-RPC protocol of the central NEAR Intents relay ([`relay`]).
//!
//! The crate uses no sockets, clocks or randomness. Time is passed as an argument, so group members
//! that apply the same commands reach byte-identical states.

pub mod auction;
mod fee;
mod format;
pub mod gas;
pub mod ledger;
mod refusal;
pub mod relay;
pub mod shards;
mod signed;
mod text;
mod ton;
mod transaction;
pub mod types;
mod verified;
mod wallet;
mod webauthn;

pub use {
    auction::Auction,
    fee::Fee,
    ledger::Ledger,
    refusal::Refusal,
    signed::{MAX_SIGNED_BYTES, Nep413, Signed},
    ton::{TonAddress, TonConnect},
    transaction::{FunctionCall, SignedTransaction, Transaction},
    types::*,
    verified::Verified,
    wallet::Wallet,
    webauthn::WebAuthn,
};
