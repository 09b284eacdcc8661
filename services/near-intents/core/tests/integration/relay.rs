//! Checks compatibility with clients of the NEAR Intents solver relay: valid requests get responses
//! of the same shape, and invalid ones get an explanatory error.

use {
    crate::common::{START_MS, account, contract, near, nonce, payload, usdc, wallet},
    near_intents_core::{
        Auction, Fee, Hash, Signed, Verified,
        auction::{Command, Config, News, Progress, Settlement, Status, Terms},
        relay::{
            self, Basis, Call, Event, Session, Shapes, Step,
            rpc::{self, Incoming, Problem, Request},
        },
    },
    serde_json::{Value, json},
};

const USER: u8 = 1;
const SOLVER: u8 = 2;

/// An auction served through the relay protocol, with a manual clock.
struct Relay {
    auction: Auction,
    now_ms: u64,
}

impl Relay {
    fn new() -> Self {
        let fee = Fee::from_pips(1).unwrap();
        let mut relay = Self {
            auction: Auction::new(Config {
                fee,
                ..Config::new(contract(), account("fees.near"))
            }),
            now_ms: START_MS,
        };
        for (position, (person, token)) in (1..).zip([(USER, usdc()), (SOLVER, near())]) {
            let (account, amount) = (wallet(person).account().clone(), 1_000_000_000);
            let news = News::Deposit {
                account,
                token,
                amount,
            };
            relay.apply(Command::Observe { position, news });
        }
        relay
    }

    fn apply(&mut self, command: Command) {
        self.auction.apply(self.now_ms, command);
    }

    fn fee(&self) -> Fee {
        self.auction.ledger().fee()
    }

    fn settlement(&self) -> Settlement {
        self.auction.settlements(0, 1).next().unwrap().clone()
    }

    /// Handles a JSON-RPC publish call as a gateway would, and returns the response's `result`.
    fn publish(&mut self, method: &str, params: &Value) -> Value {
        let Call::Publish(publish) = call(method, params).unwrap() else {
            panic!("another call");
        };
        let signed = publish.signed.unwrap();
        let hashes: Vec<_> = signed.iter().map(Signed::hash).collect();
        for signed in signed {
            let terms = Terms {
                quotes: publish.quotes.clone(),
                ..Terms::default()
            };
            let signed = Verified::new(signed).unwrap();
            self.apply(Command::Publish { signed, terms });
        }
        let refused = hashes
            .iter()
            .find_map(|hash| match self.auction.status(hash) {
                Status::Refused(why) => Some(why),
                _ => None,
            });
        relay::published(&hashes, refused.as_ref(), publish.many)
    }

    fn status(&self, intent: &Value) -> Value {
        let Call::Status(hash) = call("get_status", &json!([{ "intent_hash": intent }])).unwrap()
        else {
            panic!("another call");
        };
        relay::status(hash, &self.auction.status(&hash))
    }
}

fn call(method: &str, params: &Value) -> Result<Call, Problem> {
    let text = json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params });
    match rpc::read(text.to_string().as_bytes()) {
        Incoming::One(Request { method, .. }) => method.and_then(Call::try_from),
        Incoming::Batch(_) => panic!("not a batch"),
    }
}

fn say(method: &str, params: &Value) -> Vec<u8> {
    let message = json!({ "jsonrpc": "2.0", "id": "a", "method": method, "params": params });
    message.to_string().into_bytes()
}

/// Returns the `result` or the error code of a response, which must have the id "a".
fn answered(step: Step) -> Result<Value, i64> {
    let Step::Answer(answer) = step else {
        panic!("no answer: {step:?}");
    };
    let mut answer: Value = serde_json::from_str(&answer).unwrap();
    assert_eq!(answer["jsonrpc"], "2.0");
    if let Some(code) = answer["error"]["code"].as_i64() {
        return Err(code);
    }
    assert_eq!(answer["id"], "a");
    Ok(answer["result"].take())
}

/// Asserts that `value` has all fields of the relay's example message `name`, with the same types.
#[track_caller]
fn assert_shape(name: &str, value: &Value) {
    fn fits(value: &Value, example: &Value) -> bool {
        match (value, example) {
            (Value::Object(value), Value::Object(example)) => example
                .iter()
                .all(|(field, example)| value.get(field).is_some_and(|value| fits(value, example))),
            (Value::Array(value), Value::Array(example)) => {
                !value.is_empty() && value.iter().all(|value| fits(value, &example[0]))
            }
            (Value::String(_), Value::String(_)) | (Value::Number(_), Value::Number(_)) => true,
            _ => value == example,
        }
    }
    let examples: Value =
        serde_json::from_str(include_str!("../fixtures/relay-shapes.json")).unwrap();
    let example = examples.get(name).expect("an example");
    assert!(fits(value, example), "{value:#}\nis not like\n{example:#}");
}

