//! Request and response envelopes of [JSON-RPC 2.0](https://www.jsonrpc.org/specification).

use {
    core::fmt::Display,
    serde::de::DeserializeOwned,
    serde_json::{Value, json},
};

/// A parsed JSON-RPC message.
#[derive(Clone, Debug, PartialEq)]
pub enum Incoming {
    /// One request, answered by one object.
    One(Request),
    /// A batch of requests, answered by an array.
    Batch(Vec<Request>),
}

/// A JSON-RPC request, which may be invalid.
#[derive(Clone, Debug, PartialEq)]
pub struct Request {
    /// The id to echo in the response. `None` for a notification, which gets no response.
    pub id: Option<Value>,
    /// The method call, or the reason why the request is invalid.
    pub method: Result<Method, Problem>,
}

/// A method and its parameters.
#[derive(Clone, Debug, PartialEq)]
pub struct Method {
    /// The method name.
    pub name: String,
    /// The unvalidated parameters: an array, an object, or `null` if there are none.
    pub params: Value,
}

/// A JSON-RPC error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Problem {
    /// The error code, one of this type's associated constants.
    pub code: i32,
    /// A human-readable description.
    pub message: String,
}

/// The maximum number of requests in a batch.
pub const MAX_BATCH: usize = 20;
/// The maximum length of client input echoed in a response, in bytes.
const MAX_QUOTED: usize = 100;

impl Problem {
    /// The text is not JSON.
    pub const PARSE: i32 = -32700;
    /// The JSON is not a valid request.
    pub const INVALID_REQUEST: i32 = -32600;
    /// The method does not exist here.
    pub const METHOD_NOT_FOUND: i32 = -32601;
    /// The method does not take these parameters.
    pub const INVALID_PARAMS: i32 = -32602;
    /// The server failed. The client may retry.
    pub const INTERNAL: i32 = -32603;
    /// The auction refused the request.
    pub const REFUSED: i32 = -32000;
    /// The client is not authorized.
    pub const UNAUTHORIZED: i32 = -32001;
    /// The client exceeded a limit, such as the request size or rate.
    pub const LIMIT: i32 = -32002;

    /// Creates an error with this code and message.
    pub fn new(code: i32, message: impl Into<String>) -> Self {
        let message = message.into();
        Self { code, message }
    }

    pub(super) fn params(why: impl Display) -> Self {
        Self::new(Self::INVALID_PARAMS, format!("invalid params: {why}"))
    }
}

/// Parses a client's message. Invalid input yields a request whose `method` is an error.
pub fn read(text: &[u8]) -> Incoming {
    let alone = |problem| {
        Incoming::One(Request {
            id: Some(Value::Null),
            method: Err(problem),
        })
    };
    let invalid = |why: String| alone(Problem::new(Problem::INVALID_REQUEST, why));
    match serde_json::from_slice(text) {
        Ok(Value::Array(requests)) if requests.is_empty() => invalid("an empty batch".to_owned()),
        Ok(Value::Array(requests)) if requests.len() > MAX_BATCH => {
            invalid(format!("a batch has at most {MAX_BATCH} requests"))
        }
        Ok(Value::Array(requests)) => {
            Incoming::Batch(requests.into_iter().map(Request::read).collect())
        }
        Ok(request) => Incoming::One(Request::read(request)),
        Err(why) => alone(Problem::new(Problem::PARSE, format!("not JSON: {why}"))),
    }
}

impl Request {
    /// Marks the request as rate-limited, so that it is answered with an error and not executed.
    #[must_use]
    pub fn too_many(self) -> Self {
        let problem = Problem::new(Problem::LIMIT, "too many requests: wait a second");
        Self {
            method: Err(problem),
            ..self
        }
    }

    fn read(value: Value) -> Self {
        let broken = |id, why: &str| Self {
            id: Some(id),
            method: Err(Problem::new(Problem::INVALID_REQUEST, why)),
        };
        let Value::Object(mut fields) = value else {
            return broken(Value::Null, "a request must be an object");
        };
        let id = fields.remove("id");
        if !matches!(
            id,
            None | Some(Value::Null | Value::String(_) | Value::Number(_))
        ) {
            return broken(Value::Null, "`id` must be a string or a number");
        }
        if fields.get("jsonrpc") != Some(&json!("2.0")) {
            return broken(id.unwrap_or_default(), "`jsonrpc` has to be \"2.0\"");
        }
        let Some(Value::String(name)) = fields.remove("method") else {
            return broken(id.unwrap_or_default(), "`method` must be a string");
        };
        let params = fields.remove("params").unwrap_or_default();
        if !matches!(params, Value::Null | Value::Array(_) | Value::Object(_)) {
            return broken(
                id.unwrap_or_default(),
                "`params` has to be a list or an object",
            );
        }
        Self {
            id,
            method: Ok(Method { name, params }),
        }
    }
}

impl Method {
    /// Deserializes parameters that consist of one object, either bare or in a one-element array.
    pub(super) fn object<T: DeserializeOwned>(self) -> Result<T, Problem> {
        let object = match self.params {
            Value::Array(mut params) if matches!(params[..], [Value::Object(_)]) => {
                params.remove(0)
            }
            object @ Value::Object(_) => object,
            _ => return Err(Problem::params("expected one object")),
        };
        serde_json::from_value(object).map_err(|why| Problem::params(shortened(&why.to_string())))
    }

    /// Returns the parameter of a method that takes an array with one string.
    pub(super) fn text(&self) -> Result<&str, Problem> {
        match self.params.as_array().map(Vec::as_slice) {
            Some([Value::String(text)]) => Ok(text),
            _ => Err(Problem::params("expected a list with one string")),
        }
    }

    pub(super) fn unknown(&self) -> Problem {
        let message = format!("there is no method `{}`", shortened(&self.name));
        Problem::new(Problem::METHOD_NOT_FOUND, message)
    }
}

/// Builds the response to the request with this id.
pub fn answer(id: &Value, result: Result<Value, Problem>) -> Value {
    match result {
        Ok(result) => json!({ "jsonrpc": "2.0", "id": id, "result": result }),
        Err(Problem { code, message }) => {
            json!({ "jsonrpc": "2.0", "id": id, "error": { "code": code, "message": message } })
        }
    }
}

fn shortened(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_QUOTED)]
}
