//! [`admit`]: the order of a server's checks around every request to an object.

use {
    super::Refusal,
    crate::{cluster::Stamp, collections::planted::planted},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// The only request that may lead a client to a later epoch or generation.
    Handshake,
    Read,
    /// A request that may wait for changes, during which the client can lose its rights.
    Poll,
    Write,
}

/// One request on a server. Topics, collections and administration each implement this once.
pub trait Request: Send {
    type Answer: Send;
    type Error: Send;

    fn class(&self) -> Class;

    /// Returns the stamp of the server's data, which has the object's generation after [`open`](Self::open).
    /// Fails if the server may not serve, or the stamp [does not meet](Stamp::meets) the client's.
    fn stamp(
        &self,
        expected: Option<Stamp>,
        is_handshake: bool,
    ) -> Result<Option<Stamp>, Refusal<Self::Error>>;

    fn check_grants(&mut self) -> impl Future<Output = Result<(), Refusal<Self::Error>>> + Send;

    /// Finds or creates the object.
    fn open(&mut self) -> impl Future<Output = Result<(), Refusal<Self::Error>>> + Send {
        async { Ok(()) }
    }

    /// Checks the client against the object's own ticket rules.
    fn check_tickets(&mut self) -> impl Future<Output = Result<(), Refusal<Self::Error>>> + Send;

    /// Fails if another object has the name. A write takes a free name. Only collections can share one.
    fn check_name(&mut self) -> impl Future<Output = Result<(), Refusal<Self::Error>>> + Send {
        async { Ok(()) }
    }

    /// Runs the request on the data that has this stamp. Is called at most once.
    fn execute(
        &mut self,
        stamp: Option<Stamp>,
    ) -> impl Future<Output = Result<Self::Answer, Refusal<Self::Error>>> + Send;
}

/// Checks and runs a request from a client that has `expected` this data. Returns the answer with the stamp of its data.
pub async fn admit<R: Request>(
    request: &mut R,
    expected: Option<Stamp>,
) -> Result<(Option<Stamp>, R::Answer), Refusal<R::Error>> {
    let class = request.class();
    // The client of another cluster must not create an object, nor be judged by this cluster's grants.
    request.stamp(expected, true)?;
    if !planted("skips-grants") {
        request.check_grants().await?;
    }
    request.open().await?;
    let before = request.stamp(
        expected,
        class == Class::Handshake || planted("takes-stale-stamps"),
    )?;
    if !planted("skips-tickets") {
        request.check_tickets().await?;
    }
    if class == Class::Write {
        request.check_name().await?;
    }

    let answer = request.execute(before).await?;

    if class == Class::Poll && !planted("trusts-earlier-rights") {
        request.check_grants().await?;
        request.check_tickets().await?;
    }
    // A read brings the replica up to date, so only now does it show whether the name has moved.
    if matches!(class, Class::Read | Class::Poll) {
        request.check_name().await?;
    }
    if planted("trusts-earlier-stamp") {
        return Ok((before, answer));
    }
    // The data may have been restored or dropped while the request ran.
    let after = request.stamp(before, false);
    Ok((
        after.map_err(|refusal| refusal.final_if(false).uncertain(class == Class::Write))?,
        answer,
    ))
}
