//! Passes a request to a collection, or a page of a scan, through [`admit`].

use {
    super::{Service, check},
    crate::{
        site::Site,
        wire::{Fault, Refusal, Reply, Request, Sequence, witness::Witness},
    },
    bytes::Bytes,
    mosaik_groups::peer_policy::Intent,
    mosaik_node::cluster::Keeper,
    mosaik_peers::peer::PeerInfo,
    mosaik_state::{
        cluster::{Stamp, grants::Need},
        request::{self, Class, admit},
    },
    std::{
        collections::{BTreeMap, btree_map::Entry},
        sync::Arc,
    },
};

/// The sender of a request.
pub(crate) struct Sender {
    pub(crate) peer: PeerInfo,
    /// The stamp of the cluster's data that the sender expects.
    pub(crate) history: Option<Stamp>,
}

/// One request, as admission sees it.
struct Incoming<'a> {
    service: &'a Service,
    site: &'a Site,
    /// `None` if the replica is not a server's, and so has no cluster.
    keeper: Option<Arc<Keeper>>,
    client: &'a PeerInfo,
    class: Class,
    intent: Intent,
    types: Option<u64>,
    witness: Option<Witness>,
    /// `None` for a page of a scan, and once the request has been executed.
    request: Option<Request>,
    /// The writes that lack a grant, with their positions in the batch.
    denied: Vec<(usize, Refusal)>,
}

impl<'a> Incoming<'a> {
    fn new(
        service: &'a Service,
        site: &'a Site,
        client: &'a PeerInfo,
        request: Option<Request>,
    ) -> Result<Self, Refusal> {
        let keeper = service
            .replica
            .group()
            .is_keeper()
            .then(|| site.keeper.upgrade().ok_or(Fault::Offline));
        Ok(Self {
            service,
            site,
            keeper: keeper.transpose()?,
            client,
            class: request.as_ref().map_or(Class::Read, Request::class),
            intent: if matches!(request, Some(Request::Write(_))) {
                Intent::Write
            } else {
                Intent::Read
            },
            types: None,
            witness: None,
            request,
            denied: Vec::new(),
        })
    }

    /// Returns whether the caller is one of this node's handles, which have its replica's rights.
    fn is_local(&self) -> bool {
        *self.client.id() == self.site.discovery.links().local_id()
    }
}