fn trade(person: u8, number: u64, changes: &[(&str, i128)]) -> Value {
    let wallet = wallet(person);
    let changes: Vec<_> = changes
        .iter()
        .map(|(token, delta)| (token.parse().unwrap(), *delta))
        .collect();
    let changes: Vec<_> = changes
        .iter()
        .map(|(token, delta)| (token, *delta))
        .collect();
    let payload = payload(&wallet, nonce(number), vec![crate::common::diff(&changes)]);
    serde_json::from_str(&wallet.sign(&payload).to_json()).unwrap()
}

#[test]
fn a_wallet_and_a_solver_of_the_relay_trade_with_each_other() {
    let mut relay = Relay::new();
    let mut solver = Session::new(Shapes::Both);
    for topic in ["quote", "quote_status"] {
        let subscription = answered(solver.take(&say("subscribe", &json!([topic]))));
        assert_shape("subscribe", &subscription.unwrap());
    }

    let asked = json!([{
        "defuse_asset_identifier_in": usdc(),
        "defuse_asset_identifier_out": near(),
        "exact_amount_in": "1000000",
        "min_deadline_ms": 20_000,
    }]);
    let Call::Quote(ask) = call("quote", &asked).unwrap() else {
        panic!("another call");
    };
    let request = ask
        .request(Hash::default(), [1; 16], Basis::User, relay.fee())
        .unwrap();
    relay.apply(Command::Ask(request.clone()));

    let events = solver.tell(&Event::request(&request, relay.fee()).unwrap());
    let events: Vec<Value> = events
        .iter()
        .map(|event| serde_json::from_str(event).unwrap())
        .collect();
    let [event, documented] = &events[..] else {
        panic!("{events:?}");
    };
    assert_shape("quote event, as in the sample solver", event);
    assert_shape("quote event, as documented", documented);

    let wanted = &event["params"]["data"];
    let takes = wanted["exact_amount_in"].as_str().unwrap().parse().unwrap();
    let signed = trade(
        SOLVER,
        1,
        &[(usdc().as_str(), takes), (near().as_str(), -400_000)],
    );
    let response = json!([{
        "quote_id": wanted["quote_id"],
        "quote_output": { "amount_out": "400000" },
        "signed_data": signed,
    }]);
    let Step::Quote {
        reply,
        request: subject,
        signed,
    } = solver.take(&say("quote_response", &response))
    else {
        panic!("not a quote");
    };
    let signed = Verified::new(*signed).unwrap();
    relay.auction.check_quote(&subject, &signed).unwrap();
    relay.apply(Command::Quote { subject, signed });
    let answer = reply.decided(Ok(())).unwrap();
    assert_shape("quote_response", &answered(Step::Answer(answer)).unwrap());

    relay.now_ms += 3000;
    relay.apply(Command::Tick);
    let offers = relay.auction.offers(&request.id());
    let quotes = ask.answer(&offers, Basis::User, relay.fee());
    assert_shape("quote", &quotes);

    let amount = |name: &str| quotes[0][name].as_str().unwrap().parse::<i128>().unwrap();
    let changes = [
        (usdc(), -amount("amount_in")),
        (near(), amount("amount_out")),
    ];
    let changes = changes
        .each_ref()
        .map(|(token, delta)| (token.as_str(), *delta));
    let signed = trade(USER, 2, &changes);
    let published = json!([{ "quote_hashes": [quotes[0]["quote_hash"]], "signed_data": signed }]);
    let answer = relay.publish("publish_intent", &published);
    assert_eq!(answer["status"], "OK");
    assert_shape("publish_intent", &answer);
    // Publishing is idempotent, so a client can retry after a lost response.
    assert_eq!(relay.publish("publish_intent", &published), answer);
    let intent = &answer["intent_hash"];

    assert_shape("get_status PENDING", &relay.status(intent));
    let settlement = relay.settlement().id;
    for (progress, status) in [
        (Progress::Broadcast("tx".into()), "TX_BROADCASTED"),
        (Progress::Settled("tx".into()), "SETTLED"),
    ] {
        relay.apply(Command::Report {
            settlement,
            progress,
        });
        assert_eq!(relay.status(intent)["status"], status);
        assert_shape(&format!("get_status {status}"), &relay.status(intent));
    }
    let [user, quote] = &relay.settlement().members[..] else {
        panic!("a user and a solver");
    };
    let event = &solver.tell(&Event::settled(quote.hash(), user.hash(), "tx"))[0];
    assert_shape("quote_status event", &serde_json::from_str(event).unwrap());
}

