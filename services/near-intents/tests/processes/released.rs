//! Tests compatibility with the data of a released version.
//!
//! `fixtures/market-bc0eff1.txz` was written by commit `bc0eff1`, with `fixtures/write-market.rs`.
//!
//! `fixtures/market-e3556a92.txz` holds the data directories that commit `e3556a92` wrote for a market
//! on the simulated chain. Its log has a batch, trades with a user and with a solver, a cancelled
//! intent, 22 cancellations without funds, and refusals for a balance and for a nonce's version.
//!
//! `fixtures/shards-10f796e5.txz` was written by 0.8.0, with `fixtures/write-shards.py`.

use {
    crate::{
        account::{self, Account, FUNDS, NEAR, USDC, diff, transfer},
        chain::{Chain, sign},
        client::{Client, Status},
        market::{AUCTIONEERS, Market},
        nodes::until,
    },
    near_intents_core::{
        Auction, Fee, Hash, Salt,
        auction::{Command, Config},
    },
    serde_json::Value,
    std::{fs, path::Path, process},
    testkit::TempDir,
};

const ARCHIVE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/fixtures/market-bc0eff1.txz"
);
const ETHER: &str = "nep141:eth.bridge.near";

fn unpack(into: &Path, members: &[&str]) {
    unpack_from(Path::new(ARCHIVE), into, members);
}

fn unpack_from(packed: &Path, into: &Path, members: &[&str]) {
    // `tar` would need the program `xz`, which not every machine has.
    let (packed, archive) = (fs::read(packed).unwrap(), into.join("market.tar"));
    let mut bytes = Vec::new();
    lzma_rs::xz_decompress(&mut packed.as_slice(), &mut bytes).unwrap();
    fs::write(&archive, bytes).unwrap();
    let unpacked = process::Command::new("tar")
        .arg("xf")
        .arg(archive)
        .arg("-C")
        .arg(into)
        .args(members)
        .status();
    assert!(unpacked.unwrap().success());
}

/// Starts the auctioneers of a stored market, and returns it with `expected.json`.
fn reopen(name: &str) -> (Market, Value) {
    let mut market = Market::new(&format!("released-{name}"));
    unpack(market.directory.path(), &["--strip-components=1", name]);
    unpack(market.directory.path(), &["expected.json"]);
    let expected = fs::read(market.directory.file("expected.json")).unwrap();
    market.start_auctioneers("");
    (market, serde_json::from_slice(&expected).unwrap())
}

#[test]
fn a_released_snapshot_and_log_give_the_same_state_and_trading_continues() {
    let (mut market, expected) = reopen("calm");
    let state = expected["state"].as_str();
    until("the state that the released version printed", || {
        (market.states().iter().all(|one| one.as_deref() == state)).then_some(())
    });
    let client = market.start_gateway("", 100_000);
    assert_trading_continues(&mut market, &client, &expected);
}

#[test]
fn a_released_market_on_a_chain_keeps_its_state_when_it_gains_an_auctioneer_key() {
    let mut market = Market::configured("released", "main", "simulated");
    market.network = "released-chain".into();
    let archive = Path::new(ARCHIVE).with_file_name("market-e3556a92.txz");
    unpack_from(&archive, market.directory.path(), &[]);
    market.protect();
    market.start_auctioneers("127.0.0.1:0");
    let state = Some("159 commands: state 7kk1Nb9HCBRaCBr6QxWwCTxWyZyJb3WwbRg2roKsQRmW");
    until("the state that the released version printed", || {
        (market.states().iter().all(|one| one.as_deref() == state)).then_some(())
    });
}

#[test]
fn a_pending_intent_of_a_released_version_can_be_matched() {
    let (mut market, expected) = reopen("busy");
    let client = market.start_gateway("", 100_000);
    assert_trading_continues(&mut market, &client, &expected);
    let other_half = diff([(ETHER, -1_000_000), (USDC, 999_999)]);
    client
        .assert_settles(&Account::implicit(4).sign(account::nonce(Salt::default()), &[other_half]));
    client.settled(account::parse(&expected["pending"]).hash());
}

