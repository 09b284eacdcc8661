//! Tests what strangers and greedy clients can and cannot do to a market.

use {
    crate::{
        account::{self, Account, NEAR, USDC, diff, halves, transfer},
        chain::{Chain, SALT, sign},
        client::{self, Client, KEYS, Status},
        http,
        market::{AUCTIONEERS, Market},
        nodes::until,
    },
    mosaik::{
        Network, UniqueId, deployments,
        futures::{SinkExt, StreamExt, future::join_all},
        network::Preset,
    },
    near_intents::{Error, Order, User},
    near_intents_core::{Nep413, Nonce, Wallet},
    serde_json::{Value, json},
    std::{
        io::{BufRead, BufReader, Write},
        net::TcpStream,
    },
    testkit::seconds,
    tokio::time::timeout,
    tokio_websockets::Message,
};

// The ids that commit `e3556a92` gives to the market of these tests.
const DEPLOYMENT: &str = "870db4e1a6e4e50c22c96255385231f1d2363cfb6d57438800a1915ea97bbbd8";
const GROUP: &str = "00f3c14ee1fcf525d4b46bb78243d9d6c211f34ea3594d1624effbb4ce8d6c57";

async fn join(market: &Market) -> Network {
    let builder = Network::builder(market.network.as_str()).with_preset(Preset::Local);
    Box::pin(builder.build()).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_auctioneer_key_changes_no_id_and_a_wrong_or_missing_one_is_named() {
    for has_key in [false, true] {
        let mut market = Market::configured(&format!("key-{has_key}"), "main", "simulated");
        market.protect();
        if !has_key {
            market.replace_in_config("auctioneer_key", "demo = true #");
        }
        let unused_rpc = "127.0.0.1:0";
        market.start("auctioneer", "auctioneer", unused_rpc, &[]);
        market.start("solver", "solver", unused_rpc, &["north".into()]);
        market.start("user", "user", unused_rpc, &[]);
        let stranger = join(&market).await;
        until("the released ids", || {
            let catalog = stranger.discovery().catalog();
            let served = deployments::advertised(&catalog).pop()?;
            assert_eq!(served.id.as_bytes(), UniqueId::from(DEPLOYMENT).as_bytes());
            let group = catalog.iter().find_map(|peer| peer.groups().first())?;
            assert_eq!(*group, UniqueId::from(GROUP));
            Some(())
        });
        if has_key {
            std::fs::write(
                market.directory.file("secret"),
                "the secret of another group",
            )
            .unwrap();
            market.start("other", "auctioneer", unused_rpc, &[]);
            market.nodes.wait_for_failure("other");
            market
                .nodes
                .wait_for_line("other", "does not belong to --group-secret");
        } else {
            market.replace_in_config("demo = true", "");
            for (role, options) in [
                ("auctioneer", Vec::new()),
                ("gateway", Vec::new()),
                ("relayer", Vec::new()),
                ("solver", vec!["north".into()]),
                ("user", Vec::new()),
            ] {
                market.start("keyless", role, unused_rpc, &options);
                market.nodes.wait_for_failure("keyless");
                market.nodes.wait_for_line("keyless", "no `auctioneer_key`");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_auctioneer_key_hides_open_quotes_on_the_status_page() {
    let accounts = ["alice", "maker"].map(Account::named);
    let ([alice, maker], chain) = (&accounts, Chain::start(&accounts));
    let mut market = Market::configured("hidden", "main", "simulated");
    market.protect();
    let client = market.open(&chain, &chain.address, 0);
    let [wanted, offered] = halves(1000);
    let (_user, waiting) = publish_waiting(&market, &client, &sign(alice, wanted)).await;
    let quote = json!([{ "quote_id": waiting, "signed_data": sign(maker, offered) }]);
    let request = client::request("quote_response", &quote).to_string();
    let mut socket = client.connect().await;
    socket.send(Message::text(request)).await.unwrap();
    let open = until("the quote", || {
        Some(client.get("/state")["open"][0].clone()).filter(|open| open["quoted"] == 1)
    });
    assert_eq!(open["quotes"], json!([]));
}

/// Returns a node of its own, and a user that calls the auctioneers from there.
async fn user(market: &Market) -> (Network, User<Wallet>) {
    let node = join(market).await;
    let file = near_intents::Market::read(market.directory.file("0.toml")).unwrap();
    let user = User::bind(&node, &file, Account::named("alice").wallet).await;
    (node, user.unwrap())
}

/// Publishes an intent that is never matched. Returns the node that sent it, and its hash.
async fn publish_waiting(market: &Market, client: &Client, signed: &Value) -> (Network, Value) {
    let (node, user) = user(market).await;
    let mut order = Order::from(account::parse(signed));
    order.terms.not_before_ms = u64::MAX;
    let hash = user.publish(&order).await.unwrap().hash();
    until("the waiting intent", || {
        (client.status(hash) == Status::Pending).then_some(())
    });
    (node, json!(hash))
}

/// Publishes a message as the second client, and returns the response.
fn publish_greedily(client: &Client, signed: &Value) -> Value {
    let body = client::request("publish_intent", &json!([{ "signed_data": signed }]));
    let headers = format!("{}x-api-key: {}\r\n", http::JSON, KEYS[1]);
    client
        .request("POST", "/rpc", &headers, &body.to_string())
        .1
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_uses_up_only_its_own_quotas() {
    let accounts = ["alice", "bob"].map(Account::named);
    let ([alice, bob], chain) = (&accounts, Chain::start(&accounts));
    let mut market = Market::configured("quotas", "main", "simulated");
    market.replace_in_config("contract", "client_tgas_per_hour = 1000\ncontract");
    let client = market.open(&chain, &chain.address, 0);
    let call = |tgas: u64| json!({ "intent": "auth_call", "contract_id": "app.near", "msg": "", "min_gas": format!("{tgas}000000000000") });
    client.assert_refused(&sign(alice, call(1000)), "a transaction gets at most 1000");
    client.assert_settles(&sign(alice, transfer(bob, USDC, 1)));

    // Each of these needs no funds, and comes from a new account.
    let free = |number: u8| {
        let intents = [vec![], vec![call(1)], vec![diff([(USDC, 1), (NEAR, 1)])]];
        Account::implicit(number).sign(account::nonce(SALT), &intents[usize::from(number % 3)])
    };
    let accepts = |signed: Value, otherwise: &str| {
        let answer = publish_greedily(&client, &signed);
        let is_accepted = answer["result"]["status"] == "OK";
        assert!(
            is_accepted || answer["error"].to_string().contains(otherwise),
            "{answer}"
        );
        is_accepted
    };
    assert_eq!(
        (0..23)
            .filter(|it| accepts(free(*it), "without funds"))
            .count(),
        20
    );
    let cancel = |nonce| accepts(bob.sign(nonce, &[]), "used up its gas");
    assert!(cancel(account::nonce(SALT)), "the chain shows Bob's funds");
    let pending = account::nonce(SALT);
    assert!(accepts(bob.sign(pending, &halves(1000)[..1]), ""));
    for tgas in [512, 256, 128, 64, 32, 16, 8, 0] {
        accepts(sign(bob, call(tgas)), "used up its gas");
    }
    assert!((0..20).any(|_| !cancel(account::nonce(SALT))));
    assert!(cancel(pending));
    client.assert_settles(&sign(alice, transfer(bob, USDC, 1)));

    let (_node, stranger) = user(&market).await;
    let publish = async |signed| {
        stranger
            .publish(&Order::from(account::parse(&signed)))
            .await
    };
    let outcomes = join_all((100..200).map(free).map(publish)).await;
    let refusals: Vec<_> = outcomes.into_iter().filter_map(Result::err).collect();
    assert!(100 - refusals.len() <= 20 * AUCTIONEERS.len());
    for why in refusals {
        let is_quota = matches!(&why, Error::Quota(why) if why.contains("accounts without funds"));
        assert!(is_quota, "{why}");
    }
    let funded = publish(sign(alice, transfer(bob, USDC, 1))).await;
    client.settled(funded.unwrap().hash());

    let mut options = vec![
        "--listen=127.0.0.1:0".to_owned(),
        "--allow-host=relay.example".to_owned(),
    ];
    options.extend(cfg!(not(target_os = "linux")).then(|| "--http-open".to_owned()));
    market.start("open", "gateway", &chain.address, &options);
    let open = market.nodes.address("open");
    for (address, host, status) in [
        (&open, "other.example", " 403 "),
        (&open, "relay.example:80", " 200 "),
        (&client.address, "other.example", " 200 "),
    ] {
        let mut stream = TcpStream::connect(address).unwrap();
        write!(stream, "GET / HTTP/1.1\r\nhost: {host}\r\n\r\n").unwrap();
        let line = BufReader::new(stream).lines().next().unwrap().unwrap();
        assert!(line.contains(status), "{host}: {line}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn newer_forms_and_routed_quotes_settle() {
    let accounts = ["alice", "maker"].map(Account::named);
    let ([alice, maker], chain) = (&accounts, Chain::start(&accounts));
    let mut market = Market::configured("upgrade", "main", "simulated");
    market.protect();
    let client = market.open(&chain, &chain.address, 0);
    client.assert_settles(&sign(alice, transfer(maker, USDC, 1)));

    let Nonce(mut nonce) = account::nonce(SALT);
    nonce[4] = 1;
    let message = json!({ "signer_id": alice.id, "deadline": "+010000-01-01T00:00:00+0000", "intents": [transfer(maker, USDC, 1)] });
    let newer = json!(alice.wallet.sign_message(Nep413 {
        message: message.to_string(),
        nonce: Nonce(nonce),
        recipient: "intents.near".into(),
        callback_url: None,
    }));
    client.assert_settles(&newer);

    // The router has no funds. It gets a quote for another intent, which never takes it.
    let router = Account::implicit(9);
    let [wanted, offered] = halves(1000);
    let (_user, waiting) = publish_waiting(&market, &client, &sign(alice, wanted)).await;
    let leg = sign(maker, offered);
    let hash = |signed| account::parse(signed).hash();
    let intent = client
        .publish(&sign(alice, diff([(USDC, -1000), (NEAR, 990)])))
        .unwrap();
    let routed = sign(
        &router,
        json!({ "intent": "token_diff", "diff": { NEAR: "9" } }),
    );
    let mut socket = client.connect().await;
    for (method, params) in [
        ("subscribe", json!(["quote_status"])),
        (
            "quote_response",
            json!([{ "quote_id": waiting, "signed_data": leg }]),
        ),
        (
            "quote_response",
            json!([{ "quote_id": intent, "signed_data": routed, "other_quote_hashes": [hash(&leg)] }]),
        ),
    ] {
        socket
            .send(Message::text(client::request(method, &params).to_string()))
            .await
            .unwrap();
        let answer = next_json(&mut socket).await;
        assert!(answer["result"].is_string(), "{answer}");
    }
    client.settled(intent);
    assert_eq!(chain.balances(&router), [0, 9]);
    for quote in [&leg, &routed] {
        let event = next_json(&mut socket).await;
        assert_eq!(event["params"]["data"]["quote_hash"], json!(hash(quote)));
    }
}

async fn next_json(
    socket: &mut (impl StreamExt<Item = Result<Message, tokio_websockets::Error>> + Unpin),
) -> Value {
    let text = async {
        loop {
            if let Some(text) = socket.next().await.unwrap().unwrap().as_text() {
                return text.parse().unwrap();
            }
        }
    };
    timeout(seconds(60), text).await.unwrap()
}