impl request::Request for Incoming<'_> {
    type Answer = Option<Reply>;
    type Error = Fault;

    fn class(&self) -> Class {
        self.class
    }

    fn stamp(&self, expected: Option<Stamp>, is_handshake: bool) -> Result<Option<Stamp>, Refusal> {
        let Some(keeper) = &self.keeper else {
            return Ok(None);
        };
        let stamp = keeper.stamp(
            Some(self.service.replica.group().id()),
            expected,
            is_handshake,
        );
        Ok(stamp.map_err(|refusal| refusal.final_if(false))?)
    }

    async fn check_grants(&mut self) -> Result<(), Refusal> {
        let Self {
            service,
            site,
            client,
            ..
        } = *self;
        if site.discovery.access().is_none() || self.is_local() {
            return Ok(());
        }
        service.permit(site, client, Need::Read).await?;
        let writes = match &mut self.request {
            None | Some(Request::Hello | Request::Read(_) | Request::Wait(_)) => return Ok(()),
            Some(Request::Take(_)) => return service.permit(site, client, Need::Work).await,
            Some(Request::Write(writes)) => writes,
        };
        // Check each write separately, so that a refused push does not fail an acknowledgement in
        // the same batch.
        let mut verdicts = BTreeMap::new();
        for (position, write) in core::mem::take(writes).into_iter().enumerate() {
            let need = service.replica.need(&write.operation);
            let verdict = match verdicts.entry(need) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(service.permit(site, client, need).await),
            };
            match verdict {
                Ok(()) => writes.push(write),
                Err(refusal) => self.denied.push((position, refusal.clone())),
            }
        }
        // Stop if all writes were denied, because even an empty batch would take the collection's
        // name.
        if writes.is_empty() {
            return Err(self
                .denied
                .pop()
                .map_or(Fault::NotAllowed.into(), |(_, refusal)| refusal));
        }
        Ok(())
    }

    async fn check_tickets(&mut self) -> Result<(), Refusal> {
        if self.is_local() {
            return Ok(());
        }
        check(self.site, &self.service.readers, self.client).await?;
        if self.class == Class::Write {
            check(self.site, &self.service.writers, self.client).await?;
        }
        Ok(())
    }

    async fn check_name(&mut self) -> Result<(), Refusal> {
        let Some(keeper) = &self.keeper else {
            return Ok(());
        };
        let replica = &self.service.replica;
        Ok(keeper
            .check_name(
                replica.group().id(),
                self.client,
                self.intent,
                replica.is_handed_over(),
            )
            .await?)
    }

    async fn execute(&mut self, stamp: Option<Stamp>) -> Result<Option<Reply>, Refusal> {
        let replica = &self.service.replica;
        if let Some(keeper) = &self.keeper {
            keeper.touch(replica.group().id(), self.class == Class::Handshake);
        }
        let Some(mut request) = self.request.take() else {
            return Ok(None);
        };
        let offers_sessions = || self.keeper.is_some() && replica.offers_sessions();
        let has_sessions = offers_sessions();
        let is_tagged = match &request {
            Request::Write(writes) => writes.iter().any(|write| write.tag.is_some()),
            Request::Take(take) => take.tag.is_some(),
            Request::Hello | Request::Read(_) | Request::Wait(_) => false,
        };
        if is_tagged && !has_sessions {
            return Err(Refusal::offline("the collection has no sessions now"));
        }
        if let Request::Write(writes) = &mut request {
            for write in writes {
                // Invalidate a claim from before a restore or drop, because its number may now be
                // another worker's. No claim has the number 0.
                if stamp
                    .zip(write.claimed_in)
                    .is_some_and(|(now, then)| !now.continues(&then))
                {
                    write.claim = Some((0, Bytes::new()));
                }
            }
        }
        let mut reply = replica.reply(self.types, self.witness, request).await?;
        // A read brings the replica up to date, and may so reveal a write with an id.
        reply.session_version = reply
            .session_version
            .filter(|_| has_sessions || offers_sessions());
        for (position, refusal) in self.denied.drain(..) {
            reply
                .answers
                .insert(position.min(reply.answers.len()), Err(refusal.into()));
        }
        Ok(Some(reply))
    }
}

impl Service {
    async fn permit(&self, site: &Site, peer: &PeerInfo, need: Need) -> Result<(), Refusal> {
        let shared = self.replica.group().shared();
        match (shared.grants(), site.keeper.upgrade()) {
            (Some(grants), Some(keeper)) => {
                grants.learn_name(|| keeper.target(self.replica.group().id()));
                Ok(keeper.permit(peer, need, grants.target()).await?)
            }
            // A client does not know the grants, so its replica serves no other node.
            (Some(grants), None) if grants.access.enforces() => Err(Fault::Offline.into()),
            _ => Ok(()),
        }
    }

    /// Succeeds if a scan may begin, or send its next page.
    #[mosaik_macros::precompiled]
    pub(super) async fn admit_scan(
        &self,
        site: &Site,
        client: &PeerInfo,
        expected: Option<Stamp>,
    ) -> Result<(), Refusal> {
        admit(&mut Incoming::new(self, site, client, None)?, expected)
            .await
            .map(drop)
    }

    #[mosaik_macros::precompiled]
    pub(crate) async fn reply(
        &self,
        site: &Site,
        sender: &Sender,
        types: Option<u64>,
        sequence: Option<Sequence>,
        witness: Option<Witness>,
        request: Request,
    ) -> Result<Reply, Refusal> {
        let request = super::sessions::tagged(request, sender.peer.id(), sequence);
        let mut incoming = Incoming {
            types,
            witness,
            ..Incoming::new(self, site, &sender.peer, Some(request))?
        };
        let (history, reply) = admit(&mut incoming, sender.history).await?;
        Ok(Reply {
            history,
            ..reply.expect("only a page has no reply")
        })
    }
}
