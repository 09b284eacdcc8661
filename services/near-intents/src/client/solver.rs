//! [`Solver`]: quotes for users' requests.

use {
    super::{Error, Filter, Request, Requests, Signer, Tracker, connections::Connections, signer},
    crate::{
        Credentials, Market,
        calls::{Call, Party},
        messages::Bid,
    },
    mosaik::Network,
    near_intents_core::{Amounts, Hash, Intent, Refusal, auction::Exact},
};

/// An account that competes for users' trades. Clones share one connection.
#[derive(Clone, Debug)]
pub struct Solver<S = Credentials> {
    connections: Connections,
    signer: S,
}

impl<S: Signer> Solver<S> {
    /// Binds to a market, and checks that it has a leader and admits this node as a solver.
    ///
    /// A market on a real chain must have an `auctioneer_key`. Keep `network` while using the handle.
    pub async fn bind(network: &Network, market: &Market, signer: S) -> Result<Self, Error> {
        let connections = Connections::open(network, market, Party::Solver).await?;
        Ok(Self {
            connections,
            signer,
        })
    }

    /// Follows a quote by its hash, for example after a restart.
    pub async fn follow(&self, hash: Hash) -> Result<Tracker, Error> {
        self.connections.follow(hash).await
    }

    /// Subscribes to the requests that pass `filter`, and returns once an auctioneer sends them.
    pub async fn requests(&self, filter: Filter) -> Result<Requests, Error> {
        Requests::open(self.connections.clone(), filter).await
    }

    /// Signs a binding quote, and returns once a majority of the auctioneers has stored it. In a
    /// Byzantine market, the quote is sealed, and this returns when its window closes.
    ///
    /// `price` is the side that the request leaves open: how much of `token_out` the solver pays for
    /// [`Exact::In`], or how much of `token_in` it charges for [`Exact::Out`]. The solver's balances change
    /// by exactly these amounts.
    pub async fn quote(&self, request: &Request, price: u128) -> Result<Tracker, Error> {
        let (gets, mut gives) = match request.amount {
            Exact::In(amount) => (amount, price),
            Exact::Out(amount) => (price, amount),
        };
        let mut bonus = None;
        // The user has signed for a fixed amount, so the rest is a transfer, which costs no fee.
        if let Some(user) = &request.user
            && gives != request.min_amount_out
        {
            let extra = gives
                .checked_sub(request.min_amount_out)
                .ok_or(Refusal::DoesNotMatch)?;
            let mut tokens = Amounts::default();
            tokens
                .add(&request.token_out, extra)
                .ok_or(Refusal::Balance)?;
            bonus = Some(Intent::Transfer {
                receiver_id: user.clone(),
                tokens,
            });
            gives -= extra;
        }
        let swap = signer::swap((&request.token_out, gives), (&request.token_in, gets))?;
        let intents = [swap].into_iter().chain(bonus).collect();
        let connection = (self.connections).of_pair(&request.token_in, &request.token_out);
        let quote = connection
            .sign(&self.signer, intents, request.valid_for)
            .await?;
        let bid = Bid {
            intent: request.id,
            signed: quote.signed().to_json(),
        };
        Tracker::start(connection, quote.hash(), Call::Bid(bid)).await
    }
}
