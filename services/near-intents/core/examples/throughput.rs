//! Measures the single-core throughput of signature verification and of the auction.
//!
//! ```text
//! cargo run --release -p near-intents-core --example throughput
//! ```

use {
    near_intents_core::{
        AccountId, Auction, Deadline, Deltas, Intent, Nonce, Payload, Signed, TokenId, Verified,
        Wallet,
        auction::{Command, Config, News, Progress, Terms},
    },
    std::{hint::black_box, time::Instant},
    testkit::vectors::{DIRECTORY_VARIABLE, file, read},
};

const START_MS: u64 = 1_767_225_600_000;
const INTENTS: u32 = 20_000;

fn measure(what: &str, times: u32, run: impl FnOnce()) {
    let start = Instant::now();
    run();
    let each = start.elapsed() / times;
    println!(
        "{what:<44} {:>9.0} /s {:>9.1?} each",
        1.0 / each.as_secs_f64(),
        each
    );
}

fn trade(wallet: &Wallet, number: u32, changes: [(&TokenId, i128); 2]) -> Signed {
    let mut nonce = [0xAA; 32];
    nonce[..4].copy_from_slice(&number.to_le_bytes());
    let mut diff = Deltas::default();
    for (token, delta) in changes {
        diff.add(token, delta).expect("small");
    }
    wallet.sign(&Payload {
        signer_id: wallet.account().clone(),
        verifying_contract: contract(),
        deadline: Deadline::from_millis(START_MS + 60_000),
        nonce: Nonce(nonce),
        intents: vec![Intent::TokenDiff { diff }],
    })
}

fn contract() -> AccountId {
    "intents.near".parse().expect("an account")
}

fn verify_published_messages() {
    let vectors = read(&file("near-signatures.json"));
    let vectors: serde_json::Value = serde_json::from_slice(&vectors).expect("a list of messages");
    for standard in ["nep413", "erc191", "raw_ed25519"] {
        let vectors = vectors["vectors"].as_array().expect("a list").iter();
        let mut messages = vectors.map(|vector| &vector["signed"]);
        let message = messages
            .find(|signed| signed["standard"] == standard)
            .expect("one of each");
        let message = message.to_string();
        measure(&format!("read and verify {standard}"), 5000, || {
            for _ in 0..5000 {
                black_box(Verified::from_json(black_box(&message))).expect("a valid signature");
            }
        });
    }
}

fn main() {
    if std::env::var_os(DIRECTORY_VARIABLE).is_some() {
        verify_published_messages();
    } else {
        eprintln!(
            "set {DIRECTORY_VARIABLE} to measure signature checks too; see docs/internals/testing.md"
        );
    }

    let [usdc, near]: [TokenId; 2] =
        ["nep141:usdc.near", "nep141:wrap.near"].map(|token| token.parse().expect("a token"));
    let users: Vec<_> = (0..100)
        .map(|number| Wallet::from_secret(&[number; 32]))
        .collect();
    let solver = Wallet::from_secret(&[200; 32]);
    let mut auction = Auction::new(Config::new(contract(), contract()));
    for (position, account) in (1..).zip(users.iter().chain([&solver])) {
        for (half, token) in [&usdc, &near].into_iter().enumerate() {
            let (account, token) = (account.account().clone(), token.clone());
            let news = News::Deposit {
                account,
                token,
                amount: 1 << 100,
            };
            auction.apply(
                START_MS,
                Command::Observe {
                    position: 2 * position + half as u64,
                    news,
                },
            );
        }
    }
    let user = |number: u32| &users[number as usize % users.len()];
    let pairs = (0..INTENTS).map(|number| {
        let intent = trade(
            user(number),
            number,
            [(&usdc, -100), (&near, i128::from(number) + 1)],
        );
        let quote = trade(
            &solver,
            number,
            [(&usdc, 100), (&near, -i128::from(number) - 1)],
        );
        [intent, quote].map(|signed| Verified::new(signed).expect("just signed"))
    });
    // Encode the commands, so that the measurement includes the decoding that group members do.
    let mut commands: Vec<_> = pairs
        .flat_map(|[intent, quote]| {
            let subject = intent.hash();
            let publish = Command::Publish {
                signed: intent,
                terms: Terms::default(),
            };
            [
                publish,
                Command::Quote {
                    subject,
                    signed: quote,
                },
            ]
        })
        .map(|command| postcard::to_stdvec(&command).expect("encodes"))
        .collect();
    let bytes: usize = commands.iter().map(Vec::len).sum();
    println!(
        "{:<44} {:>9} bytes",
        "an intent and its quote, encoded",
        bytes / INTENTS as usize
    );
    measure("an intent from publishing to settling", INTENTS, || {
        for command in commands.drain(..) {
            auction.apply(
                START_MS + 1,
                postcard::from_bytes(&command).expect("decodes"),
            );
        }
        for tick in 1..=15 {
            auction.apply(START_MS + 1 + 200 * tick, Command::Tick);
        }
        let ids: Vec<_> = auction
            .settlements(0, usize::MAX)
            .map(|settlement| settlement.id)
            .collect();
        assert_eq!(ids.len(), INTENTS as usize);
        for settlement in ids {
            let progress = Progress::Settled("9aBc".into());
            auction.apply(
                START_MS + 4000,
                Command::Report {
                    settlement,
                    progress,
                },
            );
        }
    });
    assert!(auction.adds_up());
    measure("digest of the state", 1, || {
        black_box(auction.digest());
    });
}
