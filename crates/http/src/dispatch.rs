//! Takes a request through the checks to its route's handler, and turns the outcome into a response.

use {
    crate::{
        body::RequestBody,
        caller::{Context, Shared},
        connections::Client,
        events,
        limits::Resource,
        metrics, origins,
        problem::{Kind, Problem},
        request::{Params, Request, Target, header_text},
        response::{self, EVENT_STREAM, Reply, Response, set},
        routes::{self, IDEMPOTENCY_KEY, Route, TICKET},
    },
    futures::{StreamExt, stream},
    hyper::{
        Method, Version,
        body::Incoming,
        header::{self, HeaderValue},
        http::request::Parts,
    },
    mosaik::{dynamic::Value, gateway::TokenInfo, primitives::text::strip_bom},
    std::{
        sync::Arc,
        time::{Duration, Instant, SystemTime},
    },
};

/// A day, and an hour for the difference between the issuer's clock and the gateway's.
const MAX_URL_TOKEN_LIFETIME: Duration = Duration::from_hours(25);

/// Answers a request.
pub(crate) async fn respond(
    shared: &Arc<Shared>,
    request: hyper::Request<Incoming>,
    client: Client,
) -> Response {
    let (started, (head, body)) = (Instant::now(), request.into_parts());
    let (mut body, is_head) = (RequestBody::new(body), head.method == Method::HEAD);
    let method = if is_head { &Method::GET } else { &head.method };
    let target = Target::all(head.uri.path()).find(|it| it.route.method == *method);
    let origin = origins::check(shared, &head);
    let outcome = match (&origin, target, client.refusal) {
        (Err(problem), ..) => Err(problem.clone()),
        (_, None, _) => without_route(&head),
        (_, _, Some(problem)) => Err(problem),
        (_, Some(target), None) => {
            answer(shared, target, &head, client.is_own_user, &mut body).await
        }
    };
    let route = target.map(|it| it.route);
    let mut response = outcome.unwrap_or_else(|problem| failed(route, &head, problem));
    metrics::answered(route, response.status(), started.elapsed());
    if is_head {
        response::remove_body(&mut response);
    }
    // The client must not send its next request on a connection that hyper is about to close.
    if head.version < Version::HTTP_2 && !body.discard(&head).await {
        set(&mut response, [(header::CONNECTION, "close")]);
    }
    set(
        &mut response,
        [
            (header::CACHE_CONTROL, "no-store"),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        ],
    );
    if let Ok(Some(origin)) = origin {
        response
            .headers_mut()
            .insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        set(
            &mut response,
            [
                (header::VARY, "Origin"),
                (
                    header::ACCESS_CONTROL_EXPOSE_HEADERS,
                    "ETag, Retry-After, WWW-Authenticate",
                ),
            ],
        );
    }
    response
}

fn accepts_events(head: &Parts) -> bool {
    let lists = head.headers.get_all(header::ACCEPT).iter();
    let mut words = lists.flat_map(|it| it.to_str().unwrap_or_default().split([',', ';']));
    words.any(|it| it.trim().eq_ignore_ascii_case(EVENT_STREAM))
}

fn failed(route: Option<&Route>, head: &Parts, mut problem: Problem) -> Response {
    metrics::failed(&problem);
    if let Some(route) = route
        && matches!(
            problem.kind,
            Kind::TooMany | Kind::Unavailable | Kind::Closed
        )
    {
        if route.is_stream() && accepts_events(head) {
            return response::events(stream::iter([events::refusal(&problem)]));
        }
        // No server has looked the key up, and a proxy may have sent the request to another gateway first.
        if route.takes(&IDEMPOTENCY_KEY) && head.headers.contains_key(IDEMPOTENCY_KEY.name) {
            problem.has_run = problem.has_run.filter(|it| *it);
        }
    }
    response::failed(&problem)
}

/// Answers a browser's preflight, or says which methods the path has.
fn without_route(head: &Parts) -> Result<Response, Problem> {
    let methods: Vec<_> = Target::all(head.uri.path())
        .map(|it| match &it.route.method {
            &Method::GET => "GET, HEAD",
            other => other.as_str(),
        })
        .collect();
    if methods.is_empty() {
        return Err(Kind::NotFound.because(
            "no such route; /openapi.json lists them. Write a `/` within a name as `%2F`. \
             If a proxy decodes that, pass the name as a parameter, as in /map/entry?name=a/b&key=c",
        ));
    }
    let methods = methods.join(", ");
    let allowed = HeaderValue::try_from(&methods).expect("methods are ASCII");
    if head.method == Method::OPTIONS && head.headers.contains_key(header::ORIGIN) {
        let mut response = response::empty(204);
        set(&mut response, [(header::ACCESS_CONTROL_MAX_AGE, "600")]);
        let asked = head
            .headers
            .get(header::ACCESS_CONTROL_REQUEST_HEADERS)
            .cloned();
        let headers = response.headers_mut();
        headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, allowed);
        headers.extend(asked.map(|it| (header::ACCESS_CONTROL_ALLOW_HEADERS, it)));
        return Ok(response);
    }
    let mut response = failed(
        None,
        head,
        Kind::Method.because(format_args!("this route has {methods}")),
    );
    response.headers_mut().insert(header::ALLOW, allowed);
    Ok(response)
}

