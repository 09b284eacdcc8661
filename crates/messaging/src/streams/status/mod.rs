//! The state of the channels between producers and consumers, and ways to wait for it.

mod channel;
mod conditions;
mod stats;
mod when;

pub(crate) use {channel::ChannelsSender, when::Online};
pub use {
    channel::{ActiveChannelsMap, ChannelInfo, State},
    conditions::ChannelConditions,
    stats::Stats,
    when::When,
};
