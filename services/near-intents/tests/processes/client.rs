//! [`Client`]: calls a gateway as wallets and solvers do.

use {
    crate::{account, http, nodes::until},
    hyper::header::HeaderName,
    near_intents_core::Hash,
    serde_json::{Value, json},
    tokio::net::TcpStream,
    tokio_websockets::{ClientBuilder, MaybeTlsStream, WebSocketStream},
};

pub(crate) const KEYS: [&str; 2] = ["the key of the first client", "the key of the other client"];
/// The JSON-RPC error that tells a client to try again later.
pub(crate) const INTERNAL: i64 = -32603;

/// An answer of `get_status`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    Unknown,
    Pending,
    Broadcast,
    Settled(Hash),
    Failed(String),
}

impl Status {
    pub(crate) const fn is_final(&self) -> bool {
        matches!(self, Self::Settled(_) | Self::Failed(_))
    }

    fn read(result: &Value) -> Self {
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        match (result["status"].as_str(), result["status_details"].as_str()) {
            (Some("NOT_FOUND_OR_NOT_VALID"), None) => Self::Unknown,
            (Some("NOT_FOUND_OR_NOT_VALID"), Some("FAILED")) => {
                Self::Failed(text(&result["reason"]))
            }
            (Some("PENDING"), None) => Self::Pending,
            (Some("TX_BROADCASTED"), None) => Self::Broadcast,
            (Some("SETTLED"), None) => {
                Self::Settled(text(&result["data"]["hash"]).parse().unwrap())
            }
            _ => panic!("not a status: {result}"),
        }
    }
}

#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) address: String,
}

impl Client {
    /// Publishes a message, retrying for as long as the gateway says so. Returns the intent's hash,
    /// or the reason for its refusal.
    pub(crate) fn publish(&self, signed: &Value) -> Result<Hash, String> {
        let result = until("an answer to `publish_intent`", || {
            let mut answer = self.publish_once(signed);
            if answer["error"]["code"] == INTERNAL {
                eprintln!("publishing again after {}", answer["error"]["message"]);
                return None;
            }
            assert_eq!(answer["error"], Value::Null);
            Some(answer["result"].take())
        });
        let hash = account::parse(signed).hash();
        assert_eq!(result["intent_hash"], json!(hash));
        if result["status"] == "OK" {
            Ok(hash)
        } else {
            Err(result["reason"].as_str().unwrap().to_owned())
        }
    }

    /// Returns the whole JSON-RPC response to `publish_intent`.
    pub(crate) fn publish_once(&self, signed: &Value) -> Value {
        let params = json!([{ "signed_data": signed }]);
        self.post(&request("publish_intent", &params))
    }

    #[track_caller]
    pub(crate) fn assert_refused(&self, signed: &Value, reason: &str) {
        let why = self.publish(signed).unwrap_err();
        assert!(why.contains(reason), "{why}");
    }

    #[track_caller]
    pub(crate) fn assert_settles(&self, signed: &Value) {
        self.settled(self.publish(signed).unwrap());
    }

    pub(crate) fn status(&self, intent: Hash) -> Status {
        self.statuses(&[intent]).remove(0)
    }

    pub(crate) fn statuses(&self, intents: &[Hash]) -> Vec<Status> {
        let ask = |intent| request("get_status", &json!([{ "intent_hash": intent }]));
        let mut statuses = Vec::new();
        for batch in intents.chunks(20) {
            // The gateway has the leader confirm a failure, which takes longer during an election.
            let answers = until("an answer to `get_status`", || {
                let answers = self.post(&batch.iter().map(ask).collect());
                let is_answered = |index| answers[index]["error"]["code"] != INTERNAL;
                (0..batch.len()).all(is_answered).then_some(answers)
            });
            for (index, intent) in batch.iter().enumerate() {
                let answer = &answers[index];
                assert_eq!(answer["result"]["intent_hash"], json!(intent), "{answer}");
                statuses.push(Status::read(&answer["result"]));
            }
        }
        statuses
    }

    /// Waits for an intent's final status.
    #[track_caller]
    pub(crate) fn outcome(&self, intent: Hash) -> Status {
        until("a final status", || {
            Some(self.status(intent)).filter(Status::is_final)
        })
    }

    /// Waits until an intent is settled, and returns the transaction's hash.
    #[track_caller]
    pub(crate) fn settled(&self, intent: Hash) -> Hash {
        match self.outcome(intent) {
            Status::Settled(transaction) => transaction,
            other => panic!("{other:?}"),
        }
    }

    /// Calls a JSON-RPC method that must succeed, and returns the result.
    pub(crate) fn call(&self, method: &str, params: &Value) -> Value {
        let mut answer = self.post(&request(method, params));
        assert_eq!(
            (&answer["id"], &answer["error"]),
            (&json!("test"), &Value::Null)
        );
        answer["result"].take()
    }

    fn post(&self, body: &Value) -> Value {
        let headers = format!("{}x-api-key: {}\r\n", http::JSON, KEYS[0]);
        let (status, answer) = self.request("POST", "/rpc", &headers, &body.to_string());
        let is_internal = answer["error"]["code"] == INTERNAL;
        assert_eq!(status, if is_internal { 503 } else { 200 }, "{answer}");
        answer
    }

    pub(crate) fn get(&self, path: &str) -> Value {
        let headers = format!("authorization: Bearer {}\r\n", KEYS[0]);
        let (status, answer) = self.request("GET", path, &headers, "");
        assert_eq!(status, 200, "{answer}");
        answer
    }

    pub(crate) fn request(
        &self,
        method: &str,
        path: &str,
        headers: &str,
        body: &str,
    ) -> (u16, Value) {
        http::parse(&http::send(&self.address, method, path, headers, body).unwrap())
    }

    /// Opens a solver's WebSocket.
    pub(crate) async fn connect(&self) -> WebSocketStream<MaybeTlsStream<TcpStream>> {
        let uri = format!("ws://{}/ws?events=event", self.address);
        let client = ClientBuilder::from_uri(uri.parse().unwrap());
        let key = HeaderName::from_static("x-api-key");
        let client = client.add_header(key, KEYS[0].parse().unwrap()).unwrap();
        client.connect().await.unwrap().0
    }
}

pub(crate) fn request(method: &str, params: &Value) -> Value {
    json!({ "jsonrpc": "2.0", "id": "test", "method": method, "params": params })
}
