//! Every server watches the location, and the registry's leader makes the backups that are due.

use {
    super::{
        Backups, INTERVAL, blocking,
        catalog::{Backup, Catalog, Epoch},
        doubts_of,
        manifest::Manifest,
        pieces::Mark,
        remove,
        shipping::Failures,
    },
    crate::{failure::Failure, io::units, session::say, terminal::text::safe},
    chrono::{DateTime, Utc},
    core::{
        cell::{Cell, RefCell},
        convert::Infallible,
        time::Duration,
    },
    mosaik::{
        Digest, Network,
        keepers::{Server, verify_backup},
        machines::archive::{Source, Stored},
        network::control::{self, Membership, Owner},
        primitives::ShortFmtExt,
    },
    std::{
        collections::{BTreeSet, btree_map::Entry},
        sync::Arc,
    },
    tokio::time::{Instant, sleep, sleep_until, timeout},
};

/// The local copy, in the data directory.
const OUTGOING: &str = "backup.outgoing";
const SURVEY_INTERVAL: Duration = Duration::from_mins(1);
const SURVEY_TIMEOUT: Duration = Duration::from_secs(20);
const MIN_RETRY_DELAY: Duration = Duration::from_secs(1);
/// A failed backup may have cost a copy of all data.
const MAX_RETRY_DELAY: Duration = Duration::from_mins(10);
/// A backup is overdue after two periods and this time.
const GRACE: Duration = Duration::from_secs(10);
/// The number of objects that are deleted before the leadership is confirmed again.
const DELETE_BATCH: usize = 64;
/// The shortest time between early backups, each of which displaces an old one.
const EARLY_INTERVAL: Duration = Duration::from_mins(1);
const MAX_DESCRIBED_EPOCHS: usize = 32;

struct Schedule<'a> {
    backups: &'a Backups,
    network: &'a Network,
    /// The time of the epoch's newest backup that is one cut, or else of the epoch's start.
    covered: Cell<Option<DateTime<Utc>>>,
    /// Why the last survey or backup has failed.
    failure: RefCell<Option<String>>,
    /// Why the leader could not show that its epoch is running.
    absence: RefCell<Option<String>>,
    /// The damage that a backup of this server has found. It counts until the next backup.
    damage: RefCell<Option<(u64, String)>>,
    unshipped: Failures,
    has_machines: bool,
    /// Before this time, a wish causes no backup.
    next_wish: Cell<Instant>,
}

/// A time in the future counts too, so that one wrong clock cannot suspend the backups.
fn age(time: DateTime<Utc>) -> Duration {
    (Utc::now() - time).abs().to_std().unwrap_or_default()
}

impl Backups {
    pub(super) async fn follow_schedule(
        &self,
        network: &Network,
        sources: Vec<Source>,
    ) -> Infallible {
        let schedule = Schedule {
            backups: self,
            network,
            covered: Cell::default(),
            failure: RefCell::default(),
            absence: RefCell::default(),
            damage: RefCell::default(),
            unshipped: RefCell::default(),
            has_machines: !sources.is_empty(),
            next_wish: Cell::new(Instant::now()),
        };
        tokio::select! {
            never = schedule.work() => never,
            never = schedule.report() => never,
            never = schedule.stay_present() => never,
            never = self.ship_histories(network, sources, &schedule.unshipped) => never,
        }
    }

    /// The words stay true if a backup is made before the next survey.
    fn describe(&self, catalog: &Catalog, own: Epoch) -> Vec<String> {
        let Self { location, keep, .. } = self;
        let since = catalog
            .of(own)
            .first()
            .map_or(String::new(), |oldest| format!(" since {}", oldest.time));
        let mut lines = vec![format!(
            "the backups{since} in {location} (epoch {own}; pruned after {keep} more)"
        )];
        let mut others = catalog.0.keys().rev().filter(|epoch| **epoch != own);
        lines.extend(others.by_ref().take(MAX_DESCRIBED_EPOCHS).map(|epoch| format!("the backups of another epoch (kept until `mosaik backup delete {location} {epoch}`)")));
        lines.extend(
            others
                .next()
                .map(|_| format!("the earlier backups in `mosaik backup list {location}`")),
        );
        lines.extend(location.is_bucket().then(|| {
            format!("the earlier versions of objects in {location}, if the bucket keeps versions")
        }));
        lines
    }

