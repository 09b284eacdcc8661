//! Tests the chain through its methods. Blocks are produced on demand, with a simulated clock.

use {
    super::{Chain, Conditions, Genesis, errors::Error, gas::TGAS, rpc::Rpc},
    crate::market::{self, ASSETS},
    data_encoding::BASE64,
    mosaik::futures::FutureExt,
    near_intents_core::{
        FunctionCall, Intent, Ledger, Nep413, Salt, Signed, SignedTransaction, Transaction,
        Verified, Wallet, gas,
    },
    serde_json::{Value, json},
    std::{cell::Cell, collections::BTreeSet, pin::pin},
    tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpStream,
    },
};

const BLOCK_MS: u64 = 200;

/// The only user, who also signs the transactions.
fn wallet() -> Wallet {
    Wallet::from_secret(&[1; 32])
}

fn genesis() -> Genesis {
    let (rules, wallet) = (market::rules(), wallet());
    let mut ledger = Ledger::new(rules.contract, rules.collector, rules.fee, Salt::default());
    ledger.set_balance(wallet.account(), &ASSETS[1].token(), 1000);
    Genesis {
        ledger,
        access_keys: vec![(wallet.account().clone(), wallet.public_key())],
        block_ms: BLOCK_MS,
    }
}

fn message(intents: Value) -> Signed {
    let intents: Vec<Intent> = serde_json::from_value(intents).unwrap();
    wallet().sign(&market::Market::built_in().payload(wallet().account(), None, intents, 60_000))
}

/// Unlike [`message`], this keeps the fields that [`Intent`] drops.
fn verbatim(intents: &[Value]) -> Signed {
    let payload = market::Market::built_in().payload(wallet().account(), None, Vec::new(), 60_000);
    let (signer, deadline) = (payload.signer_id, payload.deadline);
    let text = json!({ "signer_id": signer, "deadline": deadline, "intents": intents });
    wallet().sign_message(Nep413 {
        message: text.to_string(),
        nonce: payload.nonce,
        recipient: payload.verifying_contract.to_string(),
        callback_url: None,
    })
}

fn transfer(amount: u32) -> Signed {
    let tokens = json!({ "nep141:wrap.near": amount.to_string() });
    message(json!([{ "intent": "transfer", "receiver_id": "bob.near", "tokens": tokens }]))
}

fn sending(transaction: &SignedTransaction, level: &str) -> Value {
    json!({ "signed_tx_base64": BASE64.encode(&transaction.0), "wait_until": level })
}

fn lookup(transaction: &SignedTransaction) -> Value {
    json!({ "tx_hash": transaction.hash(), "sender_account_id": wallet().account(), "wait_until": "NONE" })
}

fn cause(answer: Result<Value, Error>) -> Value {
    answer.unwrap_err().object.unwrap()["cause"]["name"].take()
}

#[track_caller]
fn assert_mentions(value: &Value, text: &str) {
    assert!(value.to_string().contains(text), "{value}");
}

struct Bench {
    rpc: Rpc,
    now_ms: Cell<u64>,
}

impl Bench {
    fn new(genesis: Genesis) -> Self {
        let rpc = Rpc::new(genesis, Conditions::default());
        Self {
            rpc,
            now_ms: market::now_ms().into(),
        }
    }

    fn produce(&self, blocks: u64) {
        for _ in 0..blocks {
            self.now_ms.set(self.now_ms.get() + BLOCK_MS);
            self.rpc.produce(self.now_ms.get());
        }
    }

    /// Makes a call, and produces blocks while it waits. A call that hangs times out.
    fn call(&self, method: &str, params: &Value) -> Result<Value, Error> {
        let call = self.rpc.call(method, params, self.now_ms.get());
        let mut call = pin!(tokio::task::unconstrained(call));
        for _ in 0..20 {
            if let Some(answer) = call.as_mut().now_or_never() {
                return answer;
            }
            self.produce(1);
        }
        Err(Error::timeout())
    }

