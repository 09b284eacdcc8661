//! What the clients of a run send.

use {
    super::{
        behaviours::{Behaviour, body, flipped},
        judge::Kind,
        network::{Links, Port, draw},
        world::{World, secret_key},
    },
    crate::{
        Charter, ReceiptKey,
        client::{
            LIFETIME,
            session::{Author, Session},
        },
        envelope::Sealing,
        limits::{ENVELOPE_BYTES, MAX_LIFETIME, Millis, SLOT},
        message::Message,
        net::{Out, Peer},
    },
    mosaik::{Digest, SecretKey},
    parking_lot::Mutex,
    std::{collections::BTreeMap, sync::Arc},
};

/// Each client's turns. The last one is a burst.
const COMMANDS: u64 = 6;
pub(super) const FLOODER: u64 = 300;

pub(super) struct Client {
    author: Author,
    pub(super) session: Session<u64>,
    /// When each envelope was last sent, by tag.
    pub(super) unsettled: BTreeMap<u64, (Digest, Millis)>,
    pub(super) issued: u64,
    next_at: Millis,
    inquired_at: Millis,
}

impl Client {
    pub(super) fn new(
        number: u64,
        key: &SecretKey,
        charter: &Charter,
        links: &Arc<Mutex<Links>>,
    ) -> Self {
        let port = Port::new(Peer::Guest(number), links, charter.validators());
        Self {
            author: Author::new(key),
            session: Session::new(charter, Out::new(port, key.public())),
            unsettled: BTreeMap::new(),
            issued: 0,
            next_at: 0,
            inquired_at: 0,
        }
    }

    pub(super) fn is_settled(&self) -> bool {
        self.issued == COMMANDS && self.unsettled.is_empty()
    }
}

impl World {
    pub(super) fn drive_client(&mut self, index: usize) {
        let (client, now) = (&mut self.clients[index], self.now);
        for (id, sent_at) in client.unsettled.values_mut() {
            if now >= *sent_at + 1_000 {
                *sent_at = now;
                client.session.resend(id);
            }
        }
        if now >= client.inquired_at + 500 {
            client.inquired_at = now;
            client.session.inquire();
        }
        // The burst comes after a change, so the new validators have work.
        let is_changing = self.change.is_some() && client.session.guide.roster.epoch == 0;
        if now < client.next_at || client.issued + u64::from(is_changing) >= COMMANDS {
            return;
        }
        client.next_at = now + draw(&mut self.rng, 100..1_200);
        let Some(key) = client.session.key() else {
            return;
        };
        client.issued += 1;
        let (turn, lasting) = (client.issued, now + LIFETIME);
        if self.overheard.lock().canary.is_none() {
            let (secret, terms) = (
                body(u64::MAX, Kind::Normal, 0),
                (Sealing::UntilOrdered, now - 20_000),
            );
            let canary = client.author.envelope(&secret, terms, &key, &mut self.rng);
            self.overheard.lock().canary = canary.ok();
        }
        let soon = (now + draw(&mut self.rng, 0..1_500)).next_multiple_of(SLOT);
        let (count, padding, terms) = match turn {
            1 => (1, 0, (Sealing::Plain, lasting)),
            2 | 5 => (2, 0, (Sealing::UntilExpiry, soon)),
            3 => (1, 0, (Sealing::UntilOrdered, lasting)),
            4 => (1, 0, (Sealing::Plain, soon)),
            // Several blocks' worth.
            _ => (30, 60 << 10, (Sealing::Plain, lasting)),
        };
        for number in 0..count {
            let tag = (index as u64 * 100 + turn) * 100 + number;
            let body = body(tag, Kind::Normal, padding);
            let envelope = client
                .author
                .envelope(&body, terms, &key, &mut self.rng)
                .unwrap();
            self.judge.lock().issue(tag, &envelope);
            self.overheard.lock().envelopes.push(envelope.clone());
            client.unsettled.insert(tag, (envelope.id, now));
            client.session.submit(envelope, tag);
        }
        if self.behaviour == Behaviour::Flood && turn % 2 == 0 && index == 0 {
            self.flood(&key);
        }
    }

    /// Sends envelopes that are wrong in every way, and more than the pool takes of one sender.
    fn flood(&mut self, key: &ReceiptKey) {
        let author = Author::new(&secret_key(0, 300));
        let now = self.now;
        let mut make = |kind, padding, expiry| {
            let envelope = author.envelope(
                &body(0, kind, padding),
                (Sealing::Plain, expiry),
                key,
                &mut self.rng,
            );
            envelope.unwrap().bytes
        };
        let valid = make(Kind::Normal, 0, now + LIFETIME);
        let mut envelopes = vec![
            flipped(&valid, valid.len() - 70),
            valid.slice(..40),
            [valid.to_vec(), vec![0; ENVELOPE_BYTES]].concat().into(),
            make(Kind::Normal, 0, now - 20_000),
            make(Kind::Normal, 0, now + 2 * MAX_LIFETIME),
            make(Kind::FailsCheck, 0, now + LIFETIME),
        ];
        envelopes.extend((0..45).map(|_| make(Kind::Panics, 60 << 10, now + LIFETIME)));
        let validators = self.clients[0].session.guide.roster.validators.to_vec();
        let port = Port::new(Peer::Guest(FLOODER), &self.links, &validators);
        let out = Out::new(port, secret_key(0, 300).public());
        for it in envelopes {
            out.broadcast(&validators, &Message::Submit(it));
        }
    }
}
