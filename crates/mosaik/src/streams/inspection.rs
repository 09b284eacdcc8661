//! What producers and consumers share when they report on themselves.

use {
    super::status::ChannelInfo,
    crate::{
        primitives::Datum,
        util::{
            PeerId, StreamId,
            inspection::{node, report::FlowReport},
        },
    },
    mosaik_primitives::shape::Shape,
};

/// Returns the default id for streams of `D`, which reports show as the name of `D`.
pub(super) fn default_id<D: Datum>() -> StreamId {
    D::derived_stream_id().named(core::any::type_name::<D>())
}

pub(super) fn item_type(shape: Option<&Shape>) -> String {
    shape.map_or_else(|| "opaque".to_owned(), ToString::to_string)
}

pub(super) fn flow(peer: &PeerId, channel: &ChannelInfo, lag: u64) -> FlowReport {
    FlowReport {
        peer: node(peer),
        items: channel.stats.datums() as u64,
        bytes: channel.stats.bytes() as u64,
        lag,
        lost: channel.stats.missed() as u64,
    }
}