    #[track_caller]
    fn ok(&self, method: &str, params: &Value) -> Value {
        self.call(method, params).unwrap()
    }

    fn height(&self, block: &Value) -> u64 {
        self.ok("block", block)["header"]["height"]
            .as_u64()
            .unwrap()
    }

    /// Calls a view, and returns its result or the response with its failure.
    fn view_at(&self, mut params: Value, method: &str, arguments: &Value) -> Result<Value, Value> {
        params["request_type"] = "call_function".into();
        params["account_id"] = "intents.near".into();
        params["method_name"] = method.into();
        params["args_base64"] = BASE64.encode(arguments.to_string().as_bytes()).into();
        let answer = self
            .call("query", &params)
            .map_err(|why| why.object.unwrap())?;
        let bytes: Vec<u8> = serde_json::from_value(answer["result"].clone()).or(Err(answer))?;
        Ok(serde_json::from_slice(&bytes).unwrap())
    }

    fn view(&self, method: &str, arguments: &Value) -> Result<Value, Value> {
        self.view_at(json!({ "finality": "final" }), method, arguments)
    }

    fn transaction(&self, signed: &[Signed]) -> Transaction {
        let key = json!({
            "request_type": "view_access_key",
            "finality": "final",
            "account_id": wallet().account(),
            "public_key": wallet().public_key(),
        });
        let key = self.ok("query", &key);
        Transaction {
            signer: wallet().account().clone(),
            nonce: key["nonce"].as_u64().unwrap() + 1,
            receiver: market::rules().contract,
            block: key["block_hash"].as_str().unwrap().parse().unwrap(),
            call: FunctionCall {
                method: "execute_intents".into(),
                arguments: json!({ "signed": signed }).to_string().into(),
                gas: 300 * TGAS,
                deposit: 0,
            },
        }
    }

    /// Returns the final status of a transaction, or the reason why it is invalid.
    fn send(&self, transaction: &SignedTransaction) -> Value {
        match self.call("send_tx", &sending(transaction, "FINAL")) {
            Ok(mut answer) => answer["status"].take(),
            Err(why) => why.object.unwrap()["data"]["TxExecutionError"]["InvalidTxError"].take(),
        }
    }

    fn execute(&self, signed: &[Signed]) -> Value {
        self.send(&self.transaction(signed).sign(&wallet()))
    }

    fn executions(&self) -> usize {
        self.ok("sim_executed", &json!({}))
            .as_array()
            .unwrap()
            .len()
    }
}

#[tokio::test]
async fn a_transaction_executes_once_and_becomes_final_step_by_step() {
    let chain = Bench::new(genesis());
    let signed = transfer(7);
    let nonce = Verified::new(signed.clone()).unwrap().payload().nonce;
    let used = json!({ "account_id": wallet().account(), "nonce": nonce });
    let transaction = chain
        .transaction(std::slice::from_ref(&signed))
        .sign(&wallet());
    assert_eq!(
        cause(chain.call("tx", &lookup(&transaction))),
        "UNKNOWN_TRANSACTION"
    );
    let mut answer = Value::Null;
    for (level, reached, has_status, is_final) in [
        ("NONE", "NONE", false, false),
        ("INCLUDED", "INCLUDED", false, false),
        ("EXECUTED_OPTIMISTIC", "EXECUTED_OPTIMISTIC", true, false),
        ("INCLUDED_FINAL", "EXECUTED", true, false),
        ("FINAL", "FINAL", true, true),
    ] {
        answer = chain.ok("send_tx", &sending(&transaction, level));
        assert_eq!(answer["final_execution_status"], reached);
        assert_eq!(answer["status"]["SuccessValue"] == "", has_status);
        assert_eq!(chain.view("is_nonce_used", &used).unwrap(), is_final);
        assert_eq!(chain.executions(), usize::from(is_final));
    }
    assert_eq!(chain.ok("tx", &lookup(&transaction)), answer);
    let receipt = &answer["receipts_outcome"][0];
    assert_mentions(&receipt["outcome"]["logs"], "intents_executed");
    let height = chain.height(&json!({ "block_id": receipt["block_hash"] }));
    assert_eq!(
        chain.ok("sim_executed", &json!({}))[0]["block_height"],
        height
    );
    let balance = |block: &Value| {
        let bob = json!({ "account_id": "bob.near", "token_ids": ["nep141:wrap.near", "?"] });
        chain.view_at(json!({ "block_id": block }), "mt_batch_balance_of", &bob)
    };
    let included = &answer["transaction_outcome"]["block_hash"];
    assert_eq!(balance(included), Ok(json!(["0", "0"])));
    assert_eq!(balance(&height.into()), Ok(json!(["7", "0"])));
    assert_mentions(&balance(&(height + 1).into()).unwrap_err(), "UNKNOWN_BLOCK");
    assert_mentions(&chain.execute(&[signed]), "nonce was already used");
    chain.produce(30_000 / BLOCK_MS - 6);
    assert_eq!(balance(&height.into()), Ok(json!(["7", "0"])));
    chain.produce(1);
    assert_mentions(
        &balance(&height.into()).unwrap_err(),
        "GARBAGE_COLLECTED_BLOCK",
    );
}

