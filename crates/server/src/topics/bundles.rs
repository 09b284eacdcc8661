//! Answers a bundle: several requests of one client node, to any topics, in one call (ADR 51).
//!
//! Each request is checked and answered as if it had come alone. All of them may be repeated, so
//! the reply need not wait for a slow topic.

use {
    super::TopicServer,
    bytes::Bytes,
    core::time::Duration,
    futures::{FutureExt, StreamExt, stream::FuturesUnordered},
    mosaik_node::cluster::positional::{Message, Received},
    mosaik_peers::peer::PeerInfo,
    mosaik_primitives::{Datum, sharing},
    mosaik_topics::{
        Error,
        wire::{Call, MAX_BUNDLED, Refusal, Replies},
    },
    tokio::time::{Instant, timeout_at},
};

/// How long the first answer waits for the others, unless it has itself taken longer.
const BUNDLE_GRACE: Duration = Duration::from_millis(100);
/// The answers that follow this many bytes are left out.
const MAX_REPLY_BYTES: usize = 4 << 20;

/// Runs the requests together. Those that are left out may have taken effect.
async fn gather(
    requests: impl Iterator<Item = impl Future<Output = Result<Bytes, Refusal>>>,
) -> Replies {
    // Box each request first, because the set would move its 3 KB three times.
    let mut running: FuturesUnordered<_> = requests
        .enumerate()
        .map(|(index, request)| Box::pin(request).map(move |reply| (index, reply)))
        .collect();
    let (started, mut replies, mut bytes) = (Instant::now(), vec![None; running.len()], 0);
    let mut next = running.next().await;
    let deadline = Instant::now() + started.elapsed().max(BUNDLE_GRACE);
    while let Some((index, reply)) = next.filter(|_| bytes < MAX_REPLY_BYTES) {
        bytes += reply.as_ref().map_or(0, Bytes::len);
        replies[index] = Some(reply);
        next = timeout_at(deadline, running.next()).await.ok().flatten();
    }
    let left_out = || Err(Refusal::unconfirmed("the topic has not answered in time"));
    replies
        .into_iter()
        .map(|reply| reply.unwrap_or_else(left_out))
        .collect()
}

impl TopicServer {
    pub(super) async fn reply_to_all(
        &self,
        calls: Vec<Bytes>,
        client: &PeerInfo,
    ) -> Result<Replies, Refusal> {
        let malformed = || Refusal::from(Error::invalid("malformed request"));
        if calls.len() > MAX_BUNDLED {
            return Err(malformed());
        }
        let requests = calls.into_iter().map(|call| async move {
            let Ok(call) = sharing::from_buffer(&call, || Received::<Call>::decode(&call));
            let call = call.known()?;
            if !call.request.fits_a_bundle() {
                return Err(malformed());
            }
            Message(self.reply(call, client, false).await?)
                .encode()
                .map_err(|error| Refusal::unconfirmed(error.to_string()))
        });
        Ok(gather(requests).await)
    }
}

#[tokio::test(start_paused = true)]
async fn a_reply_waits_for_no_slow_topic_and_has_a_bounded_size() {
    const HALF: usize = MAX_REPLY_BYTES / 2;
    // Each request's time in milliseconds and size, which of them are answered, and how long that
    // takes.
    for (requests, answered, millis) in [
        ([(1, 1), (3, 1), (2, 1)], [true; 3], 3),
        ([(2_000, 1), (1, 1), (50, 1)], [false, true, true], 101),
        ([(300, 1), (500, 1), (700, 1)], [true, true, false], 600),
        ([(3, HALF), (1, HALF), (2, HALF)], [false, true, true], 3),
    ] {
        let started = Instant::now();
        let replies = gather(requests.into_iter().map(|(millis, len)| async move {
            tokio::time::sleep(Duration::from_millis(millis)).await;
            Ok(vec![0; len].into())
        }))
        .await;
        assert_eq!(started.elapsed().as_millis(), millis);
        for (reply, is_answered) in replies.iter().zip(answered) {
            assert!(matches!(
                (reply, is_answered),
                (Ok(_), true)
                    | (
                        Err(Refusal {
                            may_have_run: true,
                            ..
                        }),
                        false
                    )
            ));
        }
    }
}
