//! Tests a market of four auctioneers, of which one is corrupt.
//!
//! The corrupt one censors and equivocates. Its RPC server is a chain of its own, on which Mallory
//! has funds. So it reports false balances, records transactions that it never sends to the real
//! chain, and reports that they have executed.

use {
    crate::{
        account::{self, Account, NEAR, USDC, diff, transfer},
        chain::{Chain, SALT, sign},
        client::{Client, Status, request},
        market::Market,
        nodes::until,
    },
    mosaik::{
        SecretKey,
        futures::{SinkExt, StreamExt},
        tickets::{ChronoDuration, EdDsaSigningKey, JwtTicketBuilder},
    },
    serde_json::{Value, json},
    std::{
        fs,
        path::Path,
        thread,
        time::{Duration, UNIX_EPOCH},
    },
    tokio_websockets::Message,
};

const AUCTIONEERS: [&str; 4] = ["corrupt", "1", "2", "3"];

fn open(real: &Chain, fake: &Chain) -> (Market, Client) {
    let mut market = Market::configured("byzantine", "main", "simulated");
    let window_ms = testkit::seconds(6).as_millis().next_multiple_of(100);
    let settings =
        format!("charter = 'charter'\ntickets.gateways.keys = 'office'\nwindow_ms = {window_ms}");
    market.replace_in_config("window_ms = 300", &settings);
    let root = market.directory.path().to_owned();
    let data = |name: &str| format!("--data-dir={}", root.join(name).display());
    market.write_charter(AUCTIONEERS, &real.address);
    let gateway = market.node_id("gateway").trim().parse().unwrap();
    let ticket = JwtTicketBuilder::new(EdDsaSigningKey::from_bytes([7; 32]));
    let ticket = ticket.expires_in(ChronoDuration::hours(1)).build(&gateway);
    let office = SecretKey::from_bytes(&[7; 32]).public().to_string();
    fs::write(root.join("office"), office).unwrap();
    fs::write(root.join("ticket"), ticket.data()).unwrap();
    for (number, name) in AUCTIONEERS.into_iter().enumerate() {
        let chain = if number == 0 { fake } else { real };
        let mut options = vec![data(name), chain.credentials(number)];
        options.extend((number == 0).then(|| "--corrupt".to_owned()));
        market.start(name, "auctioneer", &chain.address, &options);
    }
    let ticket = format!("--ticket={}", root.join("ticket").display());
    let [listen, open] = ["--listen=127.0.0.1:0", "--http-open"].map(String::from);
    let options = [listen, open, data("gateway"), ticket];
    market.start("gateway", "gateway", &real.address, &options);
    let address = market.nodes.address("gateway");
    (market, Client { address })
}

/// Returns whether any file under `path` contains `text`.
fn contains(path: &Path, text: &str) -> bool {
    match path.read_dir() {
        Ok(entries) => entries.flatten().any(|it| contains(&it.path(), text)),
        Err(_) => fs::read(path).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text)),
    }
}

fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_millis() as u64
}