#[tokio::test]
async fn invalid_transactions_are_refused_with_their_cause() {
    let chain = Bench::new(genesis());
    let send = |change: fn(&mut Transaction)| {
        let mut transaction = chain.transaction(&[]);
        change(&mut transaction);
        chain.send(&transaction.sign(&wallet()))
    };
    assert_mentions(&send(|it| it.nonce -= 1), "ak_nonce");
    assert_mentions(&send(|it| it.nonce = u64::MAX), "NonceTooLarge");
    assert_mentions(&send(|it| it.block.0[0] ^= 1), "Expired");
    assert_mentions(
        &send(|it| it.signer = it.receiver.clone()),
        "InvalidAccessKeyError",
    );
    assert_mentions(
        &send(|it| it.call.gas = 1000 * TGAS + 1),
        "TotalPrepaidGasExceeded",
    );
    assert_mentions(&send(|it| it.call.gas = TGAS), "Exceeded the prepaid gas");
    assert_mentions(
        &send(|it| it.call.arguments = b"[]".into()),
        "Failed to deserialize",
    );
    let mut forged = chain.transaction(&[]).sign(&wallet());
    *forged.0.last_mut().unwrap() ^= 1;
    assert_eq!(chain.send(&forged), "InvalidSignature");
    chain.ok("sim_conditions", &json!({ "no_gas_money": true }));
    assert_mentions(&send(|_| ()), "NotEnoughBalance");
}

#[tokio::test]
async fn a_block_orders_transactions_by_nonce_and_takes_each_nonce_once() {
    let chain = Bench::new(genesis());
    let mut transactions = [1, 0, 0].map(|later| {
        let mut transaction = chain.transaction(&[transfer(1)]);
        transaction.nonce += later;
        transaction.sign(&wallet())
    });
    for transaction in &transactions {
        chain.ok("send_tx", &sending(transaction, "NONE"));
    }
    transactions[1..].sort_by_key(SignedTransaction::hash);
    assert_mentions(&chain.send(&transactions[2]), "InvalidNonce");
    assert_mentions(&chain.send(&transactions[0]), "SuccessValue");
    assert_eq!(chain.executions(), 2);
}

