//! [`RequestBody`]: reads a request's JSON within the limits, or disposes of the body of a refused request.

use {
    crate::{
        json::Parsed,
        limits::{
            CLIENT_TIMEOUT, ELEMENT_BYTES, MAX_BODY_BYTES, MAX_ELEMENTS, Permit, Resource, Share,
        },
        problem::{Kind, Problem},
    },
    core::time::Duration,
    http_body_util::BodyExt,
    hyper::{
        body::{Body, Incoming},
        header::{CONTENT_ENCODING, EXPECT},
        http::request::Parts,
    },
    mosaik::primitives::text,
    std::sync::Arc,
    tokio::time::timeout,
};

const MAX_DISCARDED_BYTES: u64 = 64 << 10;
const DISCARD_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct RequestBody {
    body: Incoming,
    has_ended: bool,
}

/// Counts the elements of arrays and objects, before parsing allocates them.
fn elements(json: &str) -> usize {
    let (mut count, mut is_quoted, mut is_escaped) = (0, false, false);
    for byte in json.bytes() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_quoted = !is_quoted,
            b',' | b':' | b'[' | b'{' if !is_quoted => count += 1,
            _ => {}
        }
    }
    count
}

impl RequestBody {
    pub(crate) fn new(body: Incoming) -> Self {
        Self {
            has_ended: body.is_end_stream(),
            body,
        }
    }

    /// Reads the rest of a small body, so that the connection can take another request. Returns whether the body has ended.
    pub(crate) async fn discard(mut self, head: &Parts) -> bool {
        let is_small = self
            .body
            .size_hint()
            .upper()
            .is_some_and(|it| it <= MAX_DISCARDED_BYTES);
        // Reading would invite the client to send its body.
        if self.has_ended || !is_small || head.headers.contains_key(EXPECT) {
            return self.has_ended;
        }
        let reading = async {
            while self.body.frame().await.transpose()?.is_some() {}
            Ok::<_, hyper::Error>(())
        };
        matches!(timeout(DISCARD_TIMEOUT, reading).await, Ok(Ok(())))
    }

    /// Reads the body as JSON, whatever its `Content-Type`, because `curl -d` sends another. Returns `None` if it is empty.
    pub(crate) async fn read(
        &mut self,
        head: &Parts,
        share: &Arc<Share>,
    ) -> Result<(Option<Parsed>, Permit), Problem> {
        if head
            .headers
            .get(CONTENT_ENCODING)
            .is_some_and(|it| it != "identity")
        {
            return Err(Kind::Encoded.because("send the body without a Content-Encoding"));
        }
        let too_large =
            || Kind::TooLarge.because(format_args!("a body can have {MAX_BODY_BYTES} bytes"));
        if self.body.size_hint().lower() > MAX_BODY_BYTES as u64 {
            return Err(too_large());
        }
        let (mut bytes, mut memory) = (Vec::new(), share.take(Resource::Memory, 0)?);
        let reading = async {
            while let Some(frame) = self.body.frame().await {
                let frame = frame.map_err(|why| {
                    Kind::Malformed.because(format_args!("the body is incomplete: {why}"))
                })?;
                let part = frame.into_data().unwrap_or_default();
                if bytes.len() + part.len() > MAX_BODY_BYTES {
                    return Err(too_large());
                }
                // The parsed, the converted and the encoded value each hold the bytes again.
                memory.grow(4 * part.len())?;
                bytes.extend_from_slice(&part);
            }
            Ok(())
        };
        let late = |_| {
            Kind::Slow.because(format_args!(
                "the body has taken more than {CLIENT_TIMEOUT:?}"
            ))
        };
        timeout(CLIENT_TIMEOUT, reading).await.map_err(late)??;
        self.has_ended = true;

        let json = text::decode(&bytes)
            .map_err(|why| Kind::Malformed.because(format_args!("the body is not UTF-8: {why}")))?;
        drop(bytes);
        let count = elements(&json);
        if count > MAX_ELEMENTS {
            return Err(
                Kind::TooLarge.because(format_args!("a body can have {MAX_ELEMENTS} elements"))
            );
        }
        memory.grow(count * ELEMENT_BYTES)?;
        let parsed = (!json.trim().is_empty()).then(|| Parsed::new(json));
        Ok((
            parsed
                .transpose()
                .map_err(|why| Kind::Malformed.because(why))?,
            memory,
        ))
    }
}
