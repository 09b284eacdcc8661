//! Stands in for the hardware in test builds.
//!
//! A guest cannot contain its own measurements, so the simulated processor reads them from the data disk.
//! This proves that the programs are wired correctly, but not that the predicted measurements are right.

#![allow(dead_code, reason = "each of the two programs uses a part")]

use {
    crate::shared::Result,
    mosaik::{
        tdx::{CollateralStore, Measurement},
        tee::testing::{Device, Publication, Vendor},
    },
    std::{fs, process::Command, time::SystemTime},
};

/// The directory with the disk's content, on the host and in the guest.
pub(crate) const ON_HOST: &str = "simulated";
pub(crate) const IN_GUEST: &str = "/data";
const REGISTERS: [&str; 3] = ["mrtd", "rtmr1", "rtmr2"];

/// Writes a new data disk. All disks that are made in one directory have the same vendor.
pub(crate) fn write_disk(disk: &str, measurements: [Measurement; 3]) -> Result {
    fs::create_dir_all(ON_HOST)?;
    let vendor = format!("{ON_HOST}/vendor");
    if !fs::exists(&vendor)? {
        fs::write(vendor, Vendor::new().save())?;
    }
    for (register, measurement) in REGISTERS.iter().zip(measurements) {
        fs::write(format!("{ON_HOST}/{register}"), measurement.to_string())?;
    }
    fs::File::create_new(disk)
        .map_err(|why| format!("{disk}: {why}"))?
        .set_len(16 << 20)?;
    match Command::new("/sbin/mkfs.ext4")
        .args(["-q", "-d", ON_HOST, "--", disk])
        .status()
    {
        Ok(status) if status.success() => Ok(()),
        failed => Err(format!("mkfs.ext4 failed: {failed:?}").into()),
    }
}

pub(crate) fn device() -> Result<Device> {
    let [mrtd, rtmr1, rtmr2] =
        REGISTERS.map(|name| -> Result<Measurement> { Ok(read(IN_GUEST, name)?.parse()?) });
    let device = Vendor::restore(&read(IN_GUEST, "vendor")?)?.device();
    Ok(device
        .with_mrtd(mrtd?)
        .with_rtmr(1, rtmr1?)
        .with_rtmr(2, rtmr2?))
}

/// Returns a store that trusts the vendor in `directory` instead of Intel.
pub(crate) fn collateral(directory: &str) -> Result<CollateralStore> {
    let (vendor, now) = (
        Vendor::restore(&read(directory, "vendor")?)?,
        SystemTime::now().into(),
    );
    let store = CollateralStore::new(vendor.anchor());
    store.add(vendor.publish(&Publication::at(now)), now)?;
    Ok(store)
}

fn read(directory: &str, name: &str) -> Result<String> {
    let path = format!("{directory}/{name}");
    Ok(fs::read_to_string(&path)
        .map_err(|why| format!("{path}: {why}; run `host disk FILE` first"))?)
}
