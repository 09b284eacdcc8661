//! Tests the gateway with generic HTTP and WebSocket clients.

use {
    crate::{
        account::{Account, NEAR, USDC, diff},
        client::{Client, KEYS},
        http,
        market::{self, Market},
        nodes::until,
    },
    mosaik::futures::{SinkExt, StreamExt},
    near_intents_core::{Hash, Nonce},
    serde_json::{Value, json},
    testkit::seconds,
    tokio_websockets::{CloseCode, Message},
};

const MARKUP: &str = "<script>document.title='taken'</script>";

fn sign(account: &Account, number: u8, changes: [(&str, i128); 2], memo: &str) -> Value {
    let mut intent = diff(changes);
    intent["memo"] = json!(memo);
    account.sign(Nonce([number; 32]), &[intent])
}

/// Runs a solver that offers 0.4 NEAR per USDC, and returns its first two settlement notifications.
async fn solve(client: Client, solver: Account) -> [Value; 2] {
    let mut socket = client.connect().await;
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
            "signed_data": sign(&solver, number, [(USDC, takes), (NEAR, -gives)], ""),
        }] });
        socket
            .send(Message::text(response.to_string()))
            .await
            .unwrap();
    }
    panic!("the gateway disconnected the solver");
}

struct Trade {
    quote: Value,
    signed: Value,
    intent: Hash,
}

impl Trade {
    /// Sells 5 USDC at the best quoted price.
    fn make(client: &Client, user: &Account, number: u8) -> Self {
        let asked = json!([{
            "defuse_asset_identifier_in": USDC,
            "defuse_asset_identifier_out": NEAR,
            "exact_amount_in": "5000000",
            // Respond as soon as the first quote arrives.
            "min_wait_ms": 0,
        }]);
        // Retry until there is a quote, because the solver may not have subscribed yet.
        let quote = until("a quote", || {
            let mut quotes = client.call("quote", &asked);
            quotes.is_array().then(|| quotes[0].take())
        });
        let amount = |name: &str| quote[name].as_str().unwrap().parse::<i128>().unwrap();
        assert_eq!(amount("amount_in"), 5_000_000);
        let changes = [(USDC, -amount("amount_in")), (NEAR, amount("amount_out"))];
        let signed = sign(user, number, changes, "for fun");
        let published = json!([{ "signed_data": signed, "quote_hashes": [quote["quote_hash"]] }]);
        let answer = client.call("publish_intent", &published);
        assert_eq!(answer["status"], "OK", "{answer}");
        let intent = answer["intent_hash"].as_str().unwrap().parse().unwrap();
        Self {
            quote,
            signed,
            intent,
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wallet_and_a_solver_of_the_relay_trade_through_the_gateway() {
    let accounts = [1, 2].map(Account::implicit);
    let [user, solver] = accounts.clone();
    let mut market = Market::new(&market::network("gateway"));
    market.start_auctioneers("");
    let client = market.start_gateway("", 100);
    market.start_own_chain("first relayer", &accounts);
    let solving = tokio::spawn(solve(client.clone(), solver));

    let first = Trade::make(&client, &user, 100);
    let transaction = client.settled(first.intent);
    let id = until("the page to show the settlement", || {
        let mut settlement = client.get("/state")["settlements"][0].clone();
        (settlement["detail"] == json!(transaction)).then(|| settlement["id"].take())
    });
    let path = format!("/settlements/{}", id.as_str().unwrap());
    let batch = client.get(&path);
    assert_eq!(
        (batch.as_array().unwrap().len(), &batch[0]),
        (2, &first.signed)
    );
    assert_eq!(
        client.get(&format!("{path}/arguments")),
        json!({ "signed": batch })
    );

    too_long_a_message_ends_a_connection_with_a_reason(&client).await;

    // Another relayer takes over from one that dies.
    market.start_own_chain("second relayer", &accounts);
    market.nodes.kill("first relayer");
    let second = Trade::make(&client, &user, 101);
    what_is_wrong_is_refused_and_disturbs_nothing(&client);
    markup_stays_text(&client, &user);
    let transactions = [transaction, client.settled(second.intent)];

    let told = tokio::time::timeout(seconds(60), solving).await;
    for ((told, trade), transaction) in told
        .unwrap()
        .unwrap()
        .iter()
        .zip([first, second])
        .zip(transactions)
    {
        assert_eq!(told["quote_hash"], trade.quote["quote_hash"]);
        assert_eq!(told["intent_hash"], json!(trade.intent));
        assert_eq!(told["tx_hash"], json!(transaction));
    }
}

async fn too_long_a_message_ends_a_connection_with_a_reason(client: &Client) {
    let mut socket = client.connect().await;
    socket
        .send(Message::text("x".repeat(70_000)))
        .await
        .unwrap();
    let end = socket.next().await.unwrap().unwrap();
    let (code, _) = end.as_close().expect("a close frame");
    assert_eq!(code, CloseCode::MESSAGE_TOO_BIG);
}

fn what_is_wrong_is_refused_and_disturbs_nothing(client: &Client) {
    let json = http::JSON;
    let key = format!("x-api-key: {}\r\n", KEYS[0]);
    let code = |answer: &Value| answer["error"]["code"].as_i64();
    let status = |method: &str, path: &str, headers: &str, body: &str| {
        let (status, answer) = client.request(method, path, headers, body);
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
    assert_eq!(status("GET", "/settlements/1/arguments", &key, ""), 404);
    let elsewhere = format!("{both}origin: https://evil.example\r\n");
    assert_eq!(status("POST", "/rpc", &elsewhere, "{}"), 403);
    assert_eq!(status("POST", "/rpc", &both, "{"), 200);

    let batch = json!([{ "jsonrpc": "2.0", "id": 1, "method": "steal" }, 7]).to_string();
    let (_, answers) = client.request("POST", "/rpc", &both, &batch);
    assert_eq!(
        (code(&answers[0]), code(&answers[1])),
        (Some(-32601), Some(-32600))
    );

    // Rate limiting one client does not affect the others.
    let greedy = format!("{json}x-api-key: {}\r\n", KEYS[1]);
    let one = json!({ "jsonrpc": "2.0", "id": 1, "method": "steal" });
    let batch = json!(vec![one; 20]).to_string();
    until("the rate limit", || {
        // The batch uses up most of the token bucket, so a following request is soon refused.
        client.request("POST", "/rpc", &greedy, &batch);
        let (status, answer) = client.request("POST", "/rpc", &greedy, "{}");
        (status == 429).then(|| assert_eq!(code(&answer), Some(-32002)))
    });
    let hash = json!([{ "intent_hash": Hash([0; 32]) }]);
    let status = client.call("get_status", &hash);
    assert_eq!(status["status"], "NOT_FOUND_OR_NOT_VALID");
}

/// Checks that user-supplied markup is served only as data, under a content security policy.
fn markup_stays_text(client: &Client, user: &Account) {
    let signed = sign(user, 102, [(USDC, -1_000_000), (NEAR, 1)], MARKUP);
    let answer = client.call("publish_intent", &json!([{ "signed_data": signed }]));
    assert_eq!(answer["status"], "OK", "{answer}");
    let state = until("the page to show the intent", || {
        let state = client.get("/state");
        let open = state["open"].as_array().unwrap();
        open.iter()
            .any(|open| open["memo"] == MARKUP)
            .then_some(state)
    });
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

    let page = http::send(&client.address, "GET", "/", "", "").unwrap();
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
