//! [`ChannelConditions`]: a condition on how many channels, and of which kind, are connected.

use {
    super::channel::{ActiveChannelsMap, ChannelInfo},
    crate::discovery::conditions::conditions,
};

conditions! {
    /// A condition on the connected channels of a producer or consumer.
    ///
    /// It is met when at least as many channels as set with `minimum_of` are connected to peers that
    /// have all the tags and meet all the predicates. You can await it, or compare it with a `bool`.
    pub struct ChannelConditions on ActiveChannelsMap, peer: ChannelInfo::peer, counts: ChannelInfo::is_connected;
    /// Requires at least `min` channels. Default: 1.
    minimum_of;
    /// Counts only channels to peers that have all of these tags, and all tags that were added
    /// before.
    with_tags;
    /// Counts only channels to peers that meet this predicate, and all that were added before.
    with_predicate;
    /// Resolves when the condition is met. If it is not met when the producer or consumer is gone, it
    /// never resolves.
    Future;
}
