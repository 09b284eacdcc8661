//! [`Features`]: which additions to the released protocols a server understands.
//!
//! A server publishes its features in its discovery entry, so they are known before any request, for every protocol.
//! A client sends a new field or variant only to a server that has its feature, and a server sends a new kind of answer only to such a request.

/// A set of features. Servers of 0.7.0 and earlier state none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Features(u64);

impl Features {
    pub(crate) const NONE: Self = Self(0);
    /// The server shows and changes the cluster's level and servers.
    pub(crate) const ORDERS: Self = Self(1);
    /// The server reads the sessions and ids of collections' writes, and the ids of claims and verdicts.
    pub(crate) const SESSIONS: Self = Self(2);
    pub(crate) const OWN: Self = Self(Self::ORDERS.0 | Self::SESSIONS.0);
    /// The class of the ticket that carries them.
    pub(crate) const CLASS: &str = "mosaik.features";

    pub(crate) const fn has(self, feature: Self) -> bool {
        self.0 & feature.0 == feature.0
    }

    pub(crate) const fn encode(self) -> [u8; 8] {
        self.0.to_le_bytes()
    }

    /// Ignores the bytes that a later release appends.
    pub(crate) fn decode(bytes: &[u8]) -> Self {
        Self(bytes.first_chunk().copied().map_or(0, u64::from_le_bytes))
    }
}