/// If the client accounts for the fee itself, its amount is passed to solvers unchanged.
#[test]
fn a_wallet_may_count_the_fee_itself() {
    let fee = Fee::from_pips(10_000).unwrap();
    for (side, solver) in [("exact_amount_in", "1000"), ("exact_amount_out", "1000")] {
        let asked = json!([{
            "defuse_asset_identifier_in": usdc(),
            "defuse_asset_identifier_out": near(),
            side: "1000",
        }]);
        let Call::Quote(ask) = call("quote", &asked).unwrap() else {
            panic!("another call");
        };
        let request = ask
            .request(Hash::default(), [1; 16], Basis::Solver, fee)
            .unwrap();
        let event = Event::request(&request, fee).unwrap();
        let mut session = Session::new(Shapes::Subscribe);
        session.take(&say("subscribe", &json!(["quote"])));
        let event: Value = serde_json::from_str(&session.tell(&event)[0]).unwrap();
        assert_eq!(event["params"][side], solver);
    }
}

#[test]
fn invalid_intents_are_refused_with_the_expected_reason() {
    let mut relay = Relay::new();
    let status = relay.status(&json!(Hash([7; 32])));
    assert_shape("get_status NOT_FOUND_OR_NOT_VALID", &status);

    // The user has no NEAR balance.
    let signed = trade(USER, 1, &[(near().as_str(), -5), (usdc().as_str(), 5)]);
    let answer = relay.publish("publish_intent", &json!({ "signed_data": signed }));
    assert_shape("publish_intent refused", &answer);
    assert_eq!(answer["reason"], "insufficient balance or overflow");
    let status = relay.status(&answer["intent_hash"]);
    assert_eq!(status["status_details"], "FAILED");

    let several = json!([{ "signed_datas": [trade(USER, 2, &[(usdc().as_str(), -5), (near().as_str(), 5)])] }]);
    assert_shape(
        "publish_intents",
        &relay.publish("publish_intents", &several),
    );

    let unreadable = json!([{ "signed_data": { "standard": "nep413", "payload": 5 } }]);
    let Call::Publish(publish) = call("publish_intent", &unreadable).unwrap() else {
        panic!("another call");
    };
    let why = publish.signed.unwrap_err();
    let answer = relay::published(&[], Some(&why), publish.many);
    assert!(
        answer["reason"]
            .as_str()
            .unwrap()
            .starts_with("malformed intent")
    );
}

#[test]
fn malformed_requests_get_standard_json_rpc_errors() {
    let code = |text: &str| match rpc::read(text.as_bytes()) {
        Incoming::One(Request { id, method }) => {
            (id, method.and_then(Call::try_from).unwrap_err().code)
        }
        Incoming::Batch(_) => panic!("not a batch"),
    };
    let (null, one) = (Some(Value::Null), Some(json!(1)));
    let deep = "[".repeat(100_000);
    for (text, id, expected) in [
        ("", &null, Problem::PARSE),
        ("{\"jsonrpc\":", &null, Problem::PARSE),
        ("\u{0}", &null, Problem::PARSE),
        (&deep, &null, Problem::PARSE),
        ("[]", &null, Problem::INVALID_REQUEST),
        ("7", &null, Problem::INVALID_REQUEST),
        (
            r#"{"id":1,"method":"quote"}"#,
            &one,
            Problem::INVALID_REQUEST,
        ),
        (
            r#"{"jsonrpc":"2.0","id":[],"method":"quote"}"#,
            &null,
            Problem::INVALID_REQUEST,
        ),
        (
            r#"{"jsonrpc":"2.0","id":1,"method":5}"#,
            &one,
            Problem::INVALID_REQUEST,
        ),
        (
            r#"{"jsonrpc":"2.0","id":1,"method":"quote","params":5}"#,
            &one,
            Problem::INVALID_REQUEST,
        ),
        (
            r#"{"jsonrpc":"2.0","id":1,"method":"steal"}"#,
            &one,
            Problem::METHOD_NOT_FOUND,
        ),
        (
            r#"{"jsonrpc":"2.0","id":1,"method":"quote"}"#,
            &one,
            Problem::INVALID_PARAMS,
        ),
        (
            r#"{"jsonrpc":"2.0","id":1,"method":"quote","params":[{},{}]}"#,
            &one,
            Problem::INVALID_PARAMS,
        ),
        (
            r#"{"jsonrpc":"2.0","id":1,"method":"get_status","params":[{"intent_hash":"0"}]}"#,
            &one,
            Problem::INVALID_PARAMS,
        ),
    ] {
        assert_eq!(
            code(text),
            (id.clone(), expected),
            "{}",
            &text[..text.len().min(80)]
        );
    }
    let quote = |fields: Value| {
        let mut params =
            json!({ "defuse_asset_identifier_in": usdc(), "defuse_asset_identifier_out": near() });
        params
            .as_object_mut()
            .unwrap()
            .extend(fields.as_object().unwrap().clone());
        call("quote", &json!([params]))
    };
    assert!(quote(json!({ "exact_amount_in": "1" })).is_ok());
    for wrong in [
        json!({}),
        json!({ "exact_amount_in": "1", "exact_amount_out": "1" }),
        json!({ "exact_amount_in": "0" }),
        json!({ "exact_amount_in": "-1" }),
        json!({ "exact_amount_in": "340282366920938463463374607431768211456" }),
        json!({ "exact_amount_in": "1", "defuse_asset_identifier_out": usdc() }),
        json!({ "exact_amount_in": "1", "defuse_asset_identifier_out": "dollars" }),
    ] {
        assert_eq!(
            quote(wrong.clone()).unwrap_err().code,
            Problem::INVALID_PARAMS,
            "{wrong}"
        );
    }
    let batch = format!("[{}]", vec!["7"; rpc::MAX_BATCH].join(","));
    assert!(
        matches!(rpc::read(batch.as_bytes()), Incoming::Batch(all) if all.len() == rpc::MAX_BATCH)
    );
    let batch = format!("[{}]", vec!["7"; rpc::MAX_BATCH + 1].join(","));
    assert_eq!(code(&batch).1, Problem::INVALID_REQUEST);
}