#[tokio::test]
async fn a_failed_execution_changes_nothing() {
    let chain = Bench::new(genesis());
    let mut batch: Vec<_> = (0..15).map(|_| transfer(1)).collect();
    let fails = |batch: &[Signed], why| assert_mentions(&chain.execute(batch), why);
    fails(&batch, "exceeds the limit 16384");
    batch[14] = transfer(1000);
    fails(&batch, "Smart contract panicked: insufficient balance");
    let diff = json!({ "nep141:a.near": "9" });
    let unbalanced = [message(json!([{ "intent": "token_diff", "diff": diff }]))];
    let report = chain
        .view("simulate_intents", &json!({ "signed": unbalanced }))
        .unwrap();
    assert_eq!(report["invariant_violated"]["error"], "unmatched_deltas");
    fails(&unbalanced, "invariant violated: ");
    batch[14] = message(json!([]));
    assert_mentions(&chain.execute(&batch), "SuccessValue");
    let bob = json!({ "account_id": "bob.near", "token_id": "nep141:wrap.near" });
    assert_eq!(chain.view("mt_balance_of", &bob).unwrap(), "14");
    let late = transfer(1);
    chain.produce(600_000 / BLOCK_MS);
    fails(&[late], "deadline has expired");
}

#[tokio::test]
async fn outside_changes_are_final_on_return_and_panic_in_the_contracts_words() {
    let (account, key) = (wallet().account().clone(), wallet().public_key());
    let no_key = format!("public key '{key}' doesn't exist for account '{account}'");
    let locked = format!("account '{account}' is locked");
    for (method, mut params, panic) in [
        (
            "sim_pause",
            json!({ "paused": true }),
            "Pausable: Method is paused",
        ),
        ("sim_lock", json!({ "locked": true }), &locked),
        (
            "sim_set_key",
            json!({ "public_key": key, "allowed": false }),
            &no_key,
        ),
        (
            "sim_set_salt",
            json!({ "salt": "00000001", "revoke_previous": true }),
            "invalid salt",
        ),
        (
            "sim_set_balance",
            json!({ "token_id": "nep141:wrap.near", "amount": "0" }),
            "insufficient balance or overflow",
        ),
    ] {
        let chain = Bench::new(genesis());
        params["account_id"] = json!(account);
        chain.ok(method, &params);
        let arguments = json!({ "signed": [transfer(1)] });
        let forms = (0..8).map(|_| {
            let failure = chain.view("simulate_intents", &arguments).unwrap_err();
            assert_mentions(&failure, panic);
            failure["cause"]["name"] == "CONTRACT_EXECUTION_ERROR"
        });
        assert_eq!(forms.collect::<BTreeSet<_>>().len(), 2);
        assert_mentions(&chain.execute(&[transfer(1)]), panic);
    }
}

#[tokio::test]
async fn about_half_of_the_lost_transactions_execute() {
    let chain = Bench::new(genesis());
    let mut transaction = chain.transaction(&[]);
    chain.ok("sim_conditions", &json!({ "timeouts": 100 }));
    for _ in 0..20 {
        transaction.nonce += 1;
        transaction.call.arguments = json!({ "signed": [transfer(1)] }).to_string().into();
        let cause = cause(chain.call("send_tx", &sending(&transaction.sign(&wallet()), "FINAL")));
        assert!(cause == "TIMEOUT_ERROR" || cause == "INTERNAL_ERROR");
    }
    chain.produce(4);
    assert!((5..=15).contains(&chain.executions()));
}

