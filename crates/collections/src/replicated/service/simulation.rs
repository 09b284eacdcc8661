//! Sends seeded requests to a real replica, and compares the size of each reply with what was asked
//! for.

use {
    super::*,
    crate::{
        Map,
        machine::tests::nodes,
        state::planted::{PLANTED, seeds},
        wire::{BATCH_BYTES, Part, Read, Selection},
    },
    bytes::Bytes,
    mosaik_primitives::prng::Prng,
    std::sync::Arc,
};

const KEYS: usize = 200;
const LARGEST: usize = 64 << 10;
/// The allowance for a message, and for each of its entries.
const HEADER: usize = 72 + POSITION;
const ENTRY: usize = 40;
/// A reply's position in the history: a tag, 8 bytes of the lineage, the version and a flag.
const POSITION: usize = 13;

struct Subject {
    site: Arc<Site>,
    map: Map<String, Bytes>,
    sizes: [usize; KEYS],
}

fn check(
    message: &impl serde::Serialize,
    entries: usize,
    asked: usize,
) -> Result<(), &'static str> {
    let bytes = postcard::to_stdvec(message).unwrap().len();
    let limit = HEADER + entries * ENTRY + asked.min(BATCH_BYTES + LARGEST);
    (bytes <= limit).ok_or("a message is too large")
}

impl Subject {
    async fn run(&mut self, seed: u64) -> Result<(), &'static str> {
        let mut random = Prng::new(seed);
        let mut pick = |count: usize| random.next() as usize % count;
        let (key, size) = (pick(KEYS), pick(LARGEST));
        self.sizes[key] = size;
        self.map
            .insert(key.to_string(), vec![0; size].into())
            .await
            .unwrap();
        let service = self.site.services.get(self.map.group_id()).unwrap();
        let read = |_| {
            let key = pick(KEYS);
            let encoded = postcard::to_stdvec(&key.to_string()).unwrap().into();
            match pick(4) {
                0 => (Read::Len, 0),
                1 => (Read::Has(encoded), 0),
                _ => (Read::Get(encoded), self.sizes[key]),
            }
        };
        let (reads, asked): (Vec<_>, Vec<_>) = (0..1 << (seed % 8)).map(read).unzip();
        let stamp = self.map.shared.store.read().schemas.stamp();
        let reply = service
            .replica
            .reply(Some(stamp), None, Request::Read(reads))
            .await
            .unwrap();
        check(&reply, reply.answers.len(), asked.iter().sum())?;
        if reply.types.is_some() {
            return Err("the client has these types already");
        }

        let prefix = pick(30).to_string();
        let asked = (0..KEYS)
            .filter(|key| key.to_string().starts_with(&prefix))
            .map(|key| self.sizes[key])
            .sum();
        let scan = Scan::new(Selection::Prefix(prefix), false);
        let (mut pages, mut received) = (
            service.scan(
                Arc::clone(&self.site),
                scan,
                super::Sender {
                    peer: self.site.discovery.my_info(),
                    history: None,
                },
            ),
            0,
        );
        while let Some(page) = pages.next().await {
            if let Part::Content { items, .. } = page.unwrap().part {
                check(&items, items.len(), asked)?;
                received += items.iter().map(Bytes::len).sum::<usize>();
            }
        }
        (received >= asked).ok_or("a listing is incomplete")
    }
}

// Guarantees: K3
#[tokio::test]
async fn a_client_receives_only_what_it_asks_for_in_bounded_messages() {
    let nodes = nodes(1).await;
    let mut subject = Subject {
        site: Site::of(&nodes[0]),
        map: Map::writer(&nodes[0], "map"),
        sizes: [0; KEYS],
    };
    subject.map.when().online().await;
    for seed in seeds() {
        assert_eq!(subject.run(seed).await, Ok(()), "seed {seed}");
    }
    for fault in [
        "sends-unasked",
        "unbounded-reply",
        "repeats-types",
        "ignores-prefix",
        "unbounded-page",
    ] {
        PLANTED.set(fault);
        let mut seeds = 0..2_000;
        while subject.run(seeds.next().expect(fault)).await.is_ok() {}
    }
}
