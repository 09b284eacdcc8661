//! Serves JSON-RPC requests over HTTP.

use {
    super::{errors::Error, rpc::Rpc},
    crate::market::now_ms,
    bytes::Bytes,
    http_body_util::{BodyExt, Full, Limited},
    hyper::{Method, Request, Response, StatusCode, body::Incoming, header},
    mosaik::network::http::HttpServer,
    serde_json::{Value, json},
    std::{sync::Arc, time::Duration},
    tokio::net::TcpListener,
};

/// The maximum size of a request body, in bytes.
const MAX_BODY: usize = 1 << 20;
/// How long a client may stay idle, or take to send its headers or its body.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
const HTTP: HttpServer = HttpServer {
    max_connections: 2000,
    header_timeout: READ_TIMEOUT,
    connection_timeout: None,
};

/// Serves until it is dropped, which closes all connections.
pub(super) async fn serve(rpc: Arc<Rpc>, listener: TcpListener) {
    let handler = move |request| {
        let rpc = Arc::clone(&rpc);
        async move { Ok(answer(&rpc, request).await) }
    };
    match HTTP.serve(&listener, handler).await {}
}

async fn answer(rpc: &Rpc, request: Request<Incoming>) -> Response<Full<Bytes>> {
    let mut answer = json!({ "jsonrpc": "2.0", "id": null });
    let result = async {
        let request = read(request).await?;
        answer["id"] = request["id"].clone();
        let method = request["method"].as_str();
        let method = method.ok_or_else(|| Error::parse("expected one request with a `method`"))?;
        rpc.call(method, &request["params"], now_ms()).await
    };
    let (status, name, value) = match result.await {
        Ok(result) => (StatusCode::OK, "result", result),
        Err(Error {
            status,
            object: Some(error),
        }) => (status, "error", error),
        Err(Error {
            status,
            object: None,
        }) => {
            return respond(status, "text/html", format!("<h1>{status}</h1>\n"));
        }
    };
    answer[name] = value;
    respond(status, "application/json", answer.to_string())
}

async fn read(request: Request<Incoming>) -> Result<Value, Error> {
    if request.method() != Method::POST {
        return Err(Error::proxy(StatusCode::METHOD_NOT_ALLOWED));
    }
    // Web pages cannot send this type to another origin without a preflight, which is refused.
    let kind = request.headers().get(header::CONTENT_TYPE);
    if !kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/json")) {
        return Err(Error::proxy(StatusCode::UNSUPPORTED_MEDIA_TYPE));
    }
    let body = Limited::new(request.into_body(), MAX_BODY).collect();
    let body = tokio::time::timeout(READ_TIMEOUT, body)
        .await
        .map_err(|_| Error::proxy(StatusCode::REQUEST_TIMEOUT))?
        // The only other cause is a broken connection, which no response reaches.
        .map_err(|_| Error::proxy(StatusCode::PAYLOAD_TOO_LARGE))?
        .to_bytes();
    let text = str::from_utf8(&body).map_err(Error::parse)?;
    text.parse().map_err(Error::parse)
}

fn respond(status: StatusCode, kind: &str, body: String) -> Response<Full<Bytes>> {
    let mut response = Response::builder().status(status);
    if status == StatusCode::TOO_MANY_REQUESTS {
        response = response.header(header::RETRY_AFTER, 1);
    }
    response
        .header(header::CONTENT_TYPE, kind)
        .body(Full::new(body.into()))
        .expect("a valid answer")
}
