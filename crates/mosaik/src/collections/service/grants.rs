//! Checks a client's requests against its grants.

use {
    super::{
        Client, Service,
        wire::{Fault, Reply, Request},
    },
    crate::{collections::site::Site, peer::PeerInfo},
    mosaik_state::cluster::grants::Need,
    std::collections::{BTreeMap, btree_map::Entry},
};

impl Service {
    pub(super) async fn permit(
        &self,
        site: &Site,
        peer: &PeerInfo,
        need: Need,
    ) -> Result<(), Fault> {
        let shared = self.replica.shared();
        match (shared.grants(), site.keeper.upgrade()) {
            (Some(grants), Some(keeper)) => {
                grants.learn_name(|| keeper.target(self.replica.config().group_id()));
                Ok(keeper.permit(peer, need, grants.target()).await?)
            }
            // A client does not know the grants, so its replica serves no other node.
            (Some(grants), None) if grants.access.enforces() => Err(Fault::Offline),
            _ => Ok(()),
        }
    }

    /// Answers another node, which may read the collection.
    pub(super) async fn reply_as_granted(
        &self,
        site: &Site,
        client: &Client,
        types: Option<u64>,
        mut request: Request,
    ) -> Result<Reply, Fault> {
        let mut refused = Vec::new();
        match &mut request {
            _ if site.discovery.access().is_none() => {}
            Request::Hello | Request::Read(_) | Request::Wait(_) => {}
            Request::Take(_) => self.permit(site, &client.peer, Need::Work).await?,
            // A handle batches its calls, and a refused push must not fail an acknowledgement beside it.
            Request::Write(writes) => {
                let mut verdicts = BTreeMap::new();
                for (at, write) in core::mem::take(writes).into_iter().enumerate() {
                    let need = self.replica.need(&write.operation);
                    let verdict = match verdicts.entry(need) {
                        Entry::Occupied(known) => known.into_mut(),
                        Entry::Vacant(new) => {
                            new.insert(self.permit(site, &client.peer, need).await)
                        }
                    };
                    match verdict {
                        Ok(()) => writes.push(write),
                        Err(fault) => refused.push((at, fault.clone())),
                    }
                }
                // Even an empty batch would take the collection's name.
                if writes.is_empty() {
                    return Err(refused.pop().map_or(Fault::NotAllowed, |(_, fault)| fault));
                }
            }
        }
        let mut reply = self.reply(site, client, types, request).await?;
        for (at, fault) in refused {
            reply
                .answers
                .insert(at.min(reply.answers.len()), Err(fault));
        }
        Ok(reply)
    }
}
