//! [`Supply`]: fetches, loads and saves the collateral of one store.

use {
    super::{
        files::{COLLATERAL_ENV, Files},
        schedule::{Schedule, Shortage},
    },
    crate::{
        attestation::tdx::{
            collateral,
            host::Host,
            service::{CollateralService, FetchError},
        },
        transport::Preset,
        util::{NetworkId, variables},
    },
    chrono::Utc,
    core::time::Duration,
    mosaik_attest::{
        Refusal,
        tdx::{CollateralStore, Family, Quote, TrustAnchor},
    },
    parking_lot::Mutex,
    std::{
        path::PathBuf,
        sync::{Arc, Weak},
        time::Instant,
    },
    tokio::sync::Notify,
};

/// How often the schedule and the files are looked at.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The cache files in use, each with the node that has it. One store at a time writes to a file.
static CACHES: Mutex<Vec<(PathBuf, Weak<Host>)>> = Mutex::new(Vec::new());

/// The state that keeps one store supplied. Any number of policies and nodes can share it.
#[derive(Default)]
pub struct Supply {
    choice: Mutex<Choice>,
    /// The nodes that have verified a peer with the store.
    hosts: Mutex<Vec<Weak<Host>>>,
    schedule: Mutex<Schedule>,
    wake: Notify,
    /// Held by the node that does the work. When it closes, the next one takes over.
    worker_lock: tokio::sync::Mutex<()>,
}

/// The server that the program has chosen.
#[derive(Clone, Default)]
enum Choice {
    #[default]
    Unset,
    Never,
    Server(Box<CollateralService>),
}

impl Supply {
    pub(crate) fn of(store: &CollateralStore) -> Arc<Self> {
        let supply = store.attachment();
        supply.expect("nothing else is attached to stores")
    }

    pub(crate) fn choose(&self, service: Option<CollateralService>) {
        *self.choice.lock() =
            service.map_or(Choice::Never, |service| Choice::Server(Box::new(service)));
        self.schedule.lock().restart(Instant::now());
        self.wake.notify_one();
    }

    /// Makes this process's nodes in `network` supply the store until they close.
    ///
    /// The first call for a node reads its cache before it returns, so that no peer is verified
    /// without the revocations that the node knew before it restarted.
    pub fn start(store: &CollateralStore, network: &NetworkId) -> Arc<Self> {
        let supply = Self::of(store);
        let mut hosts = supply.hosts.lock();
        for host in Host::of(network) {
            let weak = Arc::downgrade(&host);
            if !hosts.iter().any(|known| known.ptr_eq(&weak)) {
                hosts.retain(|known| known.strong_count() > 0);
                hosts.push(weak);
                if supply.has_source(store) {
                    keep_cache(store, &host);
                }
                host.tasks.spawn(Arc::clone(&supply).work(store.clone()));
            }
        }
        drop(hosts);
        supply
    }

    /// Returns whether the store is worth caching. Tests fill their stores themselves unless they
    /// name a source, and the nodes of one test must not fill each other's.
    fn has_source(&self, store: &CollateralStore) -> bool {
        *store.anchor() == TrustAnchor::Intel
            || matches!(*self.choice.lock(), Choice::Server(_))
            || variables::unquoted(CollateralService::URL_ENV).is_some()
            || variables::unquoted(COLLATERAL_ENV).is_some()
    }

    /// Records that a peer has `family`, and returns whether the family is already scheduled.
    pub(crate) fn touch(&self, family: Family) -> bool {
        self.schedule.lock().touch(family, Instant::now())
    }

    /// Schedules the quote's family, and returns whether to wait for its collateral. Does so only
    /// if a genuine processor signed the quote, because a forged quote can name any family.
    pub(crate) fn want(&self, quote: &Quote, anchor: &TrustAnchor) -> bool {
        let Ok(family) = quote.check_origin(anchor).and_then(|()| quote.family()) else {
            return false;
        };
        let (mut schedule, now) = (self.schedule.lock(), Instant::now());
        if !schedule.touch(family, now) {
            schedule.want(family, now);
            self.wake.notify_one();
        }
        schedule.is_awaited(family, now)
    }

    async fn work(self: Arc<Self>, store: CollateralStore) {
        let _guard = self.worker_lock.lock().await;
        // Load the files first, so that no warning is about collateral that they have.
        let mut files = load(Files::from_env(), &store).await;
        let watch = async {
            while files.is_some() {
                tokio::time::sleep(POLL_INTERVAL).await;
                files = load(files.take(), &store).await;
            }
        };
        tokio::join!(watch, self.renew(&store));
    }

    async fn renew(&self, store: &CollateralStore) {
        let left = |family| time_left(store, family);
        loop {
            let due = self.schedule.lock().next(Instant::now(), left);
            if let Some(family) = due {
                self.fetch(store, family).await;
            }
            let shortages = self.schedule.lock().shortages(Instant::now(), left);
            for shortage in &shortages {
                warn(shortage);
            }
            if due.is_none() {
                // Check again, whether the task was woken or the wait timed out.
                let _ = tokio::time::timeout(POLL_INTERVAL, self.wake.notified()).await;
            }
        }
    }

