//! The dashboard's HTTP server.

use {
    super::access::{self, Token},
    crate::{
        failure::Failure,
        inspection::{Overview, Watcher},
        session::say,
    },
    bytes::Bytes,
    core::{convert::Infallible, future::ready, time::Duration},
    http_body_util::Full,
    hyper::{
        Method, Request, Response, StatusCode,
        header::{ALLOW, CONTENT_TYPE, HeaderValue},
    },
    mosaik::network::http::HttpServer,
    std::{
        io,
        net::{Ipv4Addr, SocketAddr},
    },
    tokio::{net::TcpListener, sync::watch},
};

pub(super) const DEFAULT_PORT: u16 = 7667;
const HTTP: HttpServer = HttpServer {
    max_connections: 64,
    header_timeout: Duration::from_secs(5),
    connection_timeout: Some(Duration::from_secs(30)),
};

const TEXT: &str = "text/plain; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";

/// The path, media type and content of each file of the page.
const FILES: &[(&str, &str, &str)] = &[
    (
        "/",
        "text/html; charset=utf-8",
        include_str!("page/index.html"),
    ),
    (
        "/style.css",
        "text/css; charset=utf-8",
        include_str!("page/style.css"),
    ),
    ("/icon.svg", "image/svg+xml", include_str!("page/icon.svg")),
    ("/dom.js", SCRIPT, include_str!("page/dom.js")),
    ("/format.js", SCRIPT, include_str!("page/format.js")),
    ("/graph.js", SCRIPT, include_str!("page/graph.js")),
    ("/main.js", SCRIPT, include_str!("page/main.js")),
    ("/problems.js", SCRIPT, include_str!("page/problems.js")),
    ("/tables.js", SCRIPT, include_str!("page/tables.js")),
    ("/widgets.js", SCRIPT, include_str!("page/widgets.js")),
];

/// The headers of every response. Trusted Types make the browser refuse to parse text as markup.
const HEADERS: [(&str, &str); 5] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
         connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
         require-trusted-types-for 'script'",
    ),
    ("x-content-type-options", "nosniff"),
    ("cache-control", "no-store"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
];

pub(crate) struct Server {
    listener: TcpListener,
    token: Token,
}

impl Server {
    /// Listens on `address`. Without one, listens on the default port, or else on any free port.
    pub(crate) async fn bind(address: Option<SocketAddr>) -> Result<Self, Failure> {
        let wanted = address.unwrap_or((Ipv4Addr::LOCALHOST, DEFAULT_PORT).into());
        let listener = match TcpListener::bind(wanted).await {
            Err(error) if address.is_none() => {
                say!("using a free port instead of {DEFAULT_PORT}: {error}");
                TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await
            }
            bound => bound,
        };
        let failed = |error| Failure::new(format!("cannot listen on {wanted}: {error}"));
        Ok(Self {
            listener: listener.map_err(failed)?,
            token: Token::random(),
        })
    }

    /// Invites the user to open the URL, and returns its line for standard output.
    pub(crate) fn invite(&self) -> Result<String, Failure> {
        let address = self.listener.local_addr()?;
        say!("open this URL in a browser; press Ctrl-C to stop");
        Ok(format!("http://{address}/?{}\n", self.token.query()))
    }

    /// Serves the watcher's overviews. Dropping the future closes all connections.
    pub(crate) async fn serve(&self, watcher: &mut Watcher) -> Result<Infallible, Failure> {
        let (latest, overviews) = watch::channel(encode(&watcher.next().await)?);
        let refresh = async {
            loop {
                latest.send_replace(encode(&watcher.next().await)?);
            }
        };
        let token = self.token.clone();
        let handler =
            move |request| ready(Ok(respond(&request, &token, overviews.borrow().clone())));
        tokio::select! {
            failed = refresh => failed,
            never = HTTP.serve(&self.listener, handler) => match never {},
        }
    }
}

fn encode(overview: &Overview) -> io::Result<Bytes> {
    Ok(serde_json::to_vec(overview)?.into())
}

fn respond<B>(request: &Request<B>, token: &Token, overview: Bytes) -> Response<Full<Bytes>> {
    let (status, media_type, body) = match route(request, token, overview) {
        Ok((media_type, body)) => (StatusCode::OK, media_type, body),
        Err((status, reason)) => (status, TEXT, format!("{reason}\n").into()),
    };
    let mut response = Response::new(Full::new(body));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    headers.insert(ALLOW, HeaderValue::from_static("GET"));
    for (name, value) in HEADERS {
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}

/// Returns the media type and content to send, or the status and reason of a refusal.
fn route<B>(
    request: &Request<B>,
    token: &Token,
    overview: Bytes,
) -> Result<(&'static str, Bytes), (StatusCode, &'static str)> {
    access::check_origin(request).map_err(|reason| (StatusCode::FORBIDDEN, reason))?;
    if request.method() != Method::GET {
        return Err((StatusCode::METHOD_NOT_ALLOWED, "only GET is allowed"));
    }
    match request.uri().path() {
        "/overview.json" if token.is_in(request.uri()) => Ok(("application/json", overview)),
        "/overview.json" => Err((StatusCode::FORBIDDEN, "the token is missing or wrong")),
        // The page's files contain no data, so they need no token.
        path => match FILES.iter().find(|(known, ..)| *known == path) {
            Some(&(_, media_type, content)) => Ok((media_type, content.into())),
            None => Err((StatusCode::NOT_FOUND, "not found")),
        },
    }
}
