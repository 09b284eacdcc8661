//! Streams of derived structs. Their encoder checks every field against the type's shape, so the
//! number of fields matters as much as the size.

use {
    crate::streams::Numbered,
    serde::{Deserialize, Serialize},
};

/// A struct of eight fields that encodes to about 64 bytes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Quote {
    number: u64,
    bid: f64,
    ask: f64,
    bid_size: f64,
    ask_size: f64,
    last: f64,
    volume: f64,
    symbol: String,
}

/// A sequence number and a body that encodes to about 1 KiB.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Message<B> {
    number: u64,
    body: B,
}

/// A struct of three fields that encodes to 7 bytes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Level {
    price: u32,
    size: u32,
    is_bid: bool,
}

pub(crate) fn quote() -> Quote {
    Quote {
        number: 0,
        bid: 1.0,
        ask: 2.0,
        bid_size: 3.0,
        ask_size: 4.0,
        last: 5.0,
        volume: 6.0,
        symbol: "WETH/USDC.e".to_owned(),
    }
}

pub(crate) fn text() -> Message<String> {
    Message {
        number: 0,
        body: "x".repeat(1_020),
    }
}

pub(crate) fn levels() -> Message<Vec<Level>> {
    let level = |index: u32| Level {
        price: 100_000 + index,
        size: 50_000 + index,
        is_bid: index.is_multiple_of(2),
    };
    Message {
        number: 0,
        body: (0..146).map(level).collect(),
    }
}

macro_rules! numbered {
    ($($item:ty),*) => {$(
        impl Numbered for $item {
            fn number(&self, number: u64) -> Self {
                Self { number, ..self.clone() }
            }

            fn is_number(&self, number: u64) -> bool {
                self.number == number
            }
        }
    )*};
}

numbered!(Quote, Message<String>, Message<Vec<Level>>);
