//! Tests the gateway with generic HTTP and WebSocket clients.

mod service;

use {
    hyper::header::HeaderName,
    mosaik::futures::{SinkExt, StreamExt},
    near_intents_core::{Hash, Nep413, Nonce, Wallet},
    serde_json::{Value, json},
    service::{KEYS, Service, until},
    std::{
        collections::HashMap,
        time::{Duration, SystemTime},
    },
    testkit::seconds,
    tokio::net::TcpStream,
    tokio_websockets::{ClientBuilder, CloseCode, MaybeTlsStream, Message, WebSocketStream},
};

const USDC: &str = "nep141:17208628f84f5d6ad33f0da3bbbeb27ffcb398eac501a31bd6ad2011e36133a1";
const NEAR: &str = "nep141:wrap.near";
const MARKUP: &str = "<script>document.title='taken'</script>";

/// Signs a trade and returns it in the JSON form that clients send.
fn sign(wallet: &Wallet, number: u8, changes: [(&str, i128); 2], memo: &str) -> Value {
    let diff: HashMap<_, _> = changes
        .into_iter()
        .map(|(token, delta)| (token, delta.to_string()))
        .collect();
    let deadline = SystemTime::UNIX_EPOCH.elapsed().unwrap() + Duration::from_mins(2);
    let message = json!({
        "signer_id": wallet.account(),
        "deadline": { "timestamp": deadline.as_secs() },
        "intents": [{ "intent": "token_diff", "diff": diff, "memo": memo }],
    });
    let signed = wallet.sign_message(Nep413 {
        message: message.to_string(),
        nonce: Nonce([number; 32]),
        recipient: "intents.near".to_owned(),
        callback_url: None,
    });
    serde_json::from_str(&signed.to_json()).unwrap()
}

/// Runs a solver that offers 0.4 NEAR per USDC, and returns its first two settlement notifications.
async fn solve(address: String, wallet: Wallet) -> [Value; 2] {
    let mut socket = connect(&address).await;
    for (id, topic) in ["quote", "quote_status"].into_iter().enumerate() {
        let subscribe =
            json!({ "jsonrpc": "2.0", "id": id, "method": "subscribe", "params": [topic] });
        socket
            .send(Message::text(subscribe.to_string()))
            .await
            .unwrap();
    }
    let (mut number, mut settled) = (0, Vec::new());
    while let Some(message) = socket.next().await {
        let message = message.unwrap();
        let Some(text) = message.as_text() else {
            continue;
        };
        let message: Value = serde_json::from_str(text).unwrap();
        assert_eq!(message["error"], Value::Null, "{message}");
        let data = &message["params"]["data"];
        if data["tx_hash"].is_string() {
            settled.push(data.clone());
            match settled.try_into() {
                Ok(both) => return both,
                Err(one) => settled = one,
            }
            continue;
        }
        let Some(takes) = data["exact_amount_in"].as_str() else {
            continue;
        };
        number += 1;
        let takes: i128 = takes.parse().unwrap();
        let gives = takes * 400_000_000_000_000_000;
        let response = json!({ "jsonrpc": "2.0", "id": "q", "method": "quote_response", "params": [{
            "quote_id": data["quote_id"],
            "quote_output": { "amount_out": gives.to_string() },
            "signed_data": sign(&wallet, number, [(USDC, takes), (NEAR, -gives)], ""),
        }] });
        socket
            .send(Message::text(response.to_string()))
            .await
            .unwrap();
    }
    panic!("the gateway disconnected the solver");
}

async fn connect(address: &str) -> WebSocketStream<MaybeTlsStream<TcpStream>> {
    let uri = format!("ws://{address}/ws?events=event").parse().unwrap();
    let client = ClientBuilder::from_uri(uri);
    let key = HeaderName::from_static("x-api-key");
    let client = client.add_header(key, KEYS[0].parse().unwrap()).unwrap();
    client.connect().await.unwrap().0
}

struct Trade {
    quote: Value,
    signed: Value,
    intent: Value,
}

impl Trade {
    /// Sells 5 USDC at the best quoted price.
    fn make(service: &Service, user: &Wallet, number: u8) -> Self {
        let asked = json!([{
            "defuse_asset_identifier_in": USDC,
            "defuse_asset_identifier_out": NEAR,
            "exact_amount_in": "5000000",
            // Respond as soon as the first quote arrives.
            "min_wait_ms": 0,
        }]);
        // Retry until there is a quote, because the solver may not have subscribed yet.
        let quote = until(|| {
            let mut quotes = service.call("quote", &asked);
            quotes.is_array().then(|| quotes[0].take())
        });
        let amount = |name: &str| quote[name].as_str().unwrap().parse::<i128>().unwrap();
        assert_eq!(amount("amount_in"), 5_000_000);
        let changes = [(USDC, -amount("amount_in")), (NEAR, amount("amount_out"))];
        let signed = sign(user, number, changes, "for fun");
        let published = json!([{ "signed_data": signed, "quote_hashes": [quote["quote_hash"]] }]);
        let mut answer = service.call("publish_intent", &published);
        assert_eq!(answer["status"], "OK", "{answer}");
        let intent = answer["intent_hash"].take();
        Self {
            quote,
            signed,
            intent,
        }
    }

