//! Trust zones: private networks of attested guests, and the corridors between them.
//!
//! A [`Zone`] admits only the images that its owner lists in a signed [`Manifest`]. A guest
//! [joins](Zone::join) it and gets a [`Member`], which is a [`Network`](crate::Network): streams,
//! functions, groups and collections that are opened on it need no further settings, and its data
//! directory is encrypted. A [`Corridor`] is a chain of zones along which data travels.
//!
//! ```no_run
//! use mosaik::{
//!     Network,
//!     collections::Map,
//!     zones::{Corridor, OwnerKey, Zone},
//! };
//!
//! const OWNER: OwnerKey =
//!     OwnerKey::hex("3b6a27bcceb6a42d62a3a8d02a6f0d73653215771de243a63ac048a18b59da29");
//! const GATEWAY: Zone = Zone::new("gateway", OWNER);
//! const VAULT: Zone = Zone::new("vault", OWNER);
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let network = Network::builder("exchange").open().build().await?;
//! let corridor = Corridor::new("orders", [GATEWAY, VAULT]);
//!
//! // In a guest of the vault:
//! let vault = VAULT.join(&network, None).with_data_dir("/data").await?;
//! let orders = Map::<u64, String>::writer(&vault, "orders");
//! let input = corridor.consumer::<String>(&vault)?;
//!
//! // In a wallet:
//! let entrance = corridor.enter::<String>(&network).await?;
//! # Ok(())
//! # }
//! ```
//!
//! The [`Owner`] founds a zone, updates its manifest and recovers it, usually through the command
//! `mosaik zone`. `docs/zones.md` says what is promised and what enforces it.

pub use mosaik_tee::zones::{
    Corridor, CorridorError, Grace, GuestState, GuestStatus, Image, InvalidKey, JoinBuilder,
    JoinError, MAX_MANIFEST, Manifest, ManifestError, Member, OrderError, Owner, OwnerError,
    OwnerKey, OwnerSecret, Route, Rules, Zone,
};
