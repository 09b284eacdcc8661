//! Tracks a caller's candidate handlers as discovery entries change.

use {
    super::{
        mismatch,
        pool::Pool,
        record::{IDLE_TIMEOUT, Record},
    },
    crate::functions::status::{CandidateInfo, CandidatesMap},
    core::{convert::Infallible, time::Duration},
    mosaik_peers::{
        credentials::Gate,
        discovery::{
            eligibility::Eligibility,
            nearness::{self, Measuring},
        },
    },
    std::sync::Arc,
};

/// Maintains the candidates and idle sub-streams until the caller or network stops.
#[mosaik_macros::precompiled]
pub(super) async fn run(pool: Arc<Pool>) {
    tokio::select! {
        () = watch(&pool) => {}
        () = mismatch::watch(&pool) => {}
        never = release_idle(&pool) => match never {},
    }
}

/// Drops pooled sub-streams that have gone unused, since they keep their connections open.
async fn release_idle(pool: &Pool) -> Infallible {
    /// Releases all idle sub-streams on drop. A caller that outlives its network would otherwise
    /// keep the node's socket bound.
    struct ReleaseAll<'p>(&'p Pool);

    impl Drop for ReleaseAll<'_> {
        fn drop(&mut self) {
            let candidates = Arc::clone(&self.0.candidates.borrow());
            for one in candidates.values() {
                one.record.release_idle(Duration::ZERO);
            }
        }
    }

    let _at_the_end = ReleaseAll(pool);
    loop {
        pool.kept.notified().await;
        let mut has_more = true;
        while has_more {
            tokio::time::sleep(IDLE_TIMEOUT).await;
            let candidates = Arc::clone(&pool.candidates.borrow());
            let busy = candidates
                .values()
                .filter(|one| one.record.release_idle(IDLE_TIMEOUT));
            has_more = busy.count() > 0;
        }
    }
}

async fn watch(pool: &Pool) {
    let discovery = pool.settings.functions.0.discovery.clone();
    let _sought = discovery.seek(pool.settings.id);
    let mut eligibility = Eligibility::new(&discovery, &pool.settings.policy);
    refresh(pool, &mut eligibility.measuring);
    while eligibility.changed().await {
        refresh(pool, &mut eligibility.measuring);
    }
}

fn refresh(pool: &Pool, measuring: &mut Measuring) {
    let settings = &pool.settings;
    let discovery = &settings.functions.0.discovery;
    let before = Arc::clone(&pool.candidates.borrow());
    let mut now = CandidatesMap::new();
    let (mut unmeasured, mut ungranted, mut is_deciding) = (Vec::new(), None, false);
    let location = discovery.my_info().location();
    let local_id = settings.functions.0.links.local_id();
    let local = settings
        .config
        .include_local
        .then(|| settings.functions.entry(&local_id));
    for peer in discovery.infos().into_iter().chain(local.flatten()) {
        if !peer.functions().contains(&settings.id) {
            continue;
        }
        // Measure the round-trip time if it is unknown, or if the handler's eligibility depends
        // on it.
        let decides = || nearness::decides(&peer, |peer| discovery.is_eligible(peer));
        if *peer.id() != local_id && (peer.rtt().is_none() || decides()) {
            unmeasured.push(peer.clone());
        }
        if !discovery.is_eligible(&peer) {
            continue;
        }
        let id = *peer.id();
        let known = before.get(&id);
        match settings.policy.known(&peer) {
            Some(Ok(_)) => {}
            // The handler's tickets are still being validated. If it was already a candidate, keep
            // it until the result is known.
            None if known.is_some() => {}
            None => {
                is_deciding = true;
                continue;
            }
            Some(Err(why)) => {
                ungranted = Gate::code(&why).map(|_| why.to_string()).or(ungranted);
                continue;
            }
        }
        let record = known.map(|known| Arc::clone(&known.record));
        let record = record.unwrap_or_else(Record::new);
        let distance = peer.distance_from(location.as_ref());
        now.insert(
            id,
            CandidateInfo {
                peer,
                record,
                distance,
            },
        );
    }
    measuring.set(&unmeasured);
    // A denial is checked again every few seconds. Keep the earlier one while that is pending.
    if ungranted.is_some() || !is_deciding {
        *pool.ungranted.lock() = ungranted;
    }
    let is_same = now.len() == before.len()
        && now.iter().all(|(id, candidate)| {
            before.get(id).is_some_and(|known| {
                known.peer.update_version() == candidate.peer.update_version()
                    && known.peer.rtt() == candidate.peer.rtt()
            })
        });
    if !is_same {
        pool.candidates.send_replace(Arc::new(now));
        pool.update_online();
    }
}
