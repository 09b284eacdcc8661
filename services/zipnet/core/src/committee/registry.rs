//! [`Registry`]: the servers and clients that can take part in rounds.

use {
    super::live::Recipient,
    crate::{ClientId, ClientKeys, Member, Params, Peer, PublicKey, Refusal, ServerId},
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, BTreeSet},
};

/// A client is evicted after missing this many rounds in a row.
const MAX_MISSED_ROUNDS: u8 = 2;
/// How long a registration that some server lacks keeps its place when the registry is full.
const INCOMPLETE_TIMEOUT_MS: u64 = 10_000;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Registry {
    servers: BTreeMap<PublicKey, Seat>,
    clients: BTreeMap<ClientId, Entry>,
    /// The clients that every running server has admitted. Each follower's status reads this.
    members: BTreeMap<Peer, ClientId>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Seat {
    id: ServerId,
    node: Peer,
    is_present: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Entry {
    peer: Peer,
    keys: ClientKeys,
    /// The servers that share a ratchet with the client.
    vouchers: BTreeSet<ServerId>,
    missed: u8,
    active_ms: u64,
}

impl Entry {
    fn is_complete(&self, roster: &[ServerId]) -> bool {
        roster.iter().all(|server| self.vouchers.contains(server))
    }
}

impl Registry {
    pub(crate) fn knows(&self, server: &ServerId) -> bool {
        let seat = self.servers.get(&server.key);
        seat.is_some_and(|seat| seat.id == *server)
    }

    /// Returns the running servers, each with its node in the committee's group.
    pub(crate) fn present(&self) -> impl Iterator<Item = (ServerId, &Peer)> {
        let present = self.servers.values().filter(|seat| seat.is_present);
        present.map(|seat| (seat.id, &seat.node))
    }

    pub(crate) fn roster(&self) -> Vec<ServerId> {
        self.present().map(|(id, _)| id).collect()
    }

    pub(super) fn announce(
        &mut self,
        params: &Params,
        id: ServerId,
        node: Peer,
    ) -> Result<(), Refusal> {
        // Without pinned keys, a server may return with a new key, or be replaced by another.
        self.servers.retain(|_, seat| seat.node != node);
        let is_full = self.servers.len() >= params.committee_size as usize;
        if is_full && !self.servers.contains_key(&id.key) {
            let absent = self.servers.values().find(|seat| !seat.is_present);
            let key = absent.ok_or(Refusal::Full)?.id.key;
            self.servers.remove(&key);
        }
        let seat = Seat {
            id,
            node,
            is_present: true,
        };
        self.servers.insert(id.key, seat);
        let current: Vec<_> = self.servers.values().map(|seat| seat.id).collect();
        for entry in self.clients.values_mut() {
            entry.vouchers.retain(|server| current.contains(server));
        }
        self.update_members();
        Ok(())
    }

    pub(super) fn mark_absent(&mut self, server: &ServerId) {
        if let Some(seat) = self.servers.values_mut().find(|seat| seat.id == *server) {
            seat.is_present = false;
        }
        self.update_members();
    }

    /// Records that `server` admitted a client. A peer has one registration at a time, so that it
    /// cannot fill a round by itself.
    pub(super) fn admit(
        &mut self,
        params: &Params,
        server: ServerId,
        peer: Peer,
        keys: ClientKeys,
        now_ms: u64,
    ) -> Result<(), Refusal> {
        let id = keys.id(params, &peer);
        if !self.clients.contains_key(&id) {
            self.clients.retain(|_, entry| entry.peer != peer);
            let capacity = params.max_participants as usize;
            if self.clients.len() >= capacity {
                let roster = self.roster();
                self.clients.retain(|_, entry| {
                    entry.is_complete(&roster)
                        || now_ms.saturating_sub(entry.active_ms) < INCOMPLETE_TIMEOUT_MS
                });
            }
            Refusal::Full.unless(self.clients.len() < capacity)?;
        }
        let entry = self.clients.entry(id).or_insert(Entry {
            peer,
            keys,
            vouchers: BTreeSet::new(),
            missed: 0,
            active_ms: now_ms,
        });
        entry.vouchers.insert(server);
        self.update_members();
        Ok(())
    }

    pub(super) fn evict(&mut self, client: &ClientId) {
        if let Some(entry) = self.clients.remove(client) {
            self.members.remove(&entry.peer);
        }
    }

    pub(crate) fn contains(&self, client: &ClientId) -> bool {
        self.clients.contains_key(client)
    }

    pub(crate) const fn members(&self) -> &BTreeMap<Peer, ClientId> {
        &self.members
    }

    fn update_members(&mut self) {
        let roster = self.roster();
        let clients = self.clients.iter();
        let complete = clients.filter(|(_, entry)| entry.is_complete(&roster));
        self.members = complete.map(|(id, entry)| (entry.peer, *id)).collect();
    }

    /// Lists the members for a new round.
    pub(super) fn enrol(&mut self, now_ms: u64) -> (Vec<Member>, Vec<Recipient>) {
        let roster = self.roster();
        let clients = self.clients.iter_mut();
        let complete = clients.filter(|(_, entry)| entry.is_complete(&roster));
        complete
            .map(|(&id, entry)| {
                entry.active_ms = now_ms;
                let key = entry.keys.signing;
                let recipient = Recipient {
                    peer: entry.peer,
                    key: entry.keys.receipts,
                    envelope: None,
                };
                (Member { id, key }, recipient)
            })
            .unzip()
    }

    pub(super) fn attended(&mut self, client: &ClientId, has_sent: bool) {
        if let Some(entry) = self.clients.get_mut(client) {
            entry.missed = if has_sent {
                0
            } else {
                entry.missed.saturating_add(1)
            };
            if entry.missed >= MAX_MISSED_ROUNDS {
                self.evict(client);
            }
        }
    }
}
