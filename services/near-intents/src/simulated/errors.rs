//! [`Error`]: failed calls, in the format of NEAR's nodes.

use {
    hyper::StatusCode,
    serde_json::{Value, json},
    std::fmt::Display,
};

#[derive(Debug)]
pub(super) struct Error {
    pub(super) status: StatusCode,
    /// The JSON-RPC error object. It is absent if a proxy in front of the node refused the call.
    pub(super) object: Option<Value>,
}

impl Error {
    pub(super) fn proxy(status: StatusCode) -> Self {
        Self {
            status,
            object: None,
        }
    }

    /// Creates the error for a well-formed request. `data` repeats the cause for older clients.
    pub(super) fn handler(cause: &str, info: &Value, data: impl Into<Value>) -> Self {
        let (status, name) = match cause {
            "TIMEOUT_ERROR" => (StatusCode::REQUEST_TIMEOUT, "HANDLER_ERROR"),
            "INTERNAL_ERROR" => (StatusCode::INTERNAL_SERVER_ERROR, cause),
            _ => (StatusCode::OK, "HANDLER_ERROR"),
        };
        let object = Some(json!({
            "name": name,
            "cause": { "name": cause, "info": info },
            "code": -32000,
            "message": "Server error",
            "data": data.into(),
        }));
        Self { status, object }
    }

    pub(super) fn without_cause(mut self) -> Self {
        if let Some(Value::Object(fields)) = &mut self.object {
            fields.retain(|name, _| name != "cause" && name != "name");
        }
        self
    }

    pub(super) fn timeout() -> Self {
        Self::handler("TIMEOUT_ERROR", &Value::Null, "Timeout")
    }

    pub(super) fn internal() -> Self {
        let why = "the node is overloaded";
        Self::handler("INTERNAL_ERROR", &json!({ "error_message": why }), why)
    }

    pub(super) fn invalid_transaction(why: &Value) -> Self {
        let data = json!({ "TxExecutionError": { "InvalidTxError": why } });
        Self::handler("INVALID_TRANSACTION", &json!({}), data)
    }

    pub(super) fn parse(why: impl Display) -> Self {
        let why = why.to_string();
        Self::request(-32700, "Parse error", "PARSE_ERROR", "error_message", &why)
    }

    pub(super) fn no_method(method: &str) -> Self {
        Self::request(
            -32601,
            "Method not found",
            "METHOD_NOT_FOUND",
            "method_name",
            method,
        )
    }

    fn request(code: i32, message: &str, cause: &str, field: &str, data: &str) -> Self {
        let object = Some(json!({
            "name": "REQUEST_VALIDATION_ERROR",
            "cause": { "name": cause, "info": { field: data } },
            "code": code,
            "message": message,
            "data": data,
        }));
        Self {
            status: StatusCode::BAD_REQUEST,
            object,
        }
    }
}