#[test]
fn a_released_market_with_shards_keeps_its_state_and_trades_across_a_restart() {
    let mut market = Market::configured("released", "main", "simulated");
    market.network = "released-shards".into();
    let shards = "shards = [['USDC', 'NEAR'], ['USDC', 'wETH']]\nwindow_ms";
    market.replace_in_config("window_ms", shards);
    let archive = Path::new(ARCHIVE).with_file_name("shards-10f796e5.txz");
    unpack_from(&archive, market.directory.path(), &[]);
    let expected = fs::read(market.directory.file("expected.json")).unwrap();
    let expected: Value = serde_json::from_slice(&expected).unwrap();
    let hash = |text: &Value| text.as_str().unwrap().parse::<Hash>().unwrap();
    let accounts @ [alice, bob] = &[1, 2].map(Account::implicit);
    let chain = Chain::start(accounts);
    market.protect();
    market.start_auctioneers(&chain.address);
    for state in expected["states"].as_array().unwrap() {
        for name in AUCTIONEERS {
            market.nodes.wait_for_line(name, state.as_str().unwrap());
        }
    }
    let client = market.start_gateway(&chain.address, 100_000);
    let pending = hash(&expected["pending"]);
    assert_eq!(client.status(pending), Status::Pending);
    // The pending intent's shard has moved its clock on, and forgotten its old trades.
    let settled = expected["settled"].as_object().unwrap();
    let is_settled = |(intent, transaction): &(&String, &Value)| {
        client.status(intent.parse().unwrap()) == Status::Settled(hash(transaction))
    };
    assert!(settled.iter().filter(is_settled).count() >= 8);

    market.start(
        "relayer",
        "relayer",
        &chain.address,
        &[chain.credentials(0)],
    );
    let half = |who, gives, gets| sign(who, diff([(gives, -1000), (gets, 999)]));
    let others = [(NEAR, ETHER), (USDC, ETHER)];
    let mut intents = vec![pending];
    intents.extend(others.map(|(one, other)| client.publish(&half(alice, one, other)).unwrap()));
    client.assert_settles(&half(bob, NEAR, USDC));
    for name in AUCTIONEERS {
        market.nodes.kill(name);
    }
    for name in AUCTIONEERS {
        market.nodes.restart(name);
    }
    for (one, other) in others {
        client.assert_settles(&half(bob, other, one));
    }
    for intent in intents {
        assert_eq!(client.settled(intent), chain.executed()[&intent]);
    }
}

fn assert_trading_continues(market: &mut Market, client: &Client, expected: &Value) {
    let accounts = [1, 2, 3, 4].map(Account::implicit);
    market.start_own_chain("relayer", &accounts);
    let [settled, open] = ["settled", "open"].map(|name| expected[name].as_array().unwrap());
    for signed in open {
        client.settled(account::parse(signed).hash());
    }
    let sink = Account::named("sink");
    for signed in settled.iter().chain(open) {
        let payload = account::parse(signed).payload().clone();
        let signer = accounts.iter().find(|one| one.id == payload.signer_id);
        let again = signer
            .unwrap()
            .sign(payload.nonce, &[transfer(&sink, USDC, 1)]);
        client.assert_refused(&again, "nonce was already used");
    }
    // The first two accounts have traded three times, and the first has given 500 four times.
    for (account, token, balance) in [
        (&accounts[0], USDC, FUNDS[0] - 3_000_000 - 2000),
        (&accounts[0], NEAR, FUNDS[1] + 2_999_997),
        (&accounts[1], USDC, FUNDS[0] + 2_999_997),
        (&accounts[1], NEAR, FUNDS[1] - 3_000_000),
        (&accounts[3], USDC, FUNDS[0]),
    ] {
        let spend = |amount| {
            account.sign(
                account::nonce(Salt::default()),
                &[transfer(&sink, token, amount)],
            )
        };
        client.assert_refused(&spend(balance + 1), "insufficient balance");
        client.assert_settles(&spend(balance));
    }
}

#[test]
fn released_commands_lead_to_the_released_snapshot() {
    let directory = TempDir::new("released");
    unpack(directory.path(), &["commands", "snapshot"]);
    let [commands, snapshot] =
        ["commands", "snapshot"].map(|name| fs::read(directory.file(name)).unwrap());
    let mut config = Config::new(
        "intents.near".parse().unwrap(),
        "fees.near".parse().unwrap(),
    );
    config.fee = Fee::from_pips(1).unwrap();
    let (mut replayed, mut restored) = (Auction::new(config.clone()), Auction::new(config));
    for (time_ms, command) in postcard::from_bytes::<Vec<(u64, Command)>>(&commands).unwrap() {
        replayed.apply(time_ms, command);
    }
    restored.restore(&mut &snapshot[..]).unwrap();
    for auction in [replayed, restored] {
        let mut saved = Vec::new();
        auction.save(&mut saved).unwrap();
        assert!(saved == snapshot, "{auction:?}");
    }
}
