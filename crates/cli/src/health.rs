//! Serves `/livez` and `/readyz`, for the option `--health` of servers and gateways.

use {
    crate::{failure::Failure, session::say},
    bytes::Bytes,
    core::{
        convert::Infallible,
        future::{pending, ready},
        time::Duration,
    },
    http_body_util::Full,
    hyper::{Response, StatusCode, header::CONTENT_TYPE},
    mosaik::network::http::HttpServer,
    std::{io, net::SocketAddr},
    tokio::{net::TcpListener, sync::watch},
};

const HTTP: HttpServer = HttpServer {
    max_connections: 64,
    header_timeout: Duration::from_secs(5),
    connection_timeout: Some(Duration::from_secs(5)),
};

pub(crate) struct Health {
    pub(crate) alive: Result<(), String>,
    pub(crate) ready: Result<(), String>,
}

pub(crate) async fn bind(address: Option<SocketAddr>) -> Result<Option<TcpListener>, Failure> {
    let Some(address) = address else {
        return Ok(None);
    };
    let bound = TcpListener::bind(address).await;
    let bound = bound.map_err(|why| Failure::new(format!("--health {address}: {why}")))?;
    say!("readiness is at http://{}/readyz", bound.local_addr()?);
    Ok(Some(bound))
}

pub(crate) async fn serve(
    listener: Option<&TcpListener>,
    health: watch::Receiver<Health>,
) -> Infallible {
    let Some(listener) = listener else {
        pending::<Infallible>().await
    };
    HTTP.serve(listener, move |request| {
        let probe = match request.uri().path() {
            "/livez" => Some(health.borrow().alive.clone()),
            "/readyz" => Some(health.borrow().ready.clone()),
            _ => None,
        };
        let (status, text) = match probe {
            Some(Ok(())) => (StatusCode::OK, "ok".to_owned()),
            Some(Err(why)) => (StatusCode::SERVICE_UNAVAILABLE, why),
            None => (
                StatusCode::NOT_FOUND,
                "the paths are /livez and /readyz".to_owned(),
            ),
        };
        let response = Response::builder()
            .status(status)
            .header(CONTENT_TYPE, "text/plain; charset=utf-8");
        ready(
            response
                .body(Full::new(Bytes::from(text + "\n")))
                .map_err(io::Error::other),
        )
    })
    .await
}
