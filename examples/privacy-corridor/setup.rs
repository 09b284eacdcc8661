//! What the roles have in common, and the simulated hardware.
//!
//! On real hardware, the zones are constants: `const VAULT: Zone = Zone::new("vault", OWNER)`. Here
//! each run has its own owner and vendor, which the roles read from a directory.

use {
    mosaik::{
        Network,
        network::Preset,
        tdx::{CollateralService, CollateralStore, Measurement},
        tee::testing::{CollateralServer, Device, Publication, Vendor},
        zones::{Corridor, Image, Manifest, Owner, OwnerSecret, Rules, Zone},
    },
    std::{
        error::Error,
        fs, io,
        path::{Path, PathBuf},
        time::{Duration, SystemTime},
    },
};

pub(crate) type Failure = Box<dyn Error + Send + Sync>;

const FIRMWARE: Measurement = Measurement::new([1; 48]);
const MACHINE: Measurement = Measurement::new([3; 48]);
const KERNEL: Measurement = Measurement::new([2; 48]);

pub(crate) struct Setup {
    pub(crate) directory: PathBuf,
    pub(crate) gateway: Zone,
    pub(crate) vault: Zone,
    vendor: Vendor,
}

/// Stands in for the measurement of the program that runs in `zone`.
fn program(zone: &Zone) -> Measurement {
    Measurement::new([if zone.name() == "vault" { 3 } else { 4 }; 48])
}

impl Setup {
    /// Creates an owner and a vendor. The server stands in for Intel's, and must keep running.
    pub(crate) fn create(
        directory: &Path,
    ) -> Result<(Self, OwnerSecret, CollateralServer), Failure> {
        let (secret, vendor) = (OwnerSecret::generate(), Vendor::new());
        let server = vendor.serve(&Publication::at(SystemTime::now().into()))?;
        fs::create_dir_all(directory)?;
        fs::write(directory.join("owner"), secret.public().to_string())?;
        fs::write(directory.join("vendor"), vendor.save())?;
        fs::write(directory.join("server"), server.url())?;
        Ok((Self::read(directory)?, secret, server))
    }

    pub(crate) fn read(directory: &Path) -> Result<Self, Failure> {
        let read = |name| fs::read_to_string(directory.join(name));
        let (owner, vendor) = (read("owner")?.parse()?, Vendor::restore(&read("vendor")?)?);
        let collateral = CollateralStore::new(vendor.anchor());
        CollateralService::at(&read("server")?)?.supply(&collateral);
        Ok(Self {
            directory: directory.to_owned(),
            gateway: Zone::new("gateway", owner).with_collateral(collateral.clone()),
            vault: Zone::new("vault", owner).with_collateral(collateral),
            vendor,
        })
    }

    pub(crate) fn corridor(&self) -> Corridor {
        Corridor::new("notes", [self.gateway.clone(), self.vault.clone()])
    }

    /// Joins the parent network, which anyone can join.
    pub(crate) async fn network(&self) -> Result<Network, Failure> {
        let name = format!("notes-{}", self.vault.owner());
        Ok(Network::builder(name.as_str())
            .with_preset(Preset::Local)
            .build()
            .await?)
    }

    /// Returns a simulated processor that runs the image of `zone`.
    pub(crate) fn processor(&self, zone: &Zone, number: u64) -> Device {
        let device = self.vendor.device_numbered(number).with_mrtd(FIRMWARE);
        device
            .with_rtmr(0, MACHINE)
            .with_rtmr(1, KERNEL)
            .with_rtmr(2, program(zone))
    }

    pub(crate) fn data_dir(&self, number: u64) -> PathBuf {
        self.directory.join(format!("data-{number}"))
    }

    /// Signs the first manifest of `zone`, as `mosaik zone sign` does.
    pub(crate) fn owner(
        &self,
        network: &Network,
        zone: &Zone,
        secret: &OwnerSecret,
    ) -> Result<Owner, Failure> {
        let image = Image::new("1.0", FIRMWARE, KERNEL, program(zone)).with_rtmr0(MACHINE);
        let rules = Rules::default()
            .allow(image)
            .with_corridor(&self.corridor());
        let expires = SystemTime::now() + Duration::from_hours(30 * 24);
        let manifest = Manifest::sign(zone, secret, 1, expires.into(), rules)?;
        Ok(Owner::new(network, zone, secret.clone(), manifest)?)
    }
}

/// Returns the content of all files below a directory, as the host can read it.
pub(crate) fn files(directory: &Path) -> io::Result<Vec<Vec<u8>>> {
    let mut all = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            all.extend(files(&path)?);
        } else if path.is_file() {
            all.push(fs::read(path)?);
        }
    }
    Ok(all)
}

pub(crate) fn contains(content: &[u8], text: &str) -> bool {
    String::from_utf8_lossy(content).contains(text)
}
