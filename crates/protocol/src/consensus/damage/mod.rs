//! What members do when a store has lost its last writes (ADR 25).
//!
//! If the store has evidence of the loss, its member abstains until it has recovered what it may
//! have acknowledged (`abstention`). Otherwise the group may continue without a committed entry, and
//! the members that still hold the entry find a `conflict`. The rules in `reuse` keep a member from
//! issuing a term or an operation id twice, which would hide such a conflict.

pub(super) mod abstention;
pub(super) mod conflict;
pub(super) mod reuse;
