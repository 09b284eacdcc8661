//! Parses the parts of a signed text that [`Payload`](crate::Payload) drops or reads leniently.
//!
//! The contract refuses a whole batch if it cannot parse one field, even a field that affects no
//! balance. The types here mirror its JSON schema. Like the contract, they ignore unknown fields.

#![expect(dead_code, reason = "most fields are parsed only to check them")]

use {
    crate::{
        refusal::Refusal,
        types::{AccountId, Amount, Hash, Nonce},
    },
    core::fmt,
    data_encoding::BASE64_NOPAD,
    serde::{
        Deserialize, Deserializer,
        de::{self, Visitor},
    },
    std::collections::BTreeMap,
};

/// Checks a text that was already parsed as a payload.
pub(crate) fn check(text: &str) -> Result<(), Refusal> {
    #[derive(Deserialize)]
    struct Message {
        deadline: DateText,
        #[serde(default)]
        intents: Vec<Object<Extras>>,
    }
    parse::<Message>(text).map(drop)
}

/// Returns the extra fields of each intent, in order, regardless of the deadline's format.
pub(crate) fn extras(text: &str) -> Result<impl Iterator<Item = Extras>, Refusal> {
    let intents = parse::<Intents<Extras>>(text)?.intents;
    Ok(intents.into_iter().map(|intent| intent.fields))
}

/// Fails as [`extras`] did before the [upgrade](crate::Auction::is_upgraded), when `min_gas` had to
/// be a string and `deposit_for_account_id` had no other name.
pub(crate) fn check_former_extras(text: &str) -> Result<(), Refusal> {
    #[derive(Deserialize)]
    #[serde(tag = "intent", rename_all = "snake_case")]
    enum Former {
        #[serde(alias = "ft_withdraw", alias = "nft_withdraw", alias = "mt_withdraw")]
        #[serde(alias = "imt_mint", alias = "auth_call")]
        Transfer {
            min_gas: Option<String>,
        },
        StorageDeposit {
            deposit_for_account_id: Account,
        },
        #[serde(other)]
        None,
    }
    parse::<Intents<Former>>(text).map(drop)
}

/// Returns whether a payload spells a value in a way that the rules before the upgrade reject.
pub(crate) fn has_newer_spelling(text: &str) -> bool {
    let Ok(message) = serde_json::from_str::<serde_json::Value>(text) else {
        return true;
    };
    let is_newer_deadline = |text: &str| {
        text.starts_with('+') || matches!(text.as_bytes(), [.., b'+' | b'-', _, _, _, _])
    };
    let is_newer_key = |text: &str| {
        (text.split_once(':')).is_none_or(|(curve, _)| curve.contains(char::is_uppercase))
    };
    let is_newer_intent = |intent: &serde_json::Value| {
        intent["public_key"].as_str().is_some_and(is_newer_key)
            || intent["min_gas"].is_number()
            || intent["intent"] == "storage_deposit" && intent["deposit_for_account_id"].is_null()
    };
    message["deadline"].as_str().is_some_and(is_newer_deadline)
        || (message["nonce"].as_str()).is_some_and(|text| text.len() == Nonce::UNPADDED_LEN)
        || (message["intents"].as_array()).is_some_and(|all| all.iter().any(is_newer_intent))
}

#[derive(Deserialize)]
struct Intents<T> {
    #[serde(default = "Vec::new")]
    intents: Vec<Object<T>>,
}

fn parse<T: de::DeserializeOwned>(text: &str) -> Result<T, Refusal> {
    let object = serde_json::from_str::<Object<T>>(text);
    Ok(object.map_err(|why| Refusal::malformed(&why))?.fields)
}

/// Requires a JSON object. Serde would otherwise also read a struct from an array of its fields.
#[derive(Deserialize)]
#[serde(expecting = "an object")]
struct Object<T> {
    #[serde(flatten)]
    fields: T,
}

/// The fields of an intent that [`Intent`](crate::Intent) does not check.
#[derive(Deserialize)]
#[serde(tag = "intent", rename_all = "snake_case")]
pub(crate) enum Extras {
    TokenDiff {
        memo: Option<String>,
        referral: Option<Account>,
    },
    #[serde(alias = "imt_mint")]
    Transfer {
        memo: Option<String>,
        msg: Option<String>,
        min_gas: Option<Gas>,
        state_init: Option<StateInit>,
    },
    #[serde(alias = "nft_withdraw", alias = "mt_withdraw")]
    FtWithdraw {
        memo: Option<String>,
        msg: Option<String>,
        min_gas: Option<Gas>,
    },
    StorageDeposit {
        deposit_for_account_id: Option<Account>,
    },
    AuthCall {
        #[serde(default)]
        attached_deposit: Amount,
        min_gas: Option<Gas>,
        state_init: Option<StateInit>,
    },
    ImtBurn {
        memo: Option<String>,
    },
    #[serde(other)]
    None,
}

/// The code and storage with which a call creates its receiver, as NEP-616 defines them.
#[derive(Deserialize)]
#[serde(tag = "version", rename_all = "snake_case")]
pub(crate) enum StateInit {
    V1 {
        code: Code,
        data: BTreeMap<Base64, Base64>,
    },
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Code {
    Hash(Hash),
    AccountId(Account),
}

/// An account id, refused in the contract's words if it has an invalid character.
#[derive(Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Account;

impl TryFrom<String> for Account {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.');
        match text.parse::<AccountId>() {
            Ok(_) => Ok(Self),
            Err(why) if text.bytes().all(allowed) => Err(why.to_string()),
            Err(_) => Err("the Account ID contains an invalid character".into()),
        }
    }
}

/// An amount of gas, as a number or in decimal text.
#[derive(Deserialize)]
#[serde(try_from = "serde_json::Value")]
pub(crate) struct Gas;

impl TryFrom<serde_json::Value> for Gas {
    type Error = String;

    fn try_from(value: serde_json::Value) -> Result<Self, String> {
        let gas = match value {
            serde_json::Value::String(text) => text.parse::<u64>(),
            other => other.to_string().parse(),
        };
        gas.map(|_| Self)
            .map_err(|why| format!("invalid min_gas: {why}"))
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Base64(Vec<u8>);

impl TryFrom<String> for Base64 {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let bytes = BASE64_NOPAD.decode(text.trim_end_matches('=').as_bytes());
        bytes
            .map(Self)
            .map_err(|why| format!("invalid base64: {why}"))
    }
}

/// A deadline that is a string. [`Deadline`](crate::Deadline) has already checked its contents.
struct DateText;

impl<'de> Deserialize<'de> for DateText {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_str(Self)
    }
}

impl Visitor<'_> for DateText {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an RFC 3339 formatted date and time string")
    }

    fn visit_str<E: de::Error>(self, _: &str) -> Result<Self, E> {
        Ok(self)
    }
}