    /// Waits for settlement, and returns the transaction hash.
    fn settled(&self, service: &Service) -> Value {
        until(|| {
            let mut status = service.call("get_status", &json!([{ "intent_hash": self.intent }]));
            (status["status"] == "SETTLED").then(|| status["data"]["hash"].take())
        })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wallet_and_a_solver_of_the_relay_trade_through_the_gateway() {
    let (user, solver) = (Wallet::from_secret(&[1; 32]), Wallet::from_secret(&[2; 32]));
    let mut service = Service::start();
    let accounts = [user.account(), solver.account()];
    let relayer = service.start_relayer(accounts);
    let solving = tokio::spawn(solve(service.address.clone(), solver.clone()));

    let first = Trade::make(&service, &user, 100);
    let transaction = first.settled(&service);
    // The mock verifier uses the settlement id as the transaction hash.
    let path = format!("/settlements/{}", transaction.as_str().unwrap());
    let (status, batch) = service.get(&path);
    assert_eq!((status, &batch[0]), (200, &first.signed));
    assert_eq!(batch.as_array().unwrap().len(), 2);

    too_long_a_message_ends_a_connection_with_a_reason(&service.address).await;

    // Another relayer takes over from one that dies.
    service.start_relayer(accounts);
    service.kill(relayer);
    let second = Trade::make(&service, &user, 101);
    what_is_wrong_is_refused_and_disturbs_nothing(&service);
    markup_stays_text(&service, &user);
    let transactions = [transaction, second.settled(&service)];

    let told = tokio::time::timeout(seconds(60), solving).await;
    for ((told, trade), transaction) in told
        .unwrap()
        .unwrap()
        .iter()
        .zip([first, second])
        .zip(transactions)
    {
        assert_eq!(told["quote_hash"], trade.quote["quote_hash"]);
        assert_eq!(told["intent_hash"], trade.intent);
        assert_eq!(told["tx_hash"], transaction);
    }
}

async fn too_long_a_message_ends_a_connection_with_a_reason(address: &str) {
    let mut socket = connect(address).await;
    socket
        .send(Message::text("x".repeat(70_000)))
        .await
        .unwrap();
    let end = socket.next().await.unwrap().unwrap();
    let (code, _) = end.as_close().expect("a close frame");
    assert_eq!(code, CloseCode::MESSAGE_TOO_BIG);
}

fn what_is_wrong_is_refused_and_disturbs_nothing(service: &Service) {
    let json = "content-type: application/json\r\n";
    let key = format!("x-api-key: {}\r\n", KEYS[0]);
    let code = |answer: &Value| answer["error"]["code"].as_i64();
    let status = |method: &str, path: &str, headers: &str, body: &str| {
        let (status, answer) = service.request(method, path, headers, body);
        assert!(code(&answer).is_some(), "{method} {path}: {answer}");
        status
    };
    let both = format!("{key}{json}");
    let large = "x".repeat(600 * 1024);
    assert_eq!(status("POST", "/rpc", &key, "{}"), 415);
    assert_eq!(status("POST", "/rpc", json, "{}"), 401);
    assert_eq!(
        status("POST", "/rpc", &format!("{json}x-api-key: no\r\n"), "{}"),
        401
    );
    assert_eq!(status("POST", "/rpc", &both, &large), 413);
    assert_eq!(status("POST", "/rpc?amounts=all", &both, "{}"), 400);
    assert_eq!(status("GET", "/rpc", &key, ""), 405);
    assert_eq!(status("GET", "/ws", &key, ""), 426);
    assert_eq!(status("GET", "/secrets", &key, ""), 404);
    assert_eq!(status("GET", "/settlements/1", &key, ""), 404);
    let elsewhere = format!("{both}origin: https://evil.example\r\n");
    assert_eq!(status("POST", "/rpc", &elsewhere, "{}"), 403);
    assert_eq!(status("POST", "/rpc", &both, "{"), 200);

    let batch = json!([{ "jsonrpc": "2.0", "id": 1, "method": "steal" }, 7]).to_string();
    let (_, answers) = service.request("POST", "/rpc", &both, &batch);
    assert_eq!(
        (code(&answers[0]), code(&answers[1])),
        (Some(-32601), Some(-32600))
    );

    // Rate limiting one client does not affect the others.
    let greedy = format!("{json}x-api-key: {}\r\n", KEYS[1]);
    let one = json!({ "jsonrpc": "2.0", "id": 1, "method": "steal" });
    let batch = json!(vec![one; 20]).to_string();
    until(|| {
        // The batch uses up most of the token bucket, so a following request is soon refused.
        service.request("POST", "/rpc", &greedy, &batch);
        let (status, answer) = service.request("POST", "/rpc", &greedy, "{}");
        (status == 429).then(|| assert_eq!(code(&answer), Some(-32002)))
    });
    let hash = json!([{ "intent_hash": Hash([0; 32]) }]);
    let status = service.call("get_status", &hash);
    assert_eq!(status["status"], "NOT_FOUND_OR_NOT_VALID");
}

/// Checks that user-supplied markup is served only as data, under a content security policy.
fn markup_stays_text(service: &Service, user: &Wallet) {
    let signed = sign(user, 102, [(USDC, -1_000_000), (NEAR, 1)], MARKUP);
    let answer = service.call("publish_intent", &json!([{ "signed_data": signed }]));
    assert_eq!(answer["status"], "OK", "{answer}");
    let (_, state) = service.get("/state");
    let open = state["open"].as_array().unwrap();
    assert!(open.iter().any(|open| open["memo"] == MARKUP), "{open:?}");
    let roles: Vec<_> = state["nodes"]
        .as_array()
        .unwrap()
        .iter()
        .map(|node| &node["role"])
        .collect();
    assert_eq!(
        roles.iter().filter(|role| ***role == "auctioneer").count(),
        3,
        "{roles:?}"
    );

    let page = service.raw("GET", "/", "", "");
    let head = page.split("\r\n\r\n").next().unwrap();
    assert!(
        head.contains("default-src 'none'; script-src 'self'"),
        "{head}"
    );
    assert!(
        !page.contains("://"),
        "the page loads something from elsewhere"
    );
}