#[test]
fn a_solver_receives_subscribed_events_and_request_errors() {
    let mut session = Session::new(Shapes::Event);
    let event = Event::settled(Hash([1; 32]), Hash([2; 32]), "tx");
    assert!(session.tell(&event).is_empty());
    let subscribe = say("subscribe", &json!(["quote_status"]));
    let id = answered(session.take(&subscribe)).unwrap();
    assert_eq!(session.tell(&event).len(), 1);
    let unsubscribe = say("unsubscribe", &json!([id]));
    assert_eq!(answered(session.take(&unsubscribe)), Ok(json!("OK")));
    assert!(session.tell(&event).is_empty());
    let invalid = i64::from(Problem::INVALID_PARAMS);
    assert_eq!(answered(session.take(&unsubscribe)), Err(invalid));
    let other = say("subscribe", &json!(["everything"]));
    assert_eq!(answered(session.take(&other)), Err(invalid));

    let mut subscribed = 0;
    while answered(session.take(&subscribe)).is_ok() {
        subscribed += 1;
        assert!(subscribed < 100, "a solver can subscribe without end");
    }
    let garbage = answered(session.take(b"\xff\xfe"));
    assert_eq!(garbage, Err(i64::from(Problem::PARSE)));
    let unsigned = json!([{ "quote_id": Hash([1; 32]), "signed_data": {} }]);
    let refused = answered(session.take(&say("quote_response", &unsigned)));
    assert_eq!(refused, Err(i64::from(Problem::REFUSED)));
    // A request without an id is a JSON-RPC notification and gets no response.
    let silent = json!({ "jsonrpc": "2.0", "method": "subscribe", "params": ["quote"] });
    assert_eq!(session.take(silent.to_string().as_bytes()), Step::Done);
}

#[test]
fn a_filter_selects_requests_by_both_tokens() {
    let mut trade = near_intents_core::Deltas::default();
    trade.add(&usdc(), -5).and(trade.add(&near(), 5)).unwrap();
    let event = Event::intent(Hash::default(), &trade, Fee::ZERO).unwrap();
    let invalid = Err(i64::from(Problem::INVALID_PARAMS));
    for (filter, expected) in [
        (json!(null), Ok(1)),
        (json!({ "tokens_in": [], "other": 1 }), Ok(1)),
        (
            json!({ "tokens_in": ["unknown:kind", near(), usdc()], "tokens_out": [near()] }),
            Ok(1),
        ),
        (
            json!({ "tokens_in": [usdc()], "tokens_out": [usdc()] }),
            Ok(0),
        ),
        (json!({ "tokens_in": [near()] }), Ok(0)),
        (json!({ "tokens_in": usdc() }), invalid),
        (json!({ "tokens_out": [1] }), invalid),
        (json!({ "tokens_out": vec![""; 2001] }), invalid),
        (json!([usdc()]), invalid),
    ] {
        let mut session = Session::new(Shapes::Event);
        let answer = answered(session.take(&say("subscribe", &json!(["quote", filter, false]))));
        assert_eq!(
            answer.map(|_| session.tell(&event).len()),
            expected,
            "{filter}"
        );
    }
}

#[test]
fn guaranteed_delivery_is_refused_by_name() {
    for (method, params) in [
        ("subscribe", json!(["quote_status", null, true])),
        ("acknowledge", json!(["id", 1])),
    ] {
        let step = Session::default().take(&say(method, &params));
        assert!(format!("{step:?}").contains("guaranteed delivery is not supported"));
        answered(step).unwrap_err();
    }
}
