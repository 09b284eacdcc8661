//! [`ValueError`]: why a value does not fit a shape, and where.

use {
    super::Value,
    crate::shape::Shown,
    core::fmt::{self, Display},
};

/// The maximum length of a value that is quoted in a message, in characters.
const QUOTED_CHARS: usize = 48;

/// The error returned for text that is not JSON, and for a value that does not fit a shape.
///
/// The message starts with the path to the field: `items[2].price: expected u64, found "x"`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValueError {
    path: String,
    reason: String,
}

impl ValueError {
    pub(crate) fn new(reason: impl Display) -> Self {
        Self {
            path: String::new(),
            reason: reason.to_string(),
        }
    }

    /// Returns the path to the field, such as `items[2].price`. It is empty for the whole value.
    pub fn path(&self) -> &str {
        self.path.strip_prefix('.').unwrap_or(&self.path)
    }

    /// Returns the message without the path.
    pub fn reason(&self) -> &str {
        &self.reason
    }

    pub(super) fn in_field(mut self, name: &str) -> Self {
        self.path = format!(".{}{}", Shown(name), self.path);
        self
    }

    /// Prepends a position or a key to the path.
    pub(super) fn at(mut self, index: impl Display) -> Self {
        self.path = format!("[{index}]{}", self.path);
        self
    }
}

impl Display for ValueError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.path() {
            "" => f.write_str(&self.reason),
            path => write!(f, "{path}: {}", self.reason),
        }
    }
}

impl core::error::Error for ValueError {}

/// Returns the beginning of a value's JSON.
pub(super) fn quoted(value: &Value) -> String {
    let json = value.to_json();
    match json.char_indices().nth(QUOTED_CHARS) {
        Some((end, _)) => format!("{}...", &json[..end]),
        None => json,
    }
}
