//! Zone benchmarks: streams and durable writes inside a zone, relative to an ordinary network.

use {
    crate::{
        collections::{EXTENDS, INSERTS, Numbers, write_rate},
        measure::Rate,
        nodes::{self, nodes_that_know_each_other},
        report::{Benchmark, Figure, Goal, Outcome},
        streams::{self, Stage},
        tickets::collateral_of,
    },
    core::time::Duration,
    mosaik::{
        Bytes, Network,
        futures::future::join_all,
        tdx::Measurement,
        tee::testing::Vendor,
        zones::{Image, Manifest, Member, Owner, OwnerSecret, Rules, Zone},
    },
    std::{path::Path, time::SystemTime},
};

pub(crate) const FIGURES: &[Benchmark] = &[
    Figure::new(
        "zone-stream",
        "1 KiB items in a zone, one consumer, lossless",
        "items/s",
    )
    .against("outside")
    .with_goal(Goal::RatioAtLeast(0.95))
    .by(|runtime, window| runtime.block_on(stream(window))),
    Figure::new(
        "zone-insert",
        "durable map of 3 in a zone, 64 waiting insert of 64 B",
        "entries/s",
    )
    .against("outside")
    .with_goal(Goal::RatioAtLeast(0.85))
    .by(|runtime, window| runtime.block_on(writes(INSERTS, window))),
    Figure::new(
        "zone-extend",
        "durable map of 3 in a zone, extend by 1,000",
        "entries/s",
    )
    .against("outside")
    .with_goal(Goal::RatioAtLeast(0.85))
    .by(|runtime, window| runtime.block_on(writes(EXTENDS, window))),
];

const BUFFER: usize = 1_024;

/// The members of a zone on simulated processors, and their parent nodes.
struct Guests {
    members: Vec<Member>,
    parents: Vec<Network>,
}

impl Guests {
    async fn found(count: usize, directory: Option<&Path>) -> Self {
        let (vendor, secret, now) = (Vendor::new(), OwnerSecret::generate(), SystemTime::now());
        let zone = Zone::new("bench", secret.public()).with_collateral(collateral_of(&vendor, now));
        let zeros = Measurement::new([0; 48]);
        let rules =
            Rules::default().allow(Image::new("bench", zeros, zeros, zeros).with_rtmr0(zeros));
        let expires = now + Duration::from_hours(30 * 24);
        let manifest = Manifest::sign(&zone, &secret, 1, expires.into(), rules).expect("signed");

        let mut parents = nodes_that_know_each_other(count + 1, None).await;
        let outside = parents.pop().expect("there are nodes");
        let owner = Owner::new(&outside, &zone, secret, manifest).expect("the key is the owner's");
        let owner = owner.with_guests(count);
        let joining = parents.iter().enumerate().map(async |(nth, parent)| {
            let mut joining = zone.join(parent, None).with_source(vendor.device());
            if let Some(directory) = directory {
                joining = joining.with_data_dir(directory.join(nth.to_string()));
            }
            joining.await.expect("the guest joins")
        });
        let founding = async { owner.found().await.expect("the zone is founded") };
        let (members, ()) = tokio::join!(join_all(joining), founding);
        outside.close().await;
        Self { members, parents }
    }

    async fn close(self) {
        join_all(self.members.into_iter().map(Member::close)).await;
        nodes::close(self.parents).await;
    }
}

async fn stream(window: Duration) -> Outcome {
    let item = Bytes::from(vec![7; 1 << 10]);
    let outside = streams::rate(1, BUFFER, item.clone(), window).await;
    let guests = Guests::found(2, None).await;
    let stage = Stage::between(&guests.members[0], &[&guests.members[1]], BUFFER).await;
    let inside = stage.item_rate(item, window).await;
    guests.close().await;
    Outcome::rates(inside, outside)
}

/// `what` holds the number of writer tasks and the number of entries per call.
async fn writes(what: (usize, u64), window: Duration) -> Outcome {
    let directory = tempfile::tempdir().expect("a directory can be made");
    let nodes = nodes_that_know_each_other(3, Some(&directory.path().join("plain"))).await;
    let outside = rate_at_leader(nodes.iter().collect(), what, window).await;
    nodes::close(nodes).await;
    let guests = Guests::found(3, Some(&directory.path().join("zone"))).await;
    let members = guests.members.iter().map(|member| &**member);
    let inside = rate_at_leader(members.collect(), what, window).await;
    guests.close().await;
    Outcome::rates(inside, outside)
}

async fn rate_at_leader(nodes: Vec<&Network>, what: (usize, u64), window: Duration) -> Rate {
    let maps: Vec<_> = nodes
        .iter()
        .map(|node| Numbers::writer(node, "bench"))
        .collect();
    loop {
        let leads = |(map, node): &(&Numbers, &&Network)| {
            let status = map.status();
            status.leader == Some(node.local().id()) && status.can_lose == Some(1)
        };
        if let Some((leader, _)) = maps.iter().zip(&nodes).find(leads) {
            return write_rate(core::slice::from_ref(leader), what, window).await;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