    /// Keeps the local copy from filling the disk, which would stall the server.
    #[cfg(unix)]
    async fn check_room(&self) -> Result<(), Failure> {
        let needed = control::status(&self.data_dir).await?.disk_bytes / 4 * 5;
        let data_dir = self.data_dir.clone();
        let disk =
            blocking(move || Ok(rustix::fs::statvfs(data_dir).map_err(std::io::Error::from)?))
                .await?;
        match disk.f_bavail.saturating_mul(disk.f_frsize) {
            free if free < needed => Err(Failure::new(format!(
                "the local copy needs {} in {}, but only {} are free",
                units::bytes(needed as f64),
                self.data_dir.display(),
                units::bytes(free as f64)
            ))),
            _ => Ok(()),
        }
    }
}

impl Schedule<'_> {
    /// Runs beside the work, so that a hung upload is reported too.
    async fn report(&self) -> Infallible {
        let Backups {
            location, shown, ..
        } = self.backups;
        let network = self.network.network_id().short().to_string();
        loop {
            if let Some(time) = self.covered.get() {
                metrics::gauge!("mosaik.backups.time", "network" => network.clone())
                    .set(time.timestamp() as f64);
            }
            let late = self
                .covered
                .get()
                .filter(|time| age(*time) > 2 * self.backups.every + GRACE)
                .map(|time| format!("{location} has had no backup of all groups since {time}"));
            let damage = self.damage.borrow().clone().map(|(_, text)| text);
            let failure = location.trouble().or_else(|| self.failure.borrow().clone());
            let failure = failure.or_else(|| self.absence.borrow().clone());
            let unshipped = self
                .unshipped
                .borrow()
                .first_key_value()
                .map(|(label, why)| {
                    format!("the history of {label:?} is incomplete at the location: {why}")
                });
            let causes: Vec<_> = [late, failure.or(unshipped), damage]
                .into_iter()
                .flatten()
                .collect();
            shown.send_modify(|shown| {
                shown.problem = (!causes.is_empty()).then(|| causes.join("; "));
            });
            sleep(INTERVAL).await;
        }
    }

    /// Runs beside the work, because an upload can take hours.
    async fn stay_present(&self) -> Infallible {
        loop {
            let (own, owner) = (
                Membership::of(self.network),
                self.backups.shown.borrow().owner.clone(),
            );
            let leading = own.filter(|own| own.leads && owner == Owner::Cluster(own.cluster));
            let Some(epoch) = leading.and_then(|own| own.epoch) else {
                self.absence.take();
                sleep(INTERVAL).await;
                continue;
            };
            let shown = self.backups.show_presence(Epoch::new(epoch)).await;
            let interval = self.backups.presence_interval();
            self.absence.replace(shown.err().map(|why| why.to_string()));
            tokio::select! {
                () = sleep(interval) => {}
                () = self.changed(own) => {}
            }
        }
    }

    async fn work(&self) -> Infallible {
        let mut delay = MIN_RETRY_DELAY;
        loop {
            let own = Membership::of(self.network);
            let outcome = self.step(own).await;
            self.failure
                .replace(outcome.as_ref().err().map(ToString::to_string));
            let longest = match own {
                Some(Membership {
                    epoch: Some(_),
                    leads: true,
                    ..
                }) if outcome.is_err() => MAX_RETRY_DELAY,
                Some(Membership { epoch: Some(_), .. }) => SURVEY_INTERVAL,
                _ => 2 * MIN_RETRY_DELAY,
            };
            delay = if outcome.is_ok() {
                MIN_RETRY_DELAY
            } else {
                longest.min(2 * delay)
            };
            let is_waiting = self.has_machines && outcome.is_ok();
            let led = own.and_then(|own| own.epoch.filter(|_| own.leads && is_waiting));
            tokio::select! {
                () = self.wished(led.map(Epoch::new)) => {}
                () = sleep(outcome.unwrap_or(delay).min(longest).min(self.backups.every)) => {}
                () = self.changed(own) => {}
            }
        }
    }

    /// Resolves when a wish may cause a backup of the epoch.
    async fn wished(&self, epoch: Option<Epoch>) {
        let Some(epoch) = epoch else {
            return core::future::pending().await;
        };
        sleep_until(self.next_wish.get().max(Instant::now() + MIN_RETRY_DELAY)).await;
        self.backups.wished(epoch).await;
    }

    /// Resolves when the server's cluster, epoch or leadership differs from `known`.
    async fn changed(&self, known: Option<Membership>) {
        while is_same(Membership::of(self.network), known) {
            sleep(INTERVAL).await;
        }
    }

    /// Reads the location, and claims it if it has no cluster.
    async fn survey(&self, own: Option<Membership>) -> Result<Catalog, Failure> {
        let Backups {
            location, shown, ..
        } = self.backups;
        let own = own.map(|own| own.cluster);
        let read = timeout(SURVEY_TIMEOUT, async {
            let catalog = Catalog::read(location).await?;
            Ok((self.backups.claim(&catalog, own).await?, catalog))
        });
        let read = read.await.unwrap_or_else(|_| Err(location.silent()));
        shown.send_modify(|shown| match &read {
            Ok((owner, _)) => shown.owner = owner.map_or(Owner::Nobody, Owner::Cluster),
            Err(_) if matches!(shown.owner, Owner::Cluster(_)) => {}
            Err(why) => shown.owner = Owner::Unknown(why.to_string()),
        });
        let (owner, catalog) = read?;
        match owner.zip(own) {
            Some((owner, own)) if owner != own => Err(Failure::new(format!(
                "{location} belongs to cluster {owner}, so cluster {own} makes no backups there"
            ))),
            _ => Ok(catalog),
        }
    }

    /// Makes a backup if that is this server's duty now. Returns the time until the next step.
    async fn step(&self, own: Option<Membership>) -> Result<Duration, Failure> {
        let Backups {
            every,
            data_dir,
            shown,
            ..
        } = self.backups;
        // A crash may have left one, with values that have been dropped since.
        remove(data_dir.join(OUTGOING)).await?;
        let mut catalog = self.survey(own).await?;
        let Some((own, epoch)) = own.and_then(|own| Some((own, Epoch::new(own.epoch?)))) else {
            return Ok(*every);
        };
        // The store may not list a new epoch's folder yet.
        if let Entry::Vacant(unlisted) = catalog.0.entry(epoch) {
            unlisted.insert(epoch.backups(&self.backups.location).await?);
        }
        shown.send_modify(|shown| shown.backups = self.backups.describe(&catalog, epoch));
        let backups = catalog.of(epoch);
        let last_cut = backups.iter().rfind(|backup| !backup.is_doubtful);
        self.covered
            .set(Some(last_cut.map_or(epoch.start, |backup| backup.time)));
        let number = backups.last().map_or(0, |last| last.number);
        self.damage
            .borrow_mut()
            .take_if(|(found_by, _)| *found_by != number);
        if !own.leads {
            return Ok(*every);
        }
        let mut wishes = Vec::new();
        if let Some(last) = backups.last() {
            wishes = self.backups.open_wishes(*last).await?;
            if let Some(rest) = every.checked_sub(age(last.time)) {
                if wishes.is_empty() || Instant::now() < self.next_wish.get() {
                    return Ok(rest);
                }
                self.next_wish.set(Instant::now() + EARLY_INTERVAL);
            }
        }
        let back_up = async {
            self.back_up(own, epoch, &catalog).await?;
            for wish in &wishes {
                self.backups.location.delete(wish).await?;
            }
            Ok(())
        };
        let outcome = tokio::select! {
            outcome = back_up => outcome,
            // The next leader reuses the chunks.
            () = self.changed(Some(own)) => Ok(()),
        };
        outcome.and(remove(data_dir.join(OUTGOING)).await)?;
        Ok(Duration::ZERO)
    }

    async fn confirm(&self, own: Membership) -> Result<(), Failure> {
        let is_confirmed = is_same(Membership::confirmed(self.network).await, Some(own));
        is_confirmed
            .ok_or_else(|| Failure::new("the server has lost the registry's lead during a backup"))
    }

    async fn back_up(
        &self,
        own: Membership,
        epoch: Epoch,
        catalog: &Catalog,
    ) -> Result<(), Failure> {
        let Backups {
            location,
            data_dir,
            every,
            ..
        } = self.backups;
        self.backups.check_key(catalog, epoch).await?;
        // A starting server's backup would be doubtful. One that stays unready needs backups all the more.
        let deadline = Instant::now() + SURVEY_INTERVAL.min(*every + GRACE);
        while Server::check_ready(self.network).is_err() && Instant::now() < deadline {
            sleep(INTERVAL).await;
        }
        let mut manifest = Manifest {
            cluster: own.cluster.to_string(),
            server: self.network.local().id().to_string(),
            ..Manifest::default()
        };
        // A read-only location fails here, before the cut has moved any leader.
        let shown = self.backups.show_presence(epoch).await;
        self.or_make_room(shown, own, epoch).await?;
        let time = Utc::now();
        self.confirm(own).await?;
        let before = Membership::written_groups(self.network);
        let doubts = self.copy().await?;
        self.confirm(own).await?;
        let doubts = concerning(
            doubts,
            &(&before & &Membership::written_groups(self.network)),
        );
        let number = epoch
            .backups(location)
            .await?
            .last()
            .map_or(1, |last| last.number.saturating_add(1));
        let backup = Backup {
            epoch,
            number,
            time,
            is_doubtful: !doubts.is_empty(),
        };
        let copy = data_dir.join(OUTGOING);
        let path = copy.clone();
        let (mut shards, _) = blocking(move || Ok(Stored::open(&path)?.shards()?)).await?;
        shards.retain(|stored| stored.progress.has_history);
        manifest.marks = shards.iter().map(Mark::of).collect();
        let uploaded = self.backups.upload(&copy, backup, &mut manifest).await;
        let replaced = self.or_make_room(uploaded, own, epoch).await?;
        // The backup exists, so a failure from here on must outlast the next survey.
        let mut findings = Vec::from_iter(
            self.prune(own, epoch)
                .await
                .err()
                .map(|why| why.to_string()),
        );
        findings.extend((replaced > 0).then(|| {
            format!(
                "{location} had {}, which backup {backup} has replaced",
                units::counted(replaced, "damaged chunk")
            )
        }));
        self.damage
            .replace((!findings.is_empty()).then(|| (number, findings.join("; "))));
        say!(
            "backed up {backup} to {location}: uploaded {} bytes of {}",
            manifest.uploaded_bytes,
            manifest.bytes()
        );
        if let Some(first) = doubts.first() {
            say!(
                "warning: backup {backup} may lack writes to {}: {}",
                units::counted(doubts.len(), "group"),
                safe(first)
            );
        }
        Ok(())
    }

    /// Makes and verifies the local copy. Returns why it may lack writes.
    async fn copy(&self) -> Result<Vec<String>, Failure> {
        #[cfg(unix)]
        self.backups.check_room().await?;
        let copy = self.backups.data_dir.join(OUTGOING);
        control::back_up(&self.backups.data_dir, &copy, || true).await?;
        let waiting = Arc::new(());
        let wanted = Arc::downgrade(&waiting);
        let verified =
            blocking(move || Ok(verify_backup(&copy, &|| wanted.strong_count() > 0)?)).await?;
        match verified.missing.first() {
            Some(items) => Err(Failure::new(format!("this server's copy lacks {items}"))),
            None => Ok(doubts_of(verified)),
        }
    }

    /// Prunes after a failed write, because the location may be full. That also removes the chunks
    /// of the unfinished backup.
    async fn or_make_room<T>(
        &self,
        written: Result<T, Failure>,
        own: Membership,
        epoch: Epoch,
    ) -> Result<T, Failure> {
        match written {
            Ok(value) => Ok(value),
            Err(why) => Err(match self.prune(own, epoch).await {
                Ok(()) => why,
                Err(other) => Failure::new(format!("{why}; {other}")),
            }),
        }
    }

    async fn prune(&self, own: Membership, epoch: Epoch) -> Result<(), Failure> {
        let location = &self.backups.location;
        let garbage = self.backups.garbage(epoch).await?;
        for batch in garbage.names.chunks(DELETE_BATCH) {
            // A later leader's chunks look unused until it has written their manifest.
            self.confirm(own).await?;
            for name in batch {
                location.delete(name).await?;
            }
        }
        garbage.damage.map_or(Ok(()), Err)
    }
}

/// Leaves out the doubts about groups that were created or dropped during the backup, which a busy cluster always has.
pub(super) fn concerning(mut doubts: Vec<String>, lasting: &BTreeSet<Digest>) -> Vec<String> {
    let ids: BTreeSet<_> = lasting.iter().map(|id| id.short().to_string()).collect();
    doubts.retain(|doubt| {
        let first_word = doubt.split(' ').next().unwrap_or_default();
        ids.contains(first_word) || !first_word.bytes().all(|byte| byte.is_ascii_hexdigit())
    });
    doubts
}

fn is_same(one: Option<Membership>, other: Option<Membership>) -> bool {
    let place = |member: Membership| (member.cluster, member.epoch, member.leads);
    one.map(place) == other.map(place)
}