#[tokio::test]
async fn lagging_limited_and_failing_nodes_behave_as_configured() {
    let chain = Bench::new(genesis());
    let transaction = chain.transaction(&[transfer(1)]).sign(&wallet());
    chain.send(&transaction);
    let mut next = chain.transaction(&[transfer(1)]);
    chain.ok("sim_conditions", &json!({ "lag": 8 }));
    let known = (0..20).map(|_| chain.call("tx", &lookup(&transaction)).is_ok());
    assert_eq!(known.collect::<BTreeSet<_>>().len(), 2);
    assert!(
        !(0..20)
            .map(|_| chain.height(&json!({ "finality": "final" })))
            .is_sorted()
    );

    chain.ok("sim_conditions", &json!({ "lag": 0, "failures": 100 }));
    let failures = (0..10).map(|_| {
        next.nonce += 1;
        chain.send(&next.sign(&wallet()))
    });
    let failures = failures.collect();
    assert_mentions(&failures, "ShardCongested");
    assert_mentions(&failures, "simulated failure");
    assert_eq!(chain.executions(), 1);

    let status = || {
        chain
            .call("status", &json!([]))
            .map_or_else(|why| why.status.as_u16(), |_| 200)
    };
    chain.ok("sim_conditions", &json!({ "rate": 2 }));
    chain.produce(1000 / BLOCK_MS);
    assert_eq!([status(), status(), status()], [200, 200, 429]);
    chain.produce(1000 / BLOCK_MS);
    assert_eq!(status(), 200);
    chain.ok("sim_conditions", &json!({ "down": true }));
    assert_eq!(status(), 503);
    assert_eq!(
        cause(chain.call("sim_conditions", &json!({ "lag": u64::MAX }))),
        "PARSE_ERROR"
    );
}

