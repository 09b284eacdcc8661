//! [`Filter`]: selects items by their keys.

use {
    super::{Draft, Refusal, hash},
    core::fmt,
    serde::{Deserialize, Serialize},
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Filter {
    Key(Vec<u8>),
    Prefix(Vec<u8>),
}

impl Filter {
    fn bytes(&self) -> &[u8] {
        let (Self::Key(bytes) | Self::Prefix(bytes)) = self;
        bytes
    }

    pub fn check(&self) -> Result<(), Refusal> {
        // Refuse an empty filter, so that an unset variable does not select every tenant's items.
        if self.bytes().is_empty() {
            return Err(Refusal::invalid("a filter's key or prefix is empty"));
        }
        Draft::check(self.bytes(), &[])
    }

    pub fn selects(&self, key: &[u8]) -> bool {
        match self {
            Self::Key(wanted) => key == wanted,
            Self::Prefix(prefix) => key.starts_with(prefix),
        }
    }

    pub(super) fn tag(&self) -> u32 {
        hash(self.bytes()) as u32
    }
}

impl fmt::Display for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self {
            Self::Key(_) => "key",
            Self::Prefix(_) => "key prefix",
        };
        write!(f, "the {kind} {:?}", String::from_utf8_lossy(self.bytes()))
    }
}
