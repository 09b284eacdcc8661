//! How a node reaches the servers.
//!
//! The `driver` sends a request of any protocol until it has an answer. The `locator` chooses
//! servers of the node's cluster. `orders` is the route of requests about the cluster itself, and
//! `permits` asks for the grants of the node's peers. On a
//! node with the role `client`, `registration` asks the servers to keep its groups, and `redialing`
//! finds them again. `handshakes` and `queue` have what the protocols' handles share.

mod driver;
pub mod handshakes;
mod locator;
mod orders;
mod permits;
pub mod queue;
mod redialing;
mod registration;

use super::{
    ClusterId, Copies, INTERVAL, Named, Refusal, Role, Settings, copies, keeper::advertised_by,
    kept, positional, refusals, role, wire,
};
pub use {
    driver::{Route, new_session, request},
    locator::{Located, Locator},
    orders::send_order,
    registration::Registrar,
};
pub(super) use {permits::follow_permits, registration::start};
