//! [`User`]: asks for quotes, and signs and publishes intents.

use {
    super::{Error, Signer, Tracker, connections::Connections, signer},
    crate::{
        Credentials, Market,
        calls::{Answer, Call, Party},
        messages,
    },
    mosaik::{Network, UniqueId},
    near_intents_core::{
        Deadline, Hash, Intent, Payload, TokenId, Verified,
        auction::{Exact, Request, Terms},
    },
    serde::{Deserialize, Serialize},
    std::time::Duration,
};

/// How long quotes and the orders that accept them are valid.
pub(super) const VALIDITY: Duration = Duration::from_mins(1);

/// A solver's quote. Amounts are in each token's smallest unit, and include the contract's fee.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Offer {
    /// The quote's hash.
    pub quote: Hash,
    /// The token that the user gives.
    pub token_in: TokenId,
    /// The amount that the user gives.
    pub amount_in: u128,
    /// The token that the user gets.
    pub token_out: TokenId,
    /// The amount that the user gets.
    pub amount_out: u128,
    /// When the quote expires.
    pub deadline: Deadline,
}

/// A signed intent, which executes at most once however often it is published.
///
/// To survive a crash, save the order before publishing it, and publish it again after the restart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
#[must_use = "an order does nothing until it is published"]
pub struct Order {
    /// The signed message.
    pub message: Verified,
    /// Conditions on the match, which the signature does not cover.
    pub terms: Terms,
}

impl Order {
    /// Returns the intent's hash.
    pub fn hash(&self) -> Hash {
        self.message.hash()
    }
}

/// Wraps a message that was signed elsewhere.
impl From<Verified> for Order {
    fn from(message: Verified) -> Self {
        Self {
            message,
            terms: Terms::default(),
        }
    }
}

/// An account that trades in a market. Clones share one connection.
#[derive(Clone, Debug)]
pub struct User<S = Credentials> {
    connections: Connections,
    signer: S,
}

impl<S: Signer> User<S> {
    /// Binds to a market, and checks that it has a leader and admits this node as a user.
    ///
    /// A market on a real chain must have an `auctioneer_key`. Keep `network` while using the handle.
    pub async fn bind(network: &Network, market: &Market, signer: S) -> Result<Self, Error> {
        let connections = Connections::open(network, market, Party::User).await?;
        Ok(Self {
            connections,
            signer,
        })
    }

    /// Follows an intent by its hash, for example after a restart.
    pub async fn follow(&self, hash: Hash) -> Result<Tracker, Error> {
        self.connections.follow(hash).await
    }

    /// Asks the solvers for quotes, and returns them best first when the market's window closes.
    pub async fn quotes(
        &self,
        token_in: &TokenId,
        token_out: &TokenId,
        amount: Exact,
    ) -> Result<Vec<Offer>, Error> {
        let request = Request {
            // The auctioneer fills this in.
            requester: Hash([0; 32]),
            random: UniqueId::random().as_bytes().as_chunks().0[0],
            asset_in: token_in.clone(),
            asset_out: token_out.clone(),
            amount,
            min_deadline_ms: VALIDITY.as_millis() as u64,
            wait_ms: u64::MAX,
        };
        let connection = self.connections.of_pair(token_in, token_out);
        let Answer::Offers(offers) = connection.call(Call::Ask(request)).await? else {
            return Err(Error::unexpected());
        };
        let offers = offers.into_iter().map(|it| Offer {
            quote: it.quote,
            token_in: token_in.clone(),
            amount_in: it.amount_in,
            token_out: token_out.clone(),
            amount_out: it.amount_out,
            deadline: it.deadline,
        });
        // `sign_offer` must not sign another amount than the program asked for.
        Ok(offers
            .filter(|it| [Exact::In(it.amount_in), Exact::Out(it.amount_out)].contains(&amount))
            .collect())
    }

    /// Signs an order that is matched at once with this offer, or else refused.
    pub async fn sign_offer(&self, offer: &Offer) -> Result<Order, Error> {
        let (gives, gets) = (
            (&offer.token_in, offer.amount_in),
            (&offer.token_out, offer.amount_out),
        );
        let mut order = self.sign_swap(gives, gets, VALIDITY).await?;
        order.terms.quotes.push(offer.quote);
        Ok(order)
    }

    /// Signs a limit order, which waits for a counterparty that pays at least `gets`.
    pub async fn sign_swap(
        &self,
        gives: (&TokenId, u128),
        gets: (&TokenId, u128),
        valid_for: Duration,
    ) -> Result<Order, Error> {
        self.sign(vec![signer::swap(gives, gets)?], valid_for).await
    }

    /// Signs any intents, such as transfers, with a new nonce.
    ///
    /// Fails with [`AcrossShards`](crate::Refusal::AcrossShards) if their trades need several of the market's shards.
    pub async fn sign(&self, intents: Vec<Intent>, valid_for: Duration) -> Result<Order, Error> {
        (self.connections.of_intents(&intents)?)
            .sign(&self.signer, intents, valid_for)
            .await
            .map(Order::from)
    }

    /// Publishes an order, and returns once a majority of the auctioneers has stored it.
    ///
    /// If the call is cancelled, the order may or may not have been accepted.
    pub async fn publish(&self, order: &Order) -> Result<Tracker, Error> {
        let sent = messages::Order {
            signed: order.message.signed().to_json(),
            terms: order.terms.clone(),
        };
        let (hash, publish) = (order.hash(), Call::Publish(sent.into()));
        match order.message.payload().intents.as_slice() {
            [] => self.connections.cancel(hash, publish).await,
            intents => Tracker::start(self.connections.of_intents(intents)?, hash, publish).await,
        }
    }

    /// Cancels an order. Fails with [`NonceUsed`](crate::Refusal::NonceUsed) if it is matched already.
    ///
    /// The tracker follows the cancellation. Until that settles, others who hold the order can still
    /// execute it directly on the chain.
    pub async fn cancel(&self, order: &Order) -> Result<Tracker, Error> {
        let payload = Payload {
            intents: Vec::new(),
            ..order.message.payload().clone()
        };
        self.publish(&signer::sign(&self.signer, &payload).await?.into())
            .await
    }
}
