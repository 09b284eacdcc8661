//! Runs the steps of the pure [`Client`] with real timers and calls.

use {
    core::time::Duration,
    mosaik_peers::util::{PeerId, prefix},
    mosaik_primitives::Digest,
    mosaik_state::request::{Client, Input, ObjectError, Refusal, Repeat, Session, Step, Timeouts},
    tokio::time::{self, Instant},
};

/// How one request reaches a server in its protocol.
pub trait Route: Send {
    type Answer: Send;
    type Error: ObjectError + Send + Sync;

    /// Returns the handle's server, after a handshake if it has none, and whether the request may
    /// be repeated there.
    fn connect(
        &mut self,
        per_server: Duration,
    ) -> impl Future<Output = Result<(PeerId, Repeat), Refusal<Self::Error>>> + Send;

    /// Sends the request once. It `is_repeat` if it is a write that may have run.
    fn send(
        &mut self,
        server: PeerId,
        is_repeat: bool,
    ) -> impl Future<Output = Result<Self::Answer, Refusal<Self::Error>>> + Send;

    /// Makes the handle choose a server again, because this one was unavailable or silent.
    fn disconnect(&mut self, server: PeerId);

    /// Reports that the request has been failing for `elapsed`, and will be attempted again.
    fn report(&mut self, _latest: &Refusal<Self::Error>, _elapsed: Duration) {}
}

/// Returns a session with a random id.
pub fn new_session() -> Session {
    Session::new(u128::from_le_bytes(prefix(&Digest::random())))
}

/// Attempts a request until it has an answer or a final refusal, or its time is up.
pub async fn request<R: Route>(
    route: &mut R,
    timeouts: Timeouts,
) -> Result<R::Answer, Refusal<R::Error>> {
    let refused = |refusal| Input::Refused(refusal, Digest::random().as_bytes()[0]);
    let started = Instant::now();
    let mut client = Client::new(timeouts);
    let mut step = client.handle(Duration::ZERO, Input::Ready);
    let mut chosen = None;
    loop {
        let input = match step {
            Step::Connect {
                timeout,
                per_server,
            } => match time::timeout(timeout, route.connect(per_server)).await {
                Ok(Ok((server, repeat))) => {
                    chosen = Some(server);
                    Input::Connected(repeat)
                }
                Ok(Err(refusal)) => refused(refusal),
                Err(_) => Input::TimedOut,
            },
            Step::Send { timeout, is_repeat } => {
                let server = chosen.expect("the client connects before it sends");
                let refusal = match time::timeout(timeout, route.send(server, is_repeat)).await {
                    Ok(Ok(answer)) => return Ok(answer),
                    Ok(Err(refusal)) => Some(refusal),
                    Err(_) => None,
                };
                if !refusal.as_ref().is_some_and(Refusal::is_final) {
                    route.disconnect(server);
                }
                refusal.map_or(Input::TimedOut, refused)
            }
            Step::Wait(delay) => {
                if let Some(latest) = client.latest() {
                    route.report(latest, started.elapsed());
                }
                time::sleep(delay).await;
                Input::Ready
            }
            Step::Fail(refusal) => return Err(refusal),
        };
        step = client.handle(started.elapsed(), input);
    }
}
