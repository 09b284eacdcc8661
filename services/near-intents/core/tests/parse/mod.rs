//! Feeds one input to every parser, and checks that accepted values survive a round trip.

use {
    near_intents_core::{
        AccountId, Amount, Amounts, Deadline, Deltas, Hash, Intent, Nonce, Payload, PublicKey,
        Salt, Signature, Signed, TokenId, Verified,
    },
    serde::{Serialize, de::DeserializeOwned},
    std::fmt::{Debug, Display},
};

fn text<T: std::str::FromStr<Err: Debug> + Display + PartialEq + Debug>(text: &str) {
    if let Ok(value) = text.parse::<T>() {
        assert_eq!(value.to_string().parse::<T>().unwrap(), value);
    }
}

fn json<T: Serialize + DeserializeOwned + PartialEq + Debug>(text: &str) {
    if let Ok(value) = serde_json::from_str::<T>(text) {
        let written = serde_json::to_string(&value).unwrap();
        assert_eq!(serde_json::from_str::<T>(&written).unwrap(), value);
    }
}

pub(crate) fn all(input: &str) {
    text::<AccountId>(input);
    text::<TokenId>(input);
    text::<Amount>(input);
    text::<Deadline>(input);
    text::<Hash>(input);
    text::<Nonce>(input);
    text::<Salt>(input);
    text::<PublicKey>(input);
    text::<Signature>(input);
    json::<Deadline>(input);
    json::<Deltas>(input);
    json::<Amounts>(input);
    json::<Intent>(input);
    json::<Payload>(input);
    json::<Signed>(input);
    if let Err(why) = Verified::from_json(input) {
        assert!(why.to_string().len() < 400, "{why}");
    }
}
