//! Uploads the histories of the shards that this server leads (ADR 82).
//!
//! A history is of use only after a backup. So where the location's history begins anew, or a
//! version is activated, the uploader leaves a *wish*, and the registry's leader makes a backup early.

use {
    super::{
        Backups, blocking,
        catalog::{Backup, Catalog, Epoch},
        location::{Listing, Mode},
        manifest::Manifest,
        pieces::{self, Piece},
        sealing,
    },
    crate::failure::Failure,
    bytes::Bytes,
    core::{cell::RefCell, convert::Infallible, future::pending, time::Duration},
    mosaik::{
        Network,
        futures::future::join_all,
        machines::archive::{Source, Step},
        network::control::{Membership, Owner},
    },
    std::collections::BTreeMap,
    tokio::time::{Instant, sleep, sleep_until},
};

/// The time between the uploads of a busy shard. Each is a request that a bucket charges for.
const INTERVAL: Duration = Duration::from_secs(2);
const WISH_INTERVAL: Duration = Duration::from_secs(5);
const PIECE_BYTES: usize = 4 << 20;
/// A new folder begins this many entries back, so that it usually reaches an existing backup.
const LEAD_ENTRIES: u64 = 4_096;

/// Why uploads fail, by shard.
pub(super) type Failures = RefCell<BTreeMap<String, String>>;

/// How far one shard's history has been uploaded.
struct Shipped {
    epoch: Epoch,
    folder: String,
    next: u64,
    /// Whether the location has the entry before `next`.
    is_continued: bool,
    /// The version after that entry, or 0.
    version: u32,
    /// The wish for the backup that ends a gap, until that has been made.
    gap: Option<String>,
}

impl Backups {
    pub(super) async fn ship_histories(
        &self,
        network: &Network,
        sources: Vec<Source>,
        failures: &Failures,
    ) -> Infallible {
        let shards = sources.into_iter().map(async |source| {
            let (label, mut shipped) = (source.label(), None);
            while !source.has_ended() {
                let due = Instant::now() + INTERVAL;
                match self.ship(network, &source, &mut shipped).await {
                    Ok(()) => failures.borrow_mut().remove(&label),
                    Err(why) => failures.borrow_mut().insert(label.clone(), why.to_string()),
                };
                sleep_until(due).await;
            }
            failures.borrow_mut().remove(&label);
        });
        join_all(shards).await;
        pending().await
    }

    /// Returns where this server must upload a shard's history now, if it must.
    fn destination(&self, network: &Network, source: &Source) -> Option<(Epoch, String)> {
        let ((group, lineage), own) = (source.led()?, Membership::of(network)?);
        let owns_location = self.shown.borrow().owner == Owner::Cluster(own.cluster);
        let epoch = Epoch::new(own.epoch.filter(|_| owns_location)?);
        Some((epoch, pieces::folder(&group, &lineage)))
    }

    /// Uploads the entries that the shard has so far.
    async fn ship(
        &self,
        network: &Network,
        source: &Source,
        shipped: &mut Option<Shipped>,
    ) -> Result<(), Failure> {
        let (end, destination) = (source.index(), self.destination(network, source));
        shipped.take_if(|known| destination != Some((known.epoch, known.folder.clone())));
        let shipped = match (shipped, destination.clone()) {
            (Some(shipped), _) => shipped,
            (unknown, Some((epoch, folder))) => {
                unknown.insert(self.resume(epoch, folder, end).await?)
            }
            (None, None) => return Ok(()),
        };
        while shipped.next <= end {
            let steps = source.steps(shipped.next, PIECE_BYTES).await;
            // The entries of another lineage must not get into this folder.
            if self.destination(network, source) != destination {
                break;
            }
            let steps = steps?;
            if steps.is_empty() {
                break;
            }
            self.put_piece(shipped, steps).await?;
        }
        if let Some(wish) = &shipped.gap
            && self.location.has(wish).await?
        {
            return Err(Failure::new(
                "commands were removed before their upload, so a restore cannot pass them until the next backup",
            ));
        }
        shipped.gap = None;
        Ok(())
    }

    async fn resume(&self, epoch: Epoch, folder: String, end: u64) -> Result<Shipped, Failure> {
        let location = &self.location;
        if self.key.is_none() {
            self.check_key(&Catalog::read(location).await?, epoch)
                .await?;
        }
        let last = epoch.last_shipped(location, &folder).await?;
        Ok(Shipped {
            epoch,
            folder,
            next: last.map_or(end.saturating_sub(LEAD_ENTRIES), |last| last + 1),
            is_continued: last.is_some(),
            version: 0,
            gap: None,
        })
    }

    async fn put_piece(&self, shipped: &mut Shipped, steps: Vec<Step>) -> Result<(), Failure> {
        let (first, last) = (&steps[0], &steps[steps.len() - 1]);
        let piece = Piece {
            first: first.head.index,
            last: last.head.index,
            time_ms: last.head.time_ms,
        };
        let mut versions = steps
            .iter()
            .map(|step| step.version)
            .filter(|version| *version > 0);
        let before = Some(shipped.version)
            .filter(|version| *version > 0)
            .or_else(|| versions.next());
        let activation = steps.iter().find(|step| step.version == last.version);
        let activation = activation.filter(|_| before.is_some_and(|before| before != last.version));
        let is_new = !shipped.is_continued || piece.first != shipped.next;
        if let Some(wish) = activation.or(is_new.then_some(first)) {
            let name = format!(
                "{}/{}-{}",
                shipped.epoch.wishes(),
                shipped.folder,
                wish.head.index
            );
            self.location
                .put(&name, Bytes::from_static(b"?"), Mode::Replace)
                .await?;
            if shipped.is_continued && is_new {
                shipped.gap = Some(name);
            }
        }
        let (name, key, version) = (
            piece.name(shipped.epoch, &shipped.folder),
            self.key,
            last.version,
        );
        let own_name = name.clone();
        let sealed = blocking(move || sealing::seal(&own_name, Step::encode_all(&steps), key));
        self.location.put_verified(&name, sealed.await?).await?;
        (shipped.next, shipped.is_continued, shipped.version) = (piece.last + 1, true, version);
        Ok(())
    }

    /// Resolves once the location has a wish. A backup's own survey reports any failure.
    pub(super) async fn wished(&self, epoch: Epoch) {
        let has_any = |listed: Listing| !listed.objects.is_empty();
        while !self.location.list(&epoch.wishes()).await.is_ok_and(has_any) {
            sleep(WISH_INTERVAL).await;
        }
    }

    /// Returns the wishes that the `newest` backup does not fulfil, and deletes the others.
    pub(super) async fn open_wishes(&self, newest: Backup) -> Result<Vec<String>, Failure> {
        let (location, wishes) = (&self.location, newest.epoch.wishes());
        let (names, mut open) = (location.list(&wishes).await?.objects, Vec::new());
        if names.is_empty() {
            return Ok(open);
        }
        // A damaged backup fulfils none. Pruning reports the damage.
        let marks = Manifest::read(location, newest)
            .await
            .map_or_default(|manifest| manifest.marks);
        for name in names.into_keys() {
            let wish = name
                .rsplit_once('-')
                .and_then(|(folder, index)| Some((folder, index.parse().ok()?)));
            let is_open = wish.is_some_and(|(folder, index): (_, u64)| {
                !marks
                    .iter()
                    .any(|mark| mark.folder == folder && mark.index >= index)
            });
            let name = format!("{wishes}/{name}");
            if is_open {
                open.push(name);
            } else {
                location.delete(&name).await?;
            }
        }
        Ok(open)
    }
}
