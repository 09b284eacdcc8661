//! Tests the room that an auction keeps for messages that do not stay long.

use {
    crate::common::{START_MS, contract, diff, nonce, payload, sign, signed, usdc, wallet},
    near_intents_core::{
        Auction, Deadline, Hash,
        auction::{Command, Config, News, Terms},
    },
};

#[test]
fn only_messages_that_would_wait_long_crowd_a_half_full_auction() {
    let mut config = Config::new(contract(), contract());
    (config.limits.intents, config.limits.quotes) = (2, 2);
    let mut auction = Auction::new(config);
    let (account, token) = (wallet(2).account().clone(), usdc());
    let news = News::Deposit {
        account,
        token,
        amount: 1,
    };
    auction.apply(START_MS, Command::Observe { position: 1, news });
    let lasting = |intents| {
        let mut payload = payload(&wallet(1), nonce(1), intents);
        payload.deadline = Deadline::from_millis(START_MS + 600_001);
        [sign(&wallet(1), &payload).unwrap()]
    };
    let trade = |delta| vec![diff(&[(&usdc(), delta)])];
    let (waiting, none) = (lasting(trade(1)), Terms::default());
    let later = Terms {
        not_before_ms: u64::MAX,
        ..none.clone()
    };
    let quoted = Terms {
        quotes: vec![Hash::default()],
        ..none.clone()
    };
    assert!(!auction.would_crowd(&waiting, &none));
    auction.apply(
        START_MS,
        Command::Publish {
            signed: waiting[0].clone(),
            terms: later.clone(),
        },
    );
    assert!(auction.would_crowd(&waiting, &none));
    assert!(auction.would_crowd(&lasting(Vec::new()), &later));
    assert!(!auction.would_crowd(&lasting(Vec::new()), &none));
    assert!(!auction.would_crowd(&waiting, &quoted));
    assert!(!auction.would_crowd(&[signed(&wallet(1), 2, trade(1))], &none));

    let (subject, signed) = (waiting[0].hash(), signed(&wallet(2), 1, trade(-1)));
    assert!(!auction.quote_would_crowd(&subject));
    auction.apply(START_MS, Command::Quote { subject, signed });
    assert!(auction.quote_would_crowd(&subject));
}