    async fn fetch(&self, store: &CollateralStore, family: Family) {
        let fetched = async {
            let collateral = self.service(store)?.fetch(family).await?;
            let added = store.add(collateral, Utc::now());
            added.map_err(FetchError::Answer)?;
            let left = Some(time_left(store, family)).filter(|left| !left.is_zero());
            let expired = || Refusal::CollateralExpired(store.ends(family).unwrap_or_default());
            left.ok_or_else(expired).map_err(FetchError::Answer)
        };
        let (fetched, now) = (fetched.await, Instant::now());
        match fetched {
            Ok(left) => {
                debug!(%family, "fetched collateral");
                self.schedule.lock().succeeded(family, left, now);
            }
            Err(why) => {
                match &why {
                    FetchError::Setting(_) => {}
                    FetchError::Answer(Refusal::CollateralRolledBack { .. }) => warn!(
                        %family, %why,
                        "the server's collateral is not used. If this node was given Intel's early \
                         set by mistake, stop it and delete its saved collateral"
                    ),
                    _ => info!(%family, %why, "failed to fetch collateral"),
                }
                let retry_after = match &why {
                    FetchError::Request { retry_after, .. } => *retry_after,
                    _ => None,
                };
                (self.schedule.lock()).failed(family, why.to_string(), retry_after, now);
            }
        }
    }

    fn service(&self, store: &CollateralStore) -> Result<CollateralService, FetchError> {
        let choice = self.choice.lock().clone();
        let service = match choice {
            Choice::Server(service) => Some(*service),
            Choice::Never => None,
            Choice::Unset => {
                let hosts = self.hosts.lock().clone();
                let presets = hosts.iter().filter_map(|host| Some(host.upgrade()?.preset));
                CollateralService::from_env(default_service(store.anchor(), presets))?
            }
        };
        service.ok_or_else(|| {
            FetchError::Setting(
                "fetching is off, or no server is set; Intel's is the default only under the preset \
                 `internet`"
                    .into(),
            )
        })
    }
}

/// Returns Intel's service if it has the right collateral and a node may use the internet.
fn default_service(
    anchor: &TrustAnchor,
    mut presets: impl Iterator<Item = Preset>,
) -> Option<CollateralService> {
    let is_allowed = presets.any(|preset| preset == Preset::Internet);
    (is_allowed && *anchor == TrustAnchor::Intel).then(CollateralService::intel)
}

fn time_left(store: &CollateralStore, family: Family) -> Duration {
    let left = store.ends(family).map(|ends| ends - Utc::now());
    left.and_then(|left| left.to_std().ok()).unwrap_or_default()
}

/// Loads the files on a thread that may block. Returns `None` if the runtime is shutting down.
async fn load(files: Option<Files>, store: &CollateralStore) -> Option<Files> {
    let (mut files, store) = (files?, store.clone());
    let loading = crate::util::spawn_blocking(move || {
        files.load(&store);
        files
    });
    loading.await.ok()
}

/// Restores the store from the node's data directory, and saves it there from now on.
fn keep_cache(store: &CollateralStore, host: &Arc<Host>) {
    let Some(directory) = &host.data_dir else {
        return;
    };
    let file = directory.join(match store.anchor() {
        TrustAnchor::Intel => "tdx-collateral.json".to_owned(),
        test @ TrustAnchor::Test(_) => format!("tdx-collateral-{}.json", test.fingerprint()),
    });
    if let Err(why) = collateral::restore(store, &file) {
        let file = file.display();
        warn!(%file, %why, "the cached collateral cannot be read and will be replaced");
    }
    let mut caches = CACHES.lock();
    caches.retain(|(_, host)| host.strong_count() > 0);
    if !caches.iter().any(|(known, _)| *known == file) {
        caches.push((file.clone(), Arc::downgrade(host)));
        host.tasks.spawn(collateral::keep(store.clone(), file));
    }
}

fn warn(
    Shortage {
        family,
        left,
        error,
    }: &Shortage,
) {
    let problem = if left.is_zero() {
        format!(
            "peers with processors of the family {family} are refused, because there is no valid collateral"
        )
    } else {
        let hours = left.as_secs() / 3600;
        format!("the collateral for processors of the family {family} expires in {hours} h")
    };
    let why = error.as_deref().unwrap_or("the server has nothing newer");
    let server = CollateralService::URL_ENV;
    warn!(
        "{problem} ({why}); set {server} to a server that has current collateral, or run `mosaik \
         attest collateral {family} --output FILE` on a machine with internet access and set \
         {COLLATERAL_ENV} to that file"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intel_is_the_default_only_for_its_own_root_on_the_internet() {
        let local = [Preset::Isolated, Preset::Local, Preset::Lan].into_iter();
        assert!(default_service(&TrustAnchor::Intel, local).is_none());
        let internet = || [Preset::Internet].into_iter();
        assert!(default_service(&TrustAnchor::Test(Vec::new()), internet()).is_none());
        let service = default_service(&TrustAnchor::Intel, internet()).unwrap();
        assert_eq!(
            service.to_string(),
            "https://api.trustedservices.intel.com/"
        );
    }
}