#[tokio::test]
async fn the_chain_serves_on_loopback_until_it_is_dropped() {
    let start =
        |listen: &str| Chain::start(genesis(), Conditions::default(), listen.parse().unwrap());
    let refused = start("0.0.0.0:0").await.err().unwrap();
    assert!(refused.to_string().contains("not a loopback address"));
    let started = market::now_ms();
    let chain = start("127.0.0.1:0").await.unwrap();
    let talk = async {
        let mut idle = TcpStream::connect(chain.address).await.unwrap();
        let mut stream = TcpStream::connect(chain.address).await.unwrap();
        let body = r#"{"jsonrpc":"2.0","id":7,"method":"block","params":{"finality":"final"}}"#;
        let request = format!(
            "POST / HTTP/1.0\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        let answer: Value = response.split_once("\r\n\r\n").unwrap().1.parse().unwrap();
        assert_eq!(answer["id"], 7);
        assert!(answer["result"]["header"]["height"].as_u64().unwrap() >= started / 10);
        drop(chain);
        assert_eq!(idle.read(&mut [0]).await.unwrap(), 0);
    };
    tokio::time::timeout(testkit::seconds(10), talk)
        .await
        .unwrap();
}

#[test]
fn the_estimate_and_the_chain_follow_the_figures_of_the_real_contract() {
    let trade = json!({ "diff": { "nep141:a.near": "-1", "nep141:b.near": "1" } });
    for (kind, mut intent, ggas) in [
        ("token_diff", trade, 1850),
        ("ft_withdraw", json!({ "min_gas": "1" }), 22_000),
        ("ft_withdraw", json!({ "min_gas": 37 * TGAS }), 44_000),
        ("ft_withdraw", json!({ "msg": "" }), 57_000),
        ("ft_withdraw", json!({ "storage_deposit": "1" }), 49_000),
        ("mt_withdraw", json!({ "msg": "" }), 62_000),
        (
            "mt_withdraw",
            json!({ "msg": "", "min_gas": "91300000000000" }),
            103_300,
        ),
        ("native_withdraw", json!({}), 22_000),
        ("storage_deposit", json!({}), 27_000),
        ("transfer", json!({ "msg": "", "tokens": {} }), 42_000),
        ("auth_call", json!({ "msg": "" }), 11_000),
        (
            "auth_call",
            json!({ "msg": "", "min_gas": u64::MAX }),
            u64::MAX,
        ),
    ] {
        for name in [
            "token",
            "receiver_id",
            "contract_id",
            "deposit_for_account_id",
        ] {
            intent[name] = "a.near".into();
        }
        (intent["intent"], intent["amount"]) = (kind.into(), "1".into());
        (intent["token_ids"], intent["amounts"]) = (json!(["1"]), json!(["1"]));
        let batch = [Verified::new(verbatim(&[intent])).unwrap()];
        let expected = ggas.saturating_add(2900).saturating_mul(TGAS / 1000);
        assert_eq!(gas::estimate(&batch), expected, "{batch:?}");
        let simulated = super::gas::execution(&batch);
        assert!(simulated.abs_diff(expected) < TGAS / 5, "{batch:?}");
    }
}

#[tokio::test]
async fn withdrawals_pass_the_simulation_and_run_out_of_gas() {
    let chain = Bench::new(genesis());
    let withdrawal = json!({
        "intent": "ft_withdraw", "token": "wrap.near", "receiver_id": "bob.near", "amount": "1",
        "min_gas": (100 * TGAS).to_string(),
    });
    let signed = [verbatim(&vec![withdrawal; 3])];
    let arguments = json!({ "signed": signed });
    chain.view("simulate_intents", &arguments).unwrap();
    assert_mentions(&chain.execute(&signed), "Exceeded the prepaid gas.");
}

#[tokio::test]
async fn attached_gas_ties_up_money_and_an_invalid_transaction_keeps_its_nonce() {
    let chain = Bench::new(genesis());
    let (account, key) = (wallet().account().clone(), wallet().public_key());
    let millinear = |amount: u128| (amount * 10_u128.pow(21)).to_string();
    let money = json!({ "account_id": account, "amount": millinear(500) });
    chain.ok("sim_set_gas_money", &money);
    let mut transaction = chain.transaction(&[transfer(1)]);
    chain.ok("send_tx", &sending(&transaction.sign(&wallet()), "NONE"));
    transaction.nonce += 1;
    let status = chain.send(&transaction.sign(&wallet()));
    assert_mentions(&status["Failure"]["InvalidTxError"], "NotEnoughBalance");
    assert_eq!(chain.transaction(&[]).nonce, transaction.nonce);
    assert_mentions(&chain.execute(&[transfer(1)]), "SuccessValue");

    let limited = json!({ "FunctionCall": {
        "allowance": millinear(250), "receiver_id": "intents.near", "method_names": [],
    } });
    let params = json!({ "account_id": account, "public_key": key, "permission": limited });
    chain.ok("sim_set_permission", &params);
    assert_mentions(&chain.execute(&[transfer(1)]), "NotEnoughAllowance");
}

#[tokio::test]
async fn transactions_can_stay_below_final_whether_or_not_they_executed() {
    let success = json!({ "SuccessValue": "" });
    for (conditions, level, status, executions) in [
        (json!({ "strand": 1 }), "INCLUDED", Value::Null, 0),
        (json!({ "untracked": true }), "NONE", Value::Null, 1),
        (
            json!({ "hold_calls": true }),
            "INCLUDED",
            json!("Started"),
            0,
        ),
        (json!({ "hold_final": true }), "EXECUTED", success, 1),
    ] {
        let chain = Bench::new(genesis());
        chain.ok("sim_conditions", &conditions);
        let transaction = chain.transaction(&[transfer(1)]).sign(&wallet());
        let answer = chain.call("send_tx", &sending(&transaction, "FINAL"));
        assert_eq!(cause(answer), "TIMEOUT_ERROR");
        let answer = chain.ok("tx", &lookup(&transaction));
        assert_eq!(answer["final_execution_status"], level);
        assert_eq!(answer["status"], status);
        assert_eq!(chain.executions(), executions);
    }
}

#[tokio::test]
async fn a_higher_nonce_can_overtake_a_lower_one_and_errors_can_lack_their_cause() {
    let chain = Bench::new(genesis());
    chain.ok(
        "sim_conditions",
        &json!({ "reorder": true, "causeless": true }),
    );
    let mut transaction = chain.transaction(&[]);
    let lower = transaction.sign(&wallet());
    transaction.nonce += 1;
    chain.ok("send_tx", &sending(&transaction.sign(&wallet()), "NONE"));
    assert_mentions(&chain.send(&lower), "InvalidNonce");
    assert_eq!(cause(chain.call("tx", &lookup(&lower))), Value::Null);
}
