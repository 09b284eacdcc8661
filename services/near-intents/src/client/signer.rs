//! [`Signer`]: where signatures come from.

use {
    super::Error,
    crate::{Credentials, Failure, admission},
    near_intents_core::{
        AccountId, Deltas, Intent, Payload, Refusal, Signed, TokenId, Verified, Wallet,
    },
};

/// Signs messages for one account, for example with a key in a file or in another device.
pub trait Signer: Send + Sync + 'static {
    /// Returns the account whose funds are traded.
    fn account(&self) -> &AccountId;

    /// Signs exactly this payload, in any standard that the contract knows.
    fn sign(&self, payload: &Payload) -> impl Future<Output = Result<Signed, Failure>> + Send;
}

impl Signer for Credentials {
    fn account(&self) -> &AccountId {
        &self.account
    }

    fn sign(&self, payload: &Payload) -> impl Future<Output = Result<Signed, Failure>> + Send {
        Signer::sign(&self.wallet, payload)
    }
}

/// Signs for the key's implicit account.
impl Signer for Wallet {
    fn account(&self) -> &AccountId {
        Self::account(self)
    }

    fn sign(&self, payload: &Payload) -> impl Future<Output = Result<Signed, Failure>> + Send {
        core::future::ready(Ok(Self::sign(self, payload)))
    }
}

pub(super) async fn sign(signer: &impl Signer, payload: &Payload) -> Result<Verified, Error> {
    Ok(admission::verify(
        signer.sign(payload).await.map_err(Error::Signer)?,
    )?)
}

pub(super) fn swap(gives: (&TokenId, u128), gets: (&TokenId, u128)) -> Result<Intent, Refusal> {
    // A missing side would turn the swap into a gift.
    if gives.0 == gets.0 || gives.1 == 0 || gets.1 == 0 {
        return Err(Refusal::InvalidIntent);
    }
    let mut diff = Deltas::default();
    for ((token, amount), sign) in [(gives, -1), (gets, 1)] {
        i128::try_from(amount)
            .ok()
            .and_then(|amount| diff.add(token, sign * amount))
            .ok_or(Refusal::Balance)?;
    }
    Ok(Intent::TokenDiff { diff })
}
