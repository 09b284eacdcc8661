//! Builds responses from a handler's [`Reply`] or from a problem.

use {
    crate::{
        json,
        problem::{self, Kind, Problem},
    },
    bytes::Bytes,
    core::convert::Infallible,
    futures::{Stream, StreamExt, stream::BoxStream},
    http_body_util::{BodyExt, Full, StreamBody, combinators::UnsyncBoxBody},
    hyper::{
        StatusCode,
        body::{Body, Frame},
        header::{self, HeaderName, HeaderValue},
    },
    mosaik::dynamic::Value,
};

pub(crate) const EVENT_STREAM: &str = "text/event-stream";

pub(crate) type ResponseBody = UnsyncBoxBody<Bytes, Infallible>;
pub(crate) type Response = hyper::Response<ResponseBody>;

pub(crate) enum Reply {
    Nothing,
    Json(String),
    /// JSON with its entity tag.
    Tagged(String, HeaderValue),
    /// The client already has the value with this entity tag.
    Unchanged(HeaderValue),
    Events(BoxStream<'static, Bytes>),
}

impl From<Value> for Reply {
    fn from(value: Value) -> Self {
        Self::Json(json::write(value))
    }
}

pub(crate) fn empty(status: u16) -> Response {
    let mut response = Response::default();
    *response.status_mut() = StatusCode::from_u16(status).expect("the statuses are constants");
    response
}

pub(crate) fn full(status: u16, media_type: &'static str, body: Bytes) -> Response {
    let mut response = empty(status).map(|_| Full::new(body).boxed_unsync());
    set(&mut response, [(header::CONTENT_TYPE, media_type)]);
    response
}

pub(crate) fn tagged(mut response: Response, tag: HeaderValue) -> Response {
    response.headers_mut().insert(header::ETAG, tag);
    response
}

pub(crate) fn events(events: impl Stream<Item = Bytes> + Send + 'static) -> Response {
    let mut response =
        Response::new(StreamBody::new(events.map(|it| Ok(Frame::data(it)))).boxed_unsync());
    // nginx would hold events back.
    let unbuffered = (HeaderName::from_static("x-accel-buffering"), "no");
    set(
        &mut response,
        [(header::CONTENT_TYPE, EVENT_STREAM), unbuffered],
    );
    response
}

pub(crate) fn failed(problem: &Problem) -> Response {
    let mut response = full(
        problem.kind.status(),
        problem::MEDIA_TYPE,
        problem.to_json().into(),
    );
    let header = match problem.kind {
        // RFC 6750, section 3.
        Kind::Unauthenticated if problem.lacks_token => {
            Some((header::WWW_AUTHENTICATE, r#"Bearer realm="mosaik""#))
        }
        Kind::Unauthenticated => Some((
            header::WWW_AUTHENTICATE,
            r#"Bearer realm="mosaik", error="invalid_token""#,
        )),
        Kind::TooMany | Kind::Unavailable => Some((header::RETRY_AFTER, "1")),
        _ => None,
    };
    set(&mut response, header);
    response
}

/// Turns the response to GET into that to HEAD.
pub(crate) fn remove_body(response: &mut Response) {
    let length = core::mem::take(response.body_mut()).size_hint().exact();
    if let Some(length) = length.filter(|it| *it > 0) {
        response
            .headers_mut()
            .insert(header::CONTENT_LENGTH, length.into());
    }
}

pub(crate) fn set(
    response: &mut Response,
    headers: impl IntoIterator<Item = (HeaderName, &'static str)>,
) {
    for (name, value) in headers {
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(value));
    }
}