async fn context(
    shared: &Arc<Shared>,
    head: &Parts,
    is_own_user: bool,
    params: Option<&Params>,
) -> Result<Context, Problem> {
    let in_url = params.and_then(|params| params.get(&routes::ACCESS_TOKEN));
    let mut tokens = Vec::from_iter(in_url);
    for value in head.headers.get_all(header::AUTHORIZATION) {
        let parts = str::from_utf8(value.as_bytes())
            .ok()
            .and_then(|it| it.trim().split_once(' '));
        let bearer = parts.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
        let missing =
            || Kind::Unauthenticated.because("the Authorization header must be `Bearer TOKEN`");
        tokens.push(bearer.ok_or_else(missing)?.1);
    }
    if tokens.len() > 1 {
        return Err(Kind::Malformed.because("the request has more than one token"));
    }
    let mut tickets = Vec::new();
    for value in head.headers.get_all(TICKET.name) {
        let all = header_text(TICKET.name, value.as_bytes())?.split(',');
        tickets.extend(all.map(str::trim).filter(|it| !it.is_empty()));
    }
    if tokens.is_empty() {
        shared.admit_without_token(head, is_own_user)?;
    }
    // The token may come from a file that an editor has saved.
    let token = tokens.pop().map(|it| strip_bom(it.trim()));
    let caller = shared.caller(token, &tickets).await?;
    in_url.map_or(Ok(()), check_short_lived)?;
    Ok(Context::new(shared, &caller))
}

/// Proxies log URLs, so a token in one must not be useful for long.
fn check_short_lived(token: &str) -> Result<(), Problem> {
    let token: TokenInfo = token
        .parse()
        .map_err(|why| Kind::Unauthenticated.because(why))?;
    if token.expires_at > SystemTime::now() + MAX_URL_TOKEN_LIFETIME {
        return Err(Kind::Unauthenticated.because(
            "a token in a URL must expire within a day; issue one with `mosaik credentials token FILE --expires-in 1h`",
        ));
    }
    Ok(())
}

async fn answer(
    shared: &Arc<Shared>,
    target: Target,
    head: &Parts,
    is_own_user: bool,
    body: &mut RequestBody,
) -> Result<Response, Problem> {
    let (route, params) = (target.route, Params::parse(target, head));
    let context = context(shared, head, is_own_user, params.as_ref().ok()).await;
    let context = match (context, &params) {
        // The token may be among the parameters.
        (Err(_), Err(problem)) if !head.headers.contains_key(header::AUTHORIZATION) => {
            return Err(problem.clone());
        }
        (context, _) => context.inspect_err(|problem| shared.record(problem))?,
    };
    let (params, share) = (params?, Arc::clone(&context.caller.share));
    let names = target.names(head.uri.path(), &params)?;
    let needed: &[_] = match params.integer(&routes::WAIT) {
        _ if route.is_stream() => &[Resource::Connections],
        Some(1..) => &[Resource::Waits, Resource::Connections],
        _ => &[Resource::Requests],
    };
    let permits = needed
        .iter()
        .map(|it| share.take(*it, 1))
        .collect::<Result<Vec<_>, _>>()?;
    let (body, _memory) = body.read(head, &share).await?;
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
        headers: head.headers.clone(),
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
        let held = share.hold(text).map_err(|it| it.after_running(has_run))?;
        Ok::<_, Problem>(response::full(200, "application/json", held))
    };
    Ok(match outcome? {
        Reply::Nothing => response::empty(204),
        Reply::Json(text) => json(text)?,
        Reply::Tagged(text, tag) => response::tagged(json(text)?, tag),
        Reply::Unchanged(tag) => response::tagged(response::empty(304), tag),
        Reply::Events(events) => {
            let held = (permits, metrics::Open::stream());
            response::events(events.inspect(move |_| {
                let _until_the_end = &held;
            }))
        }
    })
}
