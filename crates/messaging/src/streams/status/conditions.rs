//! [`ChannelConditions`]: a condition on how many channels, and of which kind, are connected.

use {
    super::channel::{ActiveChannelsMap, ChannelInfo},
    mosaik_peers::discovery::conditions::conditions,
};

conditions! {
    /// A condition on the connected channels of a producer or consumer.
    ///
    /// The condition is met when at least `minimum_of` channels are connected to peers that match
    /// all tags and predicates. You can await it, or compare it with a `bool`.
    pub struct ChannelConditions on ActiveChannelsMap, peer: ChannelInfo::peer, counts: ChannelInfo::is_connected;
    /// Requires at least `min` channels. Default: 1.
    minimum_of;
    /// Counts only channels to peers that have all of these tags. Repeated calls add tags.
    with_tags;
    /// Counts only channels to peers that meet this predicate. Repeated calls add predicates.
    with_predicate;
    /// Resolves when the condition is met. Never resolves if the producer or consumer is dropped
    /// while the condition is unmet.
    Future;
}
