//! Takes a request through the checks to its route's handler, and turns the outcome into a response.

use {
    crate::{
        caller::{Context, Shared},
        json,
        limits::Resource,
        origins,
        problem::{self, Kind, Problem},
        request::{self, Params, Request, header_text},
        routes::{self, ROUTES, Route},
    },
    bytes::Bytes,
    core::convert::Infallible,
    futures::{StreamExt, stream::BoxStream},
    http_body_util::{BodyExt, Full, StreamBody, combinators::UnsyncBoxBody},
    hyper::{
        Method, StatusCode,
        body::{Frame, Incoming},
        header::{self, HeaderName, HeaderValue},
        http::request::Parts,
    },
    mosaik::dynamic::Value,
    std::sync::Arc,
};

const TICKET_HEADER: &str = "Mosaik-Ticket";

type Response = hyper::Response<UnsyncBoxBody<Bytes, Infallible>>;

pub(crate) enum Reply {
    Nothing,
    Json(String),
    /// JSON with its entity tag.
    Tagged(String, HeaderValue),
    Events(BoxStream<'static, Bytes>),
}

impl From<Value> for Reply {
    fn from(value: Value) -> Self {
        Self::Json(json::write(value))
    }
}

fn response(status: u16, media_type: Option<&'static str>, body: Bytes) -> Response {
    let mut response = Response::new(Full::new(body).boxed_unsync());
    *response.status_mut() = StatusCode::from_u16(status).expect("the statuses are constants");
    set(
        &mut response,
        media_type.map(|it| (header::CONTENT_TYPE, it)),
    );
    response
}

fn set(response: &mut Response, headers: impl IntoIterator<Item = (HeaderName, &'static str)>) {
    for (name, value) in headers {
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(value));
    }
}

fn failed(problem: &Problem) -> Response {
    let mut response = response(
        problem.kind.status(),
        Some(problem::MEDIA_TYPE),
        problem.to_json().into(),
    );
    let header = match problem.kind {
        Kind::Unauthenticated => Some((header::WWW_AUTHENTICATE, "Bearer")),
        Kind::TooMany | Kind::Unavailable => Some((header::RETRY_AFTER, "1")),
        _ => None,
    };
    set(&mut response, header);
    response
}

pub(crate) async fn respond(shared: &Arc<Shared>, request: hyper::Request<Incoming>) -> Response {
    let (head, body) = request.into_parts();
    let (mut response, origin) = match origins::check(shared, &head) {
        Ok(origin) => (route(shared, head, body).await, origin),
        Err(problem) => (failed(&problem), None),
    };
    set(
        &mut response,
        [
            (header::CACHE_CONTROL, "no-store"),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        ],
    );
    if let Some(origin) = origin {
        response
            .headers_mut()
            .insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        set(
            &mut response,
            [
                (header::VARY, "Origin"),
                (header::ACCESS_CONTROL_EXPOSE_HEADERS, "ETag, Retry-After"),
            ],
        );
    }
    response
}

async fn route(shared: &Arc<Shared>, head: Parts, body: Incoming) -> Response {
    let matching = |route: &'static Route| Some((route, request::names(route, head.uri.path())?));
    let mut own = ROUTES.iter().filter(|it| it.method == head.method);
    if let Some((route, names)) = own.find_map(matching) {
        let outcome = answer(shared, route, names, head, body).await;
        return outcome.unwrap_or_else(|problem| failed(&problem));
    }
    let methods: Vec<_> = ROUTES
        .iter()
        .filter_map(matching)
        .map(|it| it.0.method.as_str())
        .collect();
    if methods.is_empty() {
        return failed(&Kind::NotFound.because(
            "no such route; /openapi.json lists them. Write a `/` within a name as `%2F`",
        ));
    }
    let methods = methods.join(", ");
    let allowed = HeaderValue::try_from(&methods).expect("methods are ASCII");
    if head.method == Method::OPTIONS && head.headers.contains_key(header::ORIGIN) {
        let mut response = response(204, None, Bytes::new());
        set(&mut response, [(header::ACCESS_CONTROL_MAX_AGE, "600")]);
        let asked = head
            .headers
            .get(header::ACCESS_CONTROL_REQUEST_HEADERS)
            .cloned();
        let headers = response.headers_mut();
        headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, allowed);
        headers.extend(asked.map(|it| (header::ACCESS_CONTROL_ALLOW_HEADERS, it)));
        return response;
    }
    let mut response = failed(&Kind::Method.because(format_args!("this route has {methods}")));
    response.headers_mut().insert(header::ALLOW, allowed);
    response
}

