//! Passes the surplus of a trade on to the user.
//!
//! A solver written for the central relay signs its own price, not the complement of an intent. If
//! that price is better than the user asked for, the contract refuses the pair, because the changes
//! do not sum to zero. A third message then takes the difference and transfers it to the user.

use crate::{
    ledger::Ledger,
    types::{AccountId, Amounts, Deadline, Deltas, Intent, Nonce, Payload, Versioned},
    verified::Verified,
    wallet::Wallet,
};

/// The longest validity of the third message. Versioned nonces cannot express every deadline.
const MAX_VALID_MS: u64 = 30 * 24 * 3_600_000;

/// Returns what is left over when the imbalances meet, or `None` if a token is short.
pub(super) fn of<'d>(imbalances: impl IntoIterator<Item = &'d Deltas>) -> Option<Amounts> {
    let sum = Deltas::sum(imbalances.into_iter().flat_map(Deltas::iter))?;
    let mut surplus = Amounts::default();
    for (token, delta) in sum.complement()?.iter() {
        surplus.add(token, u128::try_from(delta).ok()?)?;
    }
    Some(surplus)
}

/// Returns the message that gives the `surplus` of `members` to `user`.
///
/// Its signer is an implicit account that is used only once and never keeps funds. The key derives
/// from the members' signatures, so every replica signs the same message, and the key is known only
/// to those who could submit the members themselves.
pub(super) fn message(
    members: &[Verified],
    user: &AccountId,
    surplus: &Amounts,
    ledger: &Ledger,
    now_ms: u64,
) -> Option<Verified> {
    let mut secret = blake3::Hasher::new_derive_key("near-intents surplus account");
    postcard::to_io(&(members, now_ms), &mut secret).ok()?;
    let wallet = Wallet::from_secret(secret.finalize().as_bytes());
    let mut diff = Deltas::default();
    for (token, amount) in surplus.iter() {
        diff.add(token, i128::try_from(amount).ok()?)?;
    }
    let deadlines = members.iter().map(|member| member.payload().deadline);
    let latest = Deadline::from_millis(now_ms.saturating_add(MAX_VALID_MS));
    let (salt, deadline) = (ledger.salt(), deadlines.fold(latest, Ord::min));
    let transfer = Intent::Transfer {
        receiver_id: user.clone(),
        tokens: surplus.clone(),
    };
    let signed = wallet.sign(&Payload {
        signer_id: wallet.account().clone(),
        verifying_contract: ledger.contract().clone(),
        deadline,
        nonce: Nonce::versioned(Versioned { salt, deadline }, [0; 15]),
        intents: vec![Intent::TokenDiff { diff }, transfer],
    });
    Verified::new(signed).ok()
}
