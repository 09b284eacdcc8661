//! Finds out whether a caller has no handlers because their ticket requirements differ from its
//! own. See [`requirements`](crate::functions::requirements) for the protocol.

use {
    super::pool::Pool,
    crate::functions::requirements::{INQUIRY, Requirements, Variants},
    bytes::Bytes,
    core::time::Duration,
    futures::{StreamExt, stream},
    mosaik_peers::{
        discovery::Catalog,
        peer::PeerEntry,
        transport::links::{LinkError, Protocol},
        util::{FunctionId, LogOnce, PeerId},
    },
    mosaik_primitives::ShortFmtExt,
    std::collections::{HashMap, HashSet},
};

/// The pause before each round of inquiries. Most callers find a handler within it.
const INQUIRY_DELAY: Duration = Duration::from_millis(100);
/// Maximum number of peers in the catalog that a caller asks, so that a missing handler does not
/// make its callers connect to a whole large network.
const MAX_ASKED: usize = 64;
const CONCURRENT_INQUIRIES: usize = 8;

/// What a caller has learned about the functions in the catalog.
#[derive(Default)]
struct Survey {
    /// For each advertised id, its handlers' requirements, or `None` if it is another function.
    /// Handlers that advertise the same id have the same validators, so only one of them is asked.
    known: HashMap<FunctionId, Option<Requirements>>,
    /// The peers that were asked, and whether they replied. One that did not is not asked again.
    asked: HashMap<PeerId, bool>,
}

/// Keeps [`Pool::mismatch`] up to date until discovery stops.
pub(super) async fn watch(pool: &Pool) {
    let settings = &pool.settings;
    let mut catalogs = settings.functions.0.discovery.catalog_watch();
    let mut candidates = pool.candidates.subscribe();
    let (mut survey, logged) = (Survey::default(), LogOnce::default());
    let report = |survey: &Survey, catalog: &Catalog| {
        let text = survey.mismatch(catalog, &settings.requirements);
        let text = text.or_else(|| local_mismatch(pool));
        if let Some((handler, text)) = &text
            && logged.should_log(*handler)
        {
            warn!(function = %settings.config.function_id.short(), "{text}");
        }
        *pool.mismatch.lock() = text.map(|(_, text)| text);
    };
    loop {
        tokio::time::sleep(INQUIRY_DELAY).await;
        if !candidates.borrow_and_update().is_empty() {
            *pool.mismatch.lock() = None;
            // The channel cannot close, because `pool` owns the sender.
            drop(candidates.wait_for(|all| all.is_empty()).await);
            continue;
        }
        let catalog = catalogs.borrow_and_update().clone();
        let peers = survey.plan(&catalog, settings.config.function_id);
        report(&survey, &catalog);
        let inquiries: Vec<_> = peers.iter().map(|peer| inquire(pool, peer)).collect();
        let mut replies = stream::iter(inquiries).buffer_unordered(CONCURRENT_INQUIRIES);
        while let Some((peer, reply)) = replies.next().await {
            survey.add(peer, reply);
            report(&survey, &catalog);
        }
        if !peers.is_empty() {
            // Other peers may be able to answer for those that did not reply.
            continue;
        }
        tokio::select! {
            changed = catalogs.changed() => {
                if changed.is_err() {
                    return;
                }
            }
            Ok(()) = candidates.changed() => {}
        }
    }
}

/// Like [`Survey::mismatch`], for this node's own handlers if the caller includes them.
fn local_mismatch(pool: &Pool) -> Option<(PeerId, String)> {
    let settings = &pool.settings;
    if !settings.config.include_local {
        return None;
    }
    let Variants(variants) = settings.functions.variants(&settings.config.function_id);
    let mut theirs = variants.iter().map(|(_, theirs)| theirs);
    let difference = theirs.find_map(|theirs| settings.requirements.difference(theirs))?;
    Some(explain(settings.functions.0.links.local_id(), &difference))
}

fn explain(handler: PeerId, difference: &str) -> (PeerId, String) {
    let node = handler.fmt_short();
    let text = format!("node {node} serves the function with other ticket requirements");
    (handler, format!("{text}: {difference}"))
}

async fn inquire<'p>(
    pool: &Pool,
    peer: &'p PeerEntry,
) -> (&'p PeerEntry, Result<Variants, LinkError>) {
    let function = Bytes::copy_from_slice(pool.settings.config.function_id.as_bytes());
    let links = &pool.settings.functions.0.links;
    let opened = links.open(
        peer.address().clone(),
        Protocol::Function,
        INQUIRY,
        function,
    );
    let reply = opened
        .await
        .and_then(|opened| Variants::decode(&opened.reply).map_err(|_| LinkError::Malformed));
    (peer, reply)
}

impl Survey {
    /// Forgets the peers and functions that have left the catalog, and returns the peers to ask
    /// next. `base` is the function's id without validators.
    fn plan<'c>(&mut self, catalog: &'c Catalog, base: FunctionId) -> Vec<&'c PeerEntry> {
        let advertised: HashSet<_> = catalog.peers().flat_map(PeerEntry::functions).collect();
        self.known.retain(|id, _| advertised.contains(id));
        self.known.insert(base, Some(Requirements::default()));
        self.asked.retain(|peer, _| catalog.get(peer).is_some());
        let mut covered: HashSet<&FunctionId> = self.known.keys().collect();
        let mut peers = Vec::new();
        for peer in catalog.peers() {
            let may_ask = match self.asked.get(peer.id()) {
                Some(has_replied) => *has_replied,
                None => self.asked.len() < MAX_ASKED,
            };
            if may_ask && !peer.functions().iter().all(|id| covered.contains(id)) {
                covered.extend(peer.functions());
                self.asked.insert(*peer.id(), false);
                peers.push(peer);
            }
        }
        peers
    }

    fn add(&mut self, peer: &PeerEntry, reply: Result<Variants, LinkError>) {
        let variants = match reply {
            Ok(Variants(variants)) => variants,
            Err(error) => {
                let peer = peer.id().fmt_short();
                return debug!(%peer, %error, "cannot ask for ticket requirements");
            }
        };
        self.asked.insert(*peer.id(), true);
        for id in peer.functions() {
            let variant = variants.iter().find(|(variant, _)| variant == id);
            let known = self.known.entry(*id).or_default();
            if let Some((_, requirements)) = variant {
                known.get_or_insert_with(|| requirements.clone());
            }
        }
    }

    /// Returns a handler whose requirements differ from `ours`, and a message that says how.
    fn mismatch(&self, catalog: &Catalog, ours: &Requirements) -> Option<(PeerId, String)> {
        catalog.peers().find_map(|peer| {
            let ids = peer.functions().iter();
            let mut variants = ids.filter_map(|id| self.known.get(id)?.as_ref());
            let difference = variants.find_map(|theirs| ours.difference(theirs))?;
            Some(explain(*peer.id(), &difference))
        })
    }
}
