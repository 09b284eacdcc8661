//! [`Transaction`]: a NEAR transaction with one function call, in its Borsh encoding.

use {
    crate::{
        signed::ed25519,
        types::{AccountId, Hash, PublicKey, Signature},
        wallet::Wallet,
    },
    serde::{Deserialize, Serialize},
    sha2::{Digest, Sha256},
};

/// The tag of Ed25519 keys and signatures.
const ED25519: u8 = 0;
/// The tag of the action that calls a contract.
const FUNCTION_CALL: u8 = 2;

/// A transaction that calls one method of a contract.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The account that pays for the gas.
    pub signer: AccountId,
    /// A number higher than that of every earlier transaction with the same key.
    pub nonce: u64,
    /// The contract.
    pub receiver: AccountId,
    /// The hash of a recent block. The transaction expires about a day after that block.
    pub block: Hash,
    /// The call.
    pub call: FunctionCall,
}

/// A call of a contract's method.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FunctionCall {
    /// The method's name.
    pub method: String,
    /// The arguments, usually JSON.
    pub arguments: Vec<u8>,
    /// The most gas that the call may burn.
    pub gas: u64,
    /// The attached deposit, in yoctoNEAR.
    pub deposit: u128,
}

/// A transaction and its signature, as the RPC method `send_tx` takes them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedTransaction(pub Vec<u8>);

impl Transaction {
    /// Signs the transaction with the key of `wallet`, which must be an access key of the signer.
    ///
    /// # Panics
    ///
    /// Panics if the arguments are 4 GiB or longer.
    pub fn sign(&self, wallet: &Wallet) -> SignedTransaction {
        let sized = |bytes: &[u8]| {
            let len = u32::try_from(bytes.len()).expect("fields are shorter than 4 GiB");
            [&len.to_le_bytes(), bytes].concat()
        };
        let mut bytes = [
            &sized(self.signer.as_str().as_bytes())[..],
            &[ED25519],
            &wallet.key_bytes(),
            &self.nonce.to_le_bytes(),
            &sized(self.receiver.as_str().as_bytes()),
            &self.block.0,
            &1_u32.to_le_bytes(),
            &[FUNCTION_CALL],
            &sized(self.call.method.as_bytes()),
            &sized(&self.call.arguments),
            &self.call.gas.to_le_bytes(),
            &self.call.deposit.to_le_bytes(),
        ]
        .concat();
        let signature = wallet.sign_hash(Hash(Sha256::digest(&bytes).into()));
        bytes.push(ED25519);
        bytes.extend(signature);
        SignedTransaction(bytes)
    }
}

impl SignedTransaction {
    /// The length of a signature and its tag.
    const SIGNATURE_BYTES: usize = 65;

    /// Returns the hash by which the chain knows the transaction.
    pub fn hash(&self) -> Hash {
        let len = self.0.len().saturating_sub(Self::SIGNATURE_BYTES);
        Hash(Sha256::digest(&self.0[..len]).into())
    }

    /// Decodes the transaction and returns it with its signing key. Returns `None` unless it has
    /// exactly one function call and a valid Ed25519 signature.
    pub fn verify(&self) -> Option<(Transaction, PublicKey)> {
        let mut fields = Fields(&self.0);
        let signer = fields.text()?.parse().ok()?;
        fields.expect([ED25519])?;
        let key = PublicKey::Ed25519(fields.array()?);
        let nonce = u64::from_le_bytes(fields.array()?);
        let receiver = fields.text()?.parse().ok()?;
        let block = Hash(fields.array()?);
        fields.expect(1_u32.to_le_bytes())?;
        fields.expect([FUNCTION_CALL])?;
        let call = FunctionCall {
            method: fields.text()?.to_owned(),
            arguments: fields.sized()?.to_vec(),
            gas: u64::from_le_bytes(fields.array()?),
            deposit: u128::from_le_bytes(fields.array()?),
        };
        fields.expect([ED25519])?;
        let signature = Signature::Ed25519(fields.0.try_into().ok()?);
        ed25519(&key, &signature, &self.hash().0)?;
        let transaction = Transaction {
            signer,
            nonce,
            receiver,
            block,
            call,
        };
        Some((transaction, key))
    }
}

/// The bytes of a transaction that are not decoded yet.
struct Fields<'b>(&'b [u8]);

impl<'b> Fields<'b> {
    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }

    fn expect<const N: usize>(&mut self, bytes: [u8; N]) -> Option<()> {
        (self.array()? == bytes).then_some(())
    }

    fn sized(&mut self) -> Option<&'b [u8]> {
        let len = u32::from_le_bytes(self.array()?);
        self.0.split_off(..usize::try_from(len).ok()?)
    }

    fn text(&mut self) -> Option<&'b str> {
        str::from_utf8(self.sized()?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transactions_have_the_hash_that_near_api_js_computes() {
        let wallet = Wallet::from_secret(&[1; 32]);
        let transaction = Transaction {
            signer: "relayer.near".parse().unwrap(),
            nonce: 7,
            receiver: "intents.near".parse().unwrap(),
            block: Hash([2; 32]),
            call: FunctionCall {
                method: "execute_intents".into(),
                arguments: br#"{"signed":[]}"#.to_vec(),
                gas: 100_000_000_000_000,
                deposit: 0,
            },
        };
        let signed = transaction.sign(&wallet);
        let hash = "HTddX1NRLGjoF94eUgWeLtBsPBvXeJKkNPpJgUMbWcC1";
        assert_eq!(signed.hash().to_string(), hash);
        assert_eq!(signed.verify(), Some((transaction, wallet.public_key())));
        for at in 0..signed.0.len() {
            let mut changed = signed.clone();
            changed.0[at] ^= 1;
            assert_eq!(changed.verify(), None, "byte {at}");
            changed.0.truncate(at);
            assert_eq!(changed.verify(), None, "{at} bytes");
        }
    }
}