/// Has a solver quote, and checks that the quote stays secret until the window closes.
async fn quote_in_secret(market: &Market, client: &Client, solver: &Account) -> Value {
    const MEMO: &str = "only the solver knows this";
    let mut socket = client.connect().await;
    let mut exchange = async |message: Option<Value>| {
        if let Some(message) = message {
            socket
                .send(Message::text(message.to_string()))
                .await
                .unwrap();
        }
        loop {
            if let Some(text) = socket.next().await.unwrap().unwrap().as_text() {
                break text.parse::<Value>().unwrap();
            }
        }
    };
    exchange(Some(request("subscribe", &json!(["quote"])))).await;
    let asked = json!([{
        "defuse_asset_identifier_in": USDC,
        "defuse_asset_identifier_out": NEAR,
        "exact_amount_in": "1000",
    }]);
    let wallet = client.clone();
    let quotes = thread::spawn(move || wallet.call("quote", &asked));
    let id = exchange(None).await["params"]["data"]["quote_id"].take();
    let mut intent = diff([(USDC, 999), (NEAR, -4001)]);
    intent["memo"] = json!(MEMO);
    let signed = solver.sign(account::nonce(SALT), &[intent]);
    let response = json!([{ "quote_id": id, "signed_data": signed }]);

    let (gateway, store) = (client.clone(), market.directory.file("corrupt").join("bft"));
    let spy = thread::spawn(move || {
        let open = || gateway.get("/state")["open"][0].clone();
        let closes_ms = until("the request", || open()["closes_ms"].as_u64());
        // The corrupt auctioneer stores each block as it arrives, and can execute what any replica can.
        loop {
            let (is_stored, open) = (contains(&store, MEMO), open());
            if now_ms() >= closes_ms {
                break;
            }
            assert_eq!((is_stored, &open["quoted"]), (false, &json!(0)));
            thread::sleep(Duration::from_millis(500));
        }
        assert!(contains(&store, USDC), "the request is not sealed");
        closes_ms
    });
    let answer = exchange(Some(request("quote_response", &response))).await;
    let answered_ms = now_ms();
    assert_eq!(answer["error"], Value::Null);
    assert!(answered_ms >= spy.join().unwrap());
    quotes.join().unwrap()[0].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupt_auctioneer_invents_no_balance_blocks_no_user_and_reads_no_quote() {
    let accounts = [1, 2, 3].map(Account::implicit);
    let [alice, solver, mallory] = &accounts;
    // The false chain starts first, so its blocks are the later ones.
    let (fake, real) = (Chain::start(&accounts), Chain::start(&accounts[..2]));
    let (mut market, client) = open(&real, &fake);
    market
        .nodes
        .wait_for_line("gateway", "has quotas of its own");
    client.assert_refused(&sign(mallory, transfer(alice, USDC, 1)), "balance");

    // One of four settlements starts with the corrupt auctioneer's turn.
    let publish = |who, amount| {
        client
            .publish(&sign(who, transfer(mallory, NEAR, amount)))
            .unwrap()
    };
    testkit::until("the corrupt auctioneer to have used a turn", || {
        let intents = [alice, solver, alice, solver].map(|who| publish(who, 1));
        for intent in intents {
            assert_eq!(client.settled(intent), real.executed()[&intent]);
        }
        !fake.executed().is_empty()
    });

    let quote = quote_in_secret(&market, &client, solver).await;
    assert_eq!(quote["amount_out"], "4000");
    let signed = sign(alice, diff([(USDC, -1000), (NEAR, 4000)]));
    let params = json!([{ "signed_data": signed, "quote_hashes": [quote["quote_hash"]] }]);
    assert_eq!(client.call("publish_intent", &params)["status"], "OK");
    let swap = account::parse(&signed).hash();
    assert_eq!(client.settled(swap), real.executed()[&swap]);

    // A settlement outlives all auctioneers, and fails because its funds are gone by then. The corrupt
    // auctioneer could keep a transaction in doubt until the deadline, so it stays away.
    market.nodes.kill("corrupt");
    real.call("sim_pause", &json!({ "paused": true }));
    let doomed = publish(alice, 5);
    AUCTIONEERS[1..]
        .iter()
        .for_each(|name| market.nodes.kill(name));
    real.set_balance(alice, NEAR, 0);
    real.call("sim_pause", &json!({ "paused": false }));
    AUCTIONEERS[1..]
        .iter()
        .for_each(|name| market.nodes.restart(name));
    let status = client.outcome(doomed);
    assert!(
        matches!(&status, Status::Failed(why) if why.contains("balance")),
        "{status:?}"
    );

    assert!(!market.problems().await.contains("unreadable chain"));
    real.set_conditions(&json!({ "down": true }));
    let is_named = || {
        let answer = client.publish_once(&sign(mallory, transfer(alice, USDC, 1)));
        answer["error"]["message"]
            .to_string()
            .contains("cannot read the chain")
    };
    testkit::until("the gateway to name the outage", is_named);
    testkit::until("the outage in the market's state", || {
        client.get("/state")["chain"]["trouble"].is_string()
    });
    let problems = market.problems().await;
    assert!(
        problems.contains("unreadable chain") && problems.contains("idle relayer"),
        "{problems:?}"
    );
}
