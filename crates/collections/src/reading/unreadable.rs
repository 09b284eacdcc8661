//! [`Unreadable`]: an entry that this program cannot decode.

use {
    crate::Key,
    core::fmt,
    mosaik_peers::primitives::Digest,
    parking_lot::Mutex,
    std::{collections::HashSet, sync::Arc},
};

/// Maximum number of characters of a key in a message.
const SHOWN_KEY_CHARS: usize = 128;
/// Maximum number of unreadable entries that a handle logs.
const MAX_LOGGED: usize = 16;

/// An entry that exists, but that this program cannot decode. Usually another version of the
/// program wrote it, for example with an enum variant that this version lacks.
///
/// | method | for an unreadable entry |
/// |---|---|
/// | `try_get`, `try_read`, `try_iter` and the other `try_` methods, [`Changes::with_unreadable`](crate::Changes::with_unreadable) | return this error |
/// | `get_strong`, `read_strong`, `update`, `compare_exchange`, a transaction's `expect`, and writes that would replace it | fail with [`Error::Unreadable`](crate::Error::Unreadable) |
/// | `len`, `contains_key`, `is_some`, `remove`, `clear` | treat it like any other entry |
/// | `changes` | yields [`Update::Unreadable`](crate::Update::Unreadable) |
/// | `get`, `read`, `iter`, `range` and others that cannot fail | panic, and name their `try_` form |
///
/// A [`lossy`](crate::Map::lossy) handle replaces such entries, and leaves them out
/// instead of panicking. It logs at most 16 of them, each once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unreadable(Arc<Details>);

#[derive(Debug, PartialEq, Eq)]
struct Details {
    /// The entry as messages name it.
    subject: String,
    key: Option<Vec<u8>>,
    index: Option<u64>,
    written_as: Option<String>,
    reason: String,
}

/// Where an item is in its collection.
#[derive(Clone, Copy)]
pub(crate) enum Place {
    /// The item has neither a key nor an index.
    Only,
    Index(u64),
    /// The item has a key, which the function formats.
    Key(fn(&[u8]) -> String),
}

impl Place {
    pub(crate) fn key<K: Key>() -> Self {
        Self::Key(show::<K>)
    }

    /// Names the item with this encoded key in a message.
    pub(crate) fn subject(self, key: &[u8]) -> String {
        match self {
            Self::Only => "the value".to_owned(),
            Self::Index(index) => format!("the value at index {index}"),
            Self::Key(show) => format!("the entry with key {}", show(key)),
        }
    }
}

/// Formats a key as JSON, because keys need not implement `Debug`, or else as escaped bytes.
fn show<K: Key>(bytes: &[u8]) -> String {
    let key = K::decode(bytes).ok();
    let json = key.and_then(|key| key.inspect(serde_json::value::Serializer).ok());
    let text = json.map_or_else(
        || format!("b\"{}\"", bytes.escape_ascii()),
        |json| json.to_string(),
    );
    match text.char_indices().nth(SHOWN_KEY_CHARS) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text,
    }
}

impl Unreadable {
    pub(crate) fn new(
        place: Place,
        key: &[u8],
        written_as: Option<String>,
        reason: String,
    ) -> Self {
        Self(Arc::new(Details {
            subject: place.subject(key),
            key: matches!(place, Place::Key(_)).then(|| key.to_vec()),
            index: match place {
                Place::Index(index) => Some(index),
                Place::Only | Place::Key(_) => None,
            },
            written_as,
            reason,
        }))
    }

    /// Returns the entry's key, or `None` if it has none or it cannot be decoded. `K` must be the
    /// collection's key type.
    pub fn key<K: Key>(&self) -> Option<K> {
        K::decode(self.0.key.as_ref()?).ok()
    }

    /// Returns the entry's index, if it is in a vector.
    pub fn index(&self) -> Option<u64> {
        self.0.index
    }

    /// Returns the name of the Rust type that wrote the value, if it is known.
    pub fn written_as(&self) -> Option<&str> {
        self.0.written_as.as_deref()
    }

    /// Describes why decoding failed.
    pub fn reason(&self) -> &str {
        &self.0.reason
    }
}

impl fmt::Display for Unreadable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cannot read {}", self.0.subject)?;
        if let Some(name) = self.written_as() {
            write!(f, ", which was written as {name:?}")?;
        }
        write!(f, ": {}", self.reason())
    }
}

impl core::error::Error for Unreadable {}

/// Logs the unreadable entries that a handle leaves out.
pub(crate) struct UnreadableLog {
    pub(super) group: String,
    /// The hashes of the logged entries' keys, with their indices.
    logged: Mutex<HashSet<(Digest, Option<u64>)>>,
}

impl UnreadableLog {
    pub(crate) fn new(group: String) -> Self {
        Self {
            group,
            logged: Mutex::default(),
        }
    }

    /// Turns an error into `None`, and logs it.
    pub(crate) fn hide<T>(&self, read: Result<T, Unreadable>) -> Option<T> {
        read.inspect_err(|unreadable| self.log(unreadable)).ok()
    }

    pub(crate) fn log(&self, unreadable: &Unreadable) {
        let key = Digest::hash(unreadable.0.key.as_deref().unwrap_or_default());
        let mut logged = self.logged.lock();
        let is_new = logged.len() < MAX_LOGGED && logged.insert((key, unreadable.index()));
        let count = logged.len();
        drop(logged);
        if is_new {
            let more = match count {
                MAX_LOGGED => ", and further ones are not logged",
                _ => "",
            };
            error!(collection = %self.group, "{unreadable}; it is left out{more}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unreadable<K: Key>(key: &K) -> Unreadable {
        let key = key.encode().expect("the key encodes");
        Unreadable::new(Place::key::<K>(), &key, None, "why".to_owned())
    }

    #[test]
    fn logged_keys_are_bounded() {
        let hidden = UnreadableLog::new(String::new());
        for key in 0..MAX_LOGGED * 2 {
            assert_eq!(hidden.hide::<()>(Err(unreadable(&key))), None);
        }
        assert_eq!(hidden.logged.lock().len(), MAX_LOGGED);
    }

    #[test]
    fn keys_are_escaped_and_shortened_in_messages() {
        let text = unreadable(&"\né".repeat(1_000)).to_string();
        assert!(text.starts_with("cannot read the entry with key \"\\né"));
        assert!(text.ends_with("...: why") && text.len() < 256, "{text}");
    }
}
