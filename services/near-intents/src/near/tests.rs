use {
    super::{CallError, Endpoints, Rpc, RpcError, Sighting, answers::retry_after},
    near_intents_core::Hash,
    serde_json::json,
    std::{
        convert::Infallible,
        sync::{Arc, Mutex},
        time::{Duration, Instant},
    },
    tokio::net::TcpListener,
};

#[test]
fn errors_mean_the_same_without_a_cause() {
    let invalid = json!({ "TxExecutionError": { "InvalidTxError": "Expired" } });
    let read = |data| RpcError::read(&json!({ "code": -32000, "data": data }));
    assert_eq!(
        read(invalid),
        Some(RpcError::InvalidTransaction("Expired".into()))
    );
    assert_eq!(read("Timeout".into()), None);
    for (text, expected) in [
        (
            "Transaction 5qSP doesn't exist",
            RpcError::UnknownTransaction,
        ),
        (
            "access key ed25519:L does not exist while viewing",
            RpcError::UnknownAccessKey,
        ),
        (
            "account a.near does not exist while viewing",
            RpcError::UnknownAccount("a.near".into()),
        ),
        (
            r#"wasm execution failed: { panic_msg: "a does not exist while viewing" }"#,
            RpcError::Panic("a does not exist while viewing".into()),
        ),
    ] {
        assert_eq!(read(text.into()), Some(expected));
    }
}

#[test]
fn only_the_runtimes_own_words_mean_an_exceeded_limit() {
    let block = Hash([1; 32]);
    let read = |level: &str, text: &str| {
        let kind = json!({ "FunctionCallError": { "ExecutionError": text } });
        Sighting::read(&json!({
            "final_execution_status": level,
            "status": { "Failure": { "ActionError": { "kind": kind } } },
            "receipts_outcome": [{ "block_hash": block }],
        }))
    };
    let check = |text: &str, expected| {
        assert_eq!(read("FINAL", text), Sighting::Final(block, Some(expected)));
        assert_eq!(read("EXECUTED", text), Sighting::Started);
    };
    check("Exceeded the prepaid gas.", CallError::OutOfGas);
    for text in [
        "Exceeded the maximum amount of gas allowed to burn per contract.",
        "The length of a log message 17000 exceeds the limit 16384",
        "The number of logs will exceed the limit 100",
    ] {
        check(text, CallError::Limit(text.into()));
    }
    for text in ["account 'gas.log' is locked", "Exceeded the prepaid gas."] {
        check(
            &format!("Smart contract panicked: {text}"),
            CallError::Other(text.into()),
        );
    }
}

#[test]
fn retry_after_has_seconds_or_a_date() {
    let read = |value| retry_after(value, 784_111_770_000).map(|pause| pause.as_secs());
    assert_eq!(read(" 120"), Some(120));
    assert_eq!(read("Sun, 06 Nov 1994 08:49:37 GMT"), Some(7));
    assert_eq!(read("Thu, 06 Jan 1994 08:49:37 GMT"), Some(0));
    assert_eq!(
        ["", "-1", "NaN", "1e99", "a b c d e GMT"].map(read),
        [None; 5]
    );
}

/// Starts a server that refuses its first call. Returns its URL and the times of its calls.
async fn pausing(status: u16, seconds: u64) -> (String, Arc<Mutex<Vec<Instant>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let calls = Arc::new(Mutex::new(Vec::new()));
    let shared = Arc::clone(&calls);
    let service = hyper::service::service_fn(move |_| {
        let mut calls = shared.lock().unwrap();
        calls.push(Instant::now());
        let response = hyper::Response::builder();
        let response = match calls.len() {
            1 => response
                .status(status)
                .header("retry-after", seconds)
                .body(String::new()),
            _ => response.body(json!({ "result": { "chain_id": "test" } }).to_string()),
        };
        std::future::ready(Ok::<_, Infallible>(response.unwrap()))
    });
    tokio::spawn(async move {
        loop {
            let stream = hyper_util::rt::TokioIo::new(listener.accept().await.unwrap().0);
            let server = hyper::server::conn::http1::Builder::new();
            tokio::spawn(server.serve_connection(stream, service.clone()));
        }
    });
    (url, calls)
}

#[tokio::test]
async fn a_server_gets_no_call_during_the_pause_that_it_asks_for() {
    let connect = |urls: &[String]| {
        Rpc::new(&Endpoints::parse(urls, "test".into(), testkit::seconds(30)).unwrap()).unwrap()
    };
    let ((long, refused), (short, calls)) = (pausing(503, 600).await, pausing(429, 1).await);
    connect(&[long, short])
        .call("status", json!([]))
        .await
        .unwrap();
    let calls = calls.lock().unwrap().clone();
    assert!(calls[1] - calls[0] >= Duration::from_secs(1));
    assert_eq!(refused.lock().unwrap().len(), 1);

    let (only, refused) = pausing(429, 600).await;
    let rpc = connect(&[only]);
    for _ in 0..2 {
        let answer = rpc.call("status", json!([])).await;
        assert!(matches!(answer, Err(RpcError::RateLimited(_))));
    }
    assert_eq!(refused.lock().unwrap().len(), 1);
}
