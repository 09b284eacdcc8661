//! [`Credentials`]: an account and its access key, in the files of near-cli and near-cli-rs.

use {
    crate::{Error, Failure, file},
    mosaik::primitives::text::json_error,
    mosaik_toolkit::files,
    near_intents_core::{AccountId, PublicKey, Wallet},
    serde_json::{Value, json},
    std::path::Path,
};

const WHAT: &str = "the credentials";

/// An account and a key that may sign for it.
#[derive(Clone, Debug)]
pub struct Credentials {
    pub(crate) account: AccountId,
    pub(crate) wallet: Wallet,
}

impl Credentials {
    /// Reads a file of near-cli or near-cli-rs with an Ed25519 key. The account is the file's
    /// `account_id`, or else the one in its path.
    pub fn read(path: impl AsRef<Path>) -> Result<Self, Error> {
        Self::load(path.as_ref(), None).map_err(Error::config)
    }

    /// Reads a credential file. `account` overrides the account that the file or its path names.
    ///
    /// Errors never quote the file, because the secret could be in any field.
    pub(crate) fn load(path: &Path, account: Option<&AccountId>) -> Result<Self, Failure> {
        let text = file::read_secret(WHAT, path)?;
        Self::parse(&text, path, account).map_err(|why| file::problem(WHAT, path, why))
    }

    /// Creates a credential file that only its owner can read. Fails if the file exists, because
    /// it may hold the only copy of another key.
    pub(crate) fn write(&self, path: &Path) -> Result<(), Failure> {
        let fields = json!({
            "account_id": self.account,
            "public_key": self.wallet.public_key(),
            "private_key": self.wallet.secret_text(),
        });
        files::create(path, &format!("{fields:#}\n"), true)
            .map_err(|why| file::problem(WHAT, path, why))
    }

    pub(crate) fn access_key(&self) -> (AccountId, PublicKey) {
        (self.account.clone(), self.wallet.public_key())
    }

    fn parse(text: &str, path: &Path, account: Option<&AccountId>) -> Result<Self, String> {
        let fields: Value = text
            .parse()
            .map_err(|why| format!("not JSON: {}", json_error(text, why)))?;
        let field = |name: &str| fields[name].as_str();
        let secret = field("private_key").or(field("secret_key"));
        let secret = secret.ok_or("the file has no `private_key` or `secret_key`")?;
        if secret.starts_with("secp256k1:") {
            return Err("secp256k1 keys are not supported; use an Ed25519 access key".into());
        }
        let wallet = Wallet::from_text(secret)
            .ok_or("the private key is not `ed25519:` followed by a valid key pair in base58")?;
        if field("public_key").is_some_and(|key| key.parse() != Ok(wallet.public_key())) {
            return Err("the public key does not match the private key".into());
        }
        let account = match (account, field("account_id")) {
            (Some(account), _) => account.clone(),
            (None, Some(id)) => id.parse().map_err(|_| "`account_id` is not valid")?,
            // A name such as `key.json` is a valid account, but more likely that of a mounted secret.
            (None, None) => account_in(path)
                .filter(|it| it.as_str().contains('.') || it.as_str().len() == 64)
                .or_else(|| field("implicit_account_id")?.parse().ok())
                .or_else(|| account_in(path))
                .ok_or("the file has no `account_id`, and is not named after an account")?,
        };
        Ok(Self { account, wallet })
    }
}

/// Returns the account in `ACCOUNT.json` or `ACCOUNT/ed25519_….json`.
fn account_in(path: &Path) -> Option<AccountId> {
    let name = path.file_name()?.to_str()?.strip_suffix(".json")?;
    if name.starts_with("ed25519_") {
        path.parent()?.file_name()?.to_str()?.parse().ok()
    } else {
        name.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_account_comes_from_the_argument_the_file_or_its_path() {
        let secret = Wallet::from_secret(&[1; 32]).secret_text();
        let named = json!({ "account_id": "a.near", "private_key": secret });
        let unnamed = json!({ "implicit_account_id": "abcd", "secret_key": secret });
        let given = "given.near".parse().unwrap();
        for (fields, path, account, expected) in [
            (&named, "b.near.json", Some(&given), "given.near"),
            (&named, "b.near.json", None, "a.near"),
            (&unnamed, "mainnet/b.near.json", None, "b.near"),
            (&unnamed, "c.near/ed25519_Ab.json", None, "c.near"),
            (&unnamed, "secrets/key.json", None, "abcd"),
            (
                &json!({ "secret_key": secret }),
                "relayer.json",
                None,
                "relayer",
            ),
            (&unnamed, "My key.json", None, "abcd"),
        ] {
            let read = Credentials::parse(&fields.to_string(), path.as_ref(), account).unwrap();
            assert_eq!(read.account.as_str(), expected);
        }
    }

    #[test]
    fn errors_name_the_file_and_the_cause_but_not_the_secret() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("key");
        let secret = Wallet::from_secret(&[1; 32]).secret_text();
        let other = Wallet::from_secret(&[2; 32]).public_key();
        let with = |name: &str, value: &str| {
            let mut fields = json!({ "private_key": secret });
            fields[name] = value.into();
            fields.to_string()
        };
        let secp256k1 = secret.replace("ed25519", "secp256k1");
        mosaik_toolkit::files::create(&path, "", true).unwrap();
        for (text, cause) in [
            (secret.clone(), "not JSON"),
            (json!(secret).to_string(), "no `private_key`"),
            (with("private_key", &secp256k1), "secp256k1"),
            (with("private_key", &secret[..40]), "valid key pair"),
            (with("public_key", &other.to_string()), "does not match"),
            (with("account_id", &secret), "`account_id` is not valid"),
            (with("seed", ""), "no `account_id`"),
        ] {
            std::fs::write(&path, text).unwrap();
            let why = Credentials::load(&path, None).err().unwrap().to_string();
            assert!(why.contains(cause), "{why}");
            assert!(why.contains(path.to_str().unwrap()) && !why.contains(&secret[8..24]));
        }
    }

    #[test]
    fn written_files_are_private_and_never_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("key.json");
        let credentials = |byte| Credentials {
            account: "a.near".parse().unwrap(),
            wallet: Wallet::from_secret(&[byte; 32]),
        };
        credentials(1).write(&path).unwrap();
        assert!(credentials(2).write(&path).is_err());
        let read = Credentials::load(&path, None).unwrap();
        assert_eq!(read.account.as_str(), "a.near");
        assert_eq!(read.wallet.account(), credentials(1).wallet.account());
        #[cfg(unix)]
        {
            use std::os::unix::fs::PermissionsExt;
            assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        }
    }
}
