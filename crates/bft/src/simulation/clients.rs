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
        envelope::{Body, Sealing},
        keys,
        limits::{BLOCK_WEIGHT, ENVELOPE_BYTES, MAX_LIFETIME, MIN_SEALED_WEIGHT, Millis, SLOT},
        message::Message,
        net::{Out, Peer},
    },
    bytes::Bytes,
    mosaik::{Datum, Digest, SecretKey},
    parking_lot::Mutex,
    std::{collections::BTreeMap, sync::Arc},
};

/// Each client's turns. The last one is a burst.
const COMMANDS: u64 = 6;
pub(super) const FLOODER: u64 = 300;

pub(super) fn flooder() -> SecretKey {
    secret_key(0, 300)
}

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
            _ if self.behaviour == Behaviour::SlowUplinks => {
                (6, 60 << 10, (Sealing::Plain, lasting))
            }
            // Several blocks' worth.
            _ => (30, 60 << 10, (Sealing::Plain, lasting)),
        };
        for number in 0..count {
            let tag = (index as u64 * 100 + turn) * 100 + number;
            self.issue(index, tag, &body(tag, Kind::Normal, padding), terms, false);
        }
        if self.behaviour == Behaviour::RandomQueries {
            let query = Body {
                is_query: true,
                items: vec![Datum::encode(&()).unwrap()],
            };
            let sealing = [Sealing::Plain, Sealing::UntilOrdered][turn as usize % 2];
            self.issue(index, u64::MAX - turn, &query, (sealing, lasting), false);
        }
        if self.behaviour == Behaviour::Flood && turn % 2 == 0 && index == 0 {
            self.flood(&key);
        }
    }

    /// Has a client, which must know the key, submit an envelope.
    pub(super) fn issue(
        &mut self,
        index: usize,
        tag: u64,
        body: &Body,
        terms: (Sealing, Millis),
        is_premature: bool,
    ) {
        let client = &mut self.clients[index];
        let key = client.session.key().unwrap();
        let envelope = client.author.envelope(body, terms, &key, &mut self.rng);
        let envelope = envelope.unwrap();
        if !body.is_query {
            self.judge.lock().issue(tag, &envelope, is_premature);
        }
        self.overheard.lock().envelopes.push(envelope.clone());
        client.unsettled.insert(tag, (envelope.id, self.now));
        client.session.submit(envelope, tag);
    }

    /// Sends a block's worth of envelopes that wait for a distant time, ten times a second.
    pub(super) fn hog(&mut self) {
        let is_due = self.bursts_left > 0 && self.now >= self.burst_at;
        let Some(key) = self.clients[0].session.key().filter(|_| is_due) else {
            return;
        };
        (self.bursts_left, self.burst_at) = (self.bursts_left - 1, self.now + SLOT);
        let (author, signer) = (Author::new(&flooder()), keys::signer(&flooder()));
        let terms = (
            Sealing::UntilExpiry,
            (self.now + 50_000).next_multiple_of(SLOT),
        );
        let heads = (0..BLOCK_WEIGHT / MIN_SEALED_WEIGHT)
            .map(|_| author.head(key.address(), terms, &mut self.rng));
        let envelopes = heads.map(|head| head.sign(&[], &signer).unwrap().bytes);
        let envelopes = envelopes.collect();
        self.send_as_flooder(envelopes);
    }

    /// Sends envelopes that are wrong in every way, and more than the pool takes of one sender.
    fn flood(&mut self, key: &ReceiptKey) {
        let author = Author::new(&flooder());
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
        self.send_as_flooder(envelopes);
    }

    fn send_as_flooder(&self, envelopes: Vec<Bytes>) {
        let validators = self.clients[0].session.guide.roster.validators.to_vec();
        let port = Port::new(Peer::Guest(FLOODER), &self.links, &validators);
        let out = Out::new(port, flooder().public());
        for it in envelopes {
            out.broadcast(&validators, &Message::Submit(it));
        }
    }
}
