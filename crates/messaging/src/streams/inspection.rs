//! Helpers for the reports of producers and consumers.

use {
    super::status::ChannelInfo,
    mosaik_peers::{
        primitives::Datum,
        util::{
            PeerId, StreamId,
            inspection::{node, report::FlowReport},
            report,
        },
    },
    mosaik_primitives::{shape::Shape, stable_type_name},
    std::io::Write,
};

const MAX_TYPE_BYTES: usize = 512;

/// Returns the default id for streams of `D`, which reports show as the name of `D`.
pub(super) fn default_id<D: Datum>() -> StreamId {
    D::derived_stream_id().named(&stable_type_name::<D>())
}

/// Describes an item type. The shape may come from a peer, and a small recursive one has a huge
/// description, so the text is cut off while it is written.
pub(super) fn item_type(shape: Option<&Shape>) -> String {
    let Some(shape) = shape else {
        return "opaque".to_owned();
    };
    let mut buffer = [0; MAX_TYPE_BYTES];
    let mut free = &mut buffer[..];
    let end = if write!(free, "{shape}").is_ok() {
        ""
    } else {
        "…"
    };
    let len = MAX_TYPE_BYTES - free.len();
    String::from_utf8_lossy(&buffer[..len]).into_owned() + end
}

pub(super) fn flow(peer: &PeerId, channel: &ChannelInfo, lag: u64) -> FlowReport {
    report!(FlowReport {
        peer: node(peer),
        items: channel.stats.datums() as u64,
        bytes: channel.stats.bytes() as u64,
        lag,
        lost: channel.stats.missed() as u64,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_description_of_a_large_type_is_cut_off() {
        let fields = (0..12).map(|n| format!("{}{n}: u8", "long".repeat(15)));
        let text = format!("{{ {} }}", fields.collect::<Vec<_>>().join(", "));
        let described = item_type(Some(&text.parse().unwrap()));
        assert!(described.starts_with("{ long") && described.ends_with('…'));
        assert_eq!(described.len(), MAX_TYPE_BYTES + '…'.len_utf8());
    }
}