fn context(
    shared: &Arc<Shared>,
    head: &Parts,
    params: Option<&Params>,
) -> Result<Context, Problem> {
    let mut tokens = Vec::from_iter(params.and_then(|it| it.get(&routes::ACCESS_TOKEN)));
    for value in head.headers.get_all(header::AUTHORIZATION) {
        let parts = value.to_str().ok().and_then(|it| it.trim().split_once(' '));
        let bearer = parts.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
        let missing =
            || Kind::Unauthenticated.because("the Authorization header must be `Bearer TOKEN`");
        tokens.push(bearer.ok_or_else(missing)?.1);
    }
    if tokens.len() > 1 {
        return Err(Kind::Malformed.because("the request has more than one token"));
    }
    let mut tickets = Vec::new();
    for value in head.headers.get_all(TICKET_HEADER) {
        let all = header_text(TICKET_HEADER, value.as_bytes())?.split(',');
        tickets.extend(all.map(str::trim).filter(|it| !it.is_empty()));
    }
    if tokens.is_empty() {
        shared.admit_without_token(head)?;
    }
    let caller = shared.caller(tokens.pop().map(str::trim), &tickets)?;
    Ok(Context::new(shared, &caller))
}

async fn answer(
    shared: &Arc<Shared>,
    route: &Route,
    names: Result<Vec<String>, Problem>,
    head: Parts,
    body: Incoming,
) -> Result<Response, Problem> {
    let params = Params::parse(route, &head);
    let context = match (context(shared, &head, params.as_ref().ok()), &params) {
        // The token may be among the parameters.
        (Err(_), Err(problem)) if !head.headers.contains_key(header::AUTHORIZATION) => {
            return Err(problem.clone());
        }
        (context, _) => context.inspect_err(|problem| shared.record(problem))?,
    };
    let (names, params, caller) = (names?, params?, Arc::clone(&context.caller));
    let waits = params.integer(&routes::WAIT).is_some_and(|it| it > 0);
    let _turn = caller.share().take(
        if waits {
            Resource::Waits
        } else {
            Resource::Requests
        },
        1,
    )?;
    let (body, _memory) = request::body(&head, body, caller.share()).await?;
    let body = match (body, route.body) {
        (Some(body), Some(_)) => body,
        (Some(_), None) => {
            return Err(Kind::Malformed
                .because("this route takes no body; its parameters go into the query"));
        }
        (None, Some(_)) if !route.may_lack_body() => {
            return Err(Kind::Malformed.because("the body is empty; expected JSON"));
        }
        (None, _) => Value::Unit.into(),
    };
    let request = Request {
        context,
        names,
        params,
        headers: head.headers,
        body,
    };
    let mut outcome = (route.handler)(&request).await;
    if outcome
        .as_ref()
        .is_err_and(|it| request.context.forget_if_outdated(it))
    {
        outcome = (route.handler)(&request).await;
    }
    let json = |text: String| {
        let has_run = Some(!route.is_read());
        let held = caller
            .share()
            .hold(text)
            .map_err(|it| it.after_running(has_run))?;
        Ok::<_, Problem>(response(200, Some("application/json"), held))
    };
    Ok(match outcome? {
        Reply::Nothing => response(204, None, Bytes::new()),
        Reply::Json(text) => json(text)?,
        Reply::Tagged(text, tag) => {
            let mut response = json(text)?;
            response.headers_mut().insert(header::ETAG, tag);
            response
        }
        Reply::Events(events) => {
            let mut response =
                Response::new(StreamBody::new(events.map(|it| Ok(Frame::data(it)))).boxed_unsync());
            // nginx would hold events back.
            let unbuffered = (HeaderName::from_static("x-accel-buffering"), "no");
            set(
                &mut response,
                [(header::CONTENT_TYPE, "text/event-stream"), unbuffered],
            );
            response
        }
    })
}
