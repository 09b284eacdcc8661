//! [`Receipt`]: what has become of a published item.

/// The result of [`Publish::send_with_receipt`](crate::Publish::send_with_receipt).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Receipt {
    /// The item's offset, or that of the earlier item which it repeats.
    pub offset: u64,
    /// Whether the topic already had the item's id, and so has stored nothing. The publisher's own
    /// retries do not count.
    ///
    /// It is `None` if the server cannot tell, because it has loaded a
    /// snapshot between two attempts at this request.
    pub is_repeat: Option<bool>,
}

impl Receipt {
    /// Creates a receipt. `end` is the topic's end offset before the item, if known. It is advanced
    /// past the item if that is new.
    pub(super) fn new(offset: u64, has_id: bool, end: &mut Option<u64>) -> Self {
        let is_repeat = if has_id {
            end.map(|end| offset < end)
        } else {
            Some(false)
        };
        *end = end.map(|end| end.max(offset.saturating_add(1)));
        Self { offset, is_repeat }
    }
}
