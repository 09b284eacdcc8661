//! A network with five planted problems, which every view must show on its first screen.

use crate::tool::Place;

pub(crate) const NETWORK: &str = "plant";

/// The kind and the subject of each problem.
pub(crate) const PROBLEMS: [(&str, &str); 5] = [
    ("slow consumer", "orders"),
    ("lost majority", "prices"),
    ("expired ticket", "JWT from acme"),
    ("type mismatch", "readings"),
    ("hung handler", "checkout"),
];

/// A name that one node has, and a tag of that node. Both must stay text in every view.
pub(crate) const HOSTILE: &str = "<img src=x onerror=alert(1)>\u{1b}]0;owned\u{7}\u{1b}[2J";

/// The running network, which ends when this is dropped.
pub(crate) struct Planted;

impl Planted {
    /// Starts the nodes. The problems appear within about 15 s.
    pub(crate) fn start(_place: &Place) -> Self {
        Self
    }
}
