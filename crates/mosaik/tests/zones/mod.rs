//! Tests trust zones and corridors. Only the hardware is simulated. Members that are killed are
//! tested with the example `privacy-corridor`.

mod admission;
mod corridors;
mod disks;
mod evictions;
mod groups;
mod manifests;

use {
    crate::support::{network_id, node, node_knowing, succeeds, until, within},
    chrono::{TimeDelta, Utc},
    futures::future::join_all,
    mosaik::{
        Network,
        collections::Map,
        tdx::{CollateralStore, Measurement},
        tee::testing::{Device, Publication, Vendor},
        zones::{Image, JoinBuilder, JoinError, Manifest, Member, Owner, OwnerSecret, Rules, Zone},
    },
    std::{ops::Deref, path::Path},
    testkit::{TempDir, seconds},
};

const FIRMWARE: Measurement = Measurement::new([1; 48]);
const KERNEL: Measurement = Measurement::new([2; 48]);

type Notes = Map<u32, String>;

/// Lists the images whose programs have these numbers.
fn images(programs: &[u8]) -> Rules {
    programs.iter().fold(Rules::default(), |rules, program| {
        let measurement = Measurement::new([*program; 48]);
        let image = Image::new(program.to_string(), FIRMWARE, KERNEL, measurement);
        rules.allow(image.with_any_rtmr0())
    })
}

/// A parent network with an owner, and the vendor of all processors.
struct World {
    network: Network,
    vendor: Vendor,
    collateral: CollateralStore,
    secret: OwnerSecret,
}

struct Guest {
    member: Member,
    parent: Network,
}

impl Deref for Guest {
    type Target = Member;

    fn deref(&self) -> &Member {
        &self.member
    }
}

impl Guest {
    async fn close(self) {
        self.member.close().await;
        self.parent.close().await;
    }

    async fn notes(&self) -> Notes {
        let notes = Notes::writer(self, "notes");
        within("the map is online", notes.when().online()).await;
        notes
    }
}

async fn wait_for_voters(notes: &Notes, count: usize) {
    until("the members vote", || {
        notes.status().voters().count() == count
    })
    .await;
}

impl World {
    async fn new() -> Self {
        Self::of(Vendor::new(), network_id()).await
    }

    async fn of(vendor: Vendor, id: mosaik::NetworkId) -> Self {
        let now = Utc::now();
        let collateral = CollateralStore::new(vendor.anchor());
        collateral
            .add(vendor.publish(&Publication::at(now)), now)
            .expect("added");
        Self {
            network: node(id).await,
            vendor,
            collateral,
            secret: OwnerSecret::generate(),
        }
    }

    fn zone(&self, name: &str) -> Zone {
        Zone::named(name, self.secret.public()).with_collateral(self.collateral.clone())
    }

    fn sign(&self, zone: &Zone, version: u64, rules: Rules) -> Manifest {
        let expires = Utc::now() + TimeDelta::days(30);
        Manifest::sign(zone, &self.secret, version, expires, rules).expect("signed")
    }

    fn owner(&self, zone: &Zone, manifest: &Manifest) -> Owner {
        let owner = Owner::new(&self.network, zone, self.secret.clone(), manifest.clone());
        owner.expect("the owner").with_timeout(seconds(55))
    }

    fn device(&self, program: u8) -> Device {
        let device = self
            .vendor
            .device()
            .with_mrtd(FIRMWARE)
            .with_rtmr(1, KERNEL);
        device.with_rtmr(2, [program; 48])
    }

    async fn outsider(&self) -> Network {
        node_knowing(*self.network.network_id(), &self.network).await
    }

    async fn try_join(
        &self,
        zone: &Zone,
        device: Device,
        directory: Option<&Path>,
    ) -> Result<Guest, JoinError> {
        let parent = self.outsider().await;
        let joining = zone.join(&parent, None).with_source(device);
        let member = directory
            .into_iter()
            .fold(joining, JoinBuilder::with_data_dir)
            .await?;
        Ok(Guest { member, parent })
    }

    async fn join(&self, zone: &Zone, program: u8, directory: Option<&TempDir>) -> Guest {
        let joining = self.try_join(zone, self.device(program), directory.map(TempDir::path));
        succeeds("the guest joins", joining).await
    }

    /// Founds a zone with one guest for each of `directories`, which run the program `program`.
    async fn found(
        &self,
        zone: &Zone,
        manifest: &Manifest,
        program: u8,
        directories: &[Option<&TempDir>],
    ) -> Vec<Guest> {
        let owner = self.owner(zone, manifest).with_guests(directories.len());
        let guests = join_all(directories.iter().map(|it| self.join(zone, program, *it)));
        tokio::join!(guests, succeeds("the zone is founded", owner.found())).0
    }
}
