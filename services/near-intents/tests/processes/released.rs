//! Tests compatibility with the data of a released version.
//!
//! `fixtures/market-bc0eff1.txz` was written by commit `bc0eff1`, with `fixtures/write-market.rs`.
//!
//! `fixtures/market-e3556a92.txz` holds the data directories that commit `e3556a92` wrote for a market
//! on the simulated chain. Its log has a batch, trades with a user and with a solver, a cancelled
//! intent, 22 cancellations without funds, and refusals for a balance and for a nonce's version.

use {
    crate::{
        account::{self, Account, FUNDS, NEAR, USDC, diff, transfer},
        chain::{Chain, sign},
        client::Client,
        market::Market,
        nodes::{PROGRAM, until},
    },
    near_intents_core::{
        Auction, Fee, Salt,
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

#[test]
fn all_roles_are_upgraded_with_intents_pending_and_in_flight() {
    let accounts @ [alice, bob] = &["alice", "bob"].map(Account::named);
    let chain = Chain::start(accounts);
    let mut market = Market::configured("upgrade", "main", "simulated");
    market.nodes.first_program = testkit::released(PROGRAM);
    let mut client = market.open(&chain, &chain.address, 0);
    for name in ["0", "gateway", "1", "relayer", "2"] {
        let [first, second] = account::halves(1000);
        let before = [first, transfer(bob, USDC, 1)].map(|it| client.publish(&sign(alice, it)));
        market.nodes.kill(name);
        market.nodes.restart(name);
        client.address = market.nodes.address("gateway");
        client.assert_settles(&sign(bob, second));
        for intent in before.map(Result::unwrap) {
            assert_eq!(client.settled(intent), chain.executed()[&intent]);
        }
    }
    assert_eq!(chain.balances(alice), [FUNDS[0] - 5005, FUNDS[1] + 4995]);
    market.nodes.kill("relayer");
    market.wait_for_agreement();
}

#[test]
fn auctioneers_are_upgraded_before_or_after_users_and_solvers() {
    let old = &*testkit::released(PROGRAM);
    for (test, servers, clients) in [("before", PROGRAM, old), ("after", old, PROGRAM)] {
        let mut market = Market::configured(test, "main", "simulated");
        market.replace_in_config("window_ms = 300", "window_ms = 1000");
        let chain = Chain::start(&["user", "north"].map(|name| {
            let secret = mosaik::UniqueId::from(market.network.as_str()).derive(name);
            let wallet = near_intents_core::Wallet::from_secret(secret.as_bytes());
            Account {
                id: wallet.account().clone(),
                wallet,
            }
        }));
        market.nodes.first_program = servers.into();
        market.open(&chain, &chain.address, 0);
        market.nodes.first_program = clients.into();
        market.start("solver", "solver", &chain.address, &["north".into()]);
        market.start("user", "user", &chain.address, &[]);
        market.nodes.wait_for_line("user", "settled after");
    }
}
