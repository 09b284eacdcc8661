//! What every server does, whichever objects it keeps. Each module adds methods to [`Keeper`].
//!
//! | subject | modules |
//! |---|---|
//! | the checks that admission calls | `cluster` (stamps), `grants`, `objects` (names), `quorums` |
//! | the keepers' function | `requests`, `describing`, `orders`, `operator`, `level` |
//! | repairs under `server:N` | `survey`, `planning`, `plan`, `readiness` |
//! | placement | `holding`, `releasing` |
//! | background tasks | `keeper`, `machines`, `erasing`, `logs`, `noting`, `recoveries`, `conflicts`, `spreading` |
//! | backups of a spread cluster | `cut` |
//! | the backup location | `offsite`, `revocations` |
//! | reports | `problems` |

mod backoff;
mod cluster;
mod conflicts;
mod cut;
#[doc(hidden)]
mod describing;
mod erasing;
#[doc(hidden)]
mod grants;
#[doc(hidden)]
mod handle;
#[doc(hidden)]
mod holding;
mod level;
mod logs;
mod machines;
mod noting;
mod objects;
pub(crate) mod offsite;
mod operator;
mod orders;
mod plan;
#[doc(hidden)]
mod planning;
#[doc(hidden)]
mod problems;
mod quorums;
#[doc(hidden)]
mod readiness;
mod recoveries;
mod releasing;
#[doc(hidden)]
mod requests;
pub(crate) mod revocations;
mod spreading;
mod survey;

use super::{
    Copies, INTERVAL, Locator, Named, Refusal, Role, RoleError, Settings, kept, kept_of,
    positional, refusals, registry, role, wire,
};
pub(super) use conflicts::advertised_by;
pub use {
    cluster::ClusterId,
    level::{FeatureLevel, ServerLevel},
};
pub use {handle::Keeper, requests::CollectionHost};
