//! [`BuilderOutput`]: the files and measurements of an image.

use {
    super::{
        Error, cargo,
        launch::{self, COMMAND_LINE, Machine},
    },
    mosaik_attest::tdx::{HostProfile, Measurement, PageOrder, predict_boot, predict_mrtd},
    std::{
        fs,
        path::{Path, PathBuf},
    },
};

/// The paths and expected measurements of a built image.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct BuilderOutput {
    /// The initramfs, which contains the program.
    pub initramfs_path: PathBuf,
    /// The kernel.
    pub kernel_path: PathBuf,
    /// The firmware.
    pub ovmf_path: PathBuf,
    /// The self-extracting launch script, or the plain launch script if bundling is disabled.
    pub bundle_path: PathBuf,
    /// The firmware's measurement.
    pub mrtd: Measurement,
    /// The kernel's measurement.
    pub rtmr1: Measurement,
    /// The measurement of the command line and the initial file system.
    pub rtmr2: Measurement,
}

/// An image's contents, with its launch and measurement settings.
#[derive(Debug)]
pub(crate) struct Parts {
    pub(crate) name: String,
    pub(crate) files: Vec<u8>,
    pub(crate) kernel: Vec<u8>,
    pub(crate) firmware: Vec<u8>,
    pub(crate) profile: HostProfile,
    pub(crate) order: PageOrder,
    pub(crate) machine: Machine,
    pub(crate) is_bundled: bool,
}

impl Parts {
    /// Computes the image's measurements, and writes its files and launch scripts to `directory`.
    pub(crate) fn write(self, directory: &Path) -> Result<BuilderOutput, Error> {
        fs::create_dir_all(directory).map_err(Error::file(directory))?;
        let mrtd = predict_mrtd(&self.firmware, self.order)?;
        let boot = predict_boot(&self.kernel, COMMAND_LINE, &self.files, self.profile)?;
        let name = &self.name;
        let script = launch::script(name, &self.machine)?;
        let files = [
            (format!("{name}-initramfs.cpio.gz"), self.files),
            (format!("{name}-vmlinuz"), self.kernel),
            (format!("{name}-ovmf.fd"), self.firmware),
            (format!("{name}-launch-tdx.sh"), script.into_bytes()),
            (format!("{name}-mrtd.hex"), format!("{mrtd}\n").into()),
            (
                format!("{name}-rtmr1.hex"),
                format!("{}\n", boot.rtmr1).into(),
            ),
            (
                format!("{name}-rtmr2.hex"),
                format!("{}\n", boot.rtmr2).into(),
            ),
        ];
        let bundle = format!("{name}-run-qemu.sh");
        if self.is_bundled {
            write(directory, &bundle, &launch::bundle(name, &files[..4]))?;
        }
        for (name, content) in &files {
            write(directory, name, content)?;
        }
        let path = |file: &str| directory.join(file);
        Ok(BuilderOutput {
            initramfs_path: path(&files[0].0),
            kernel_path: path(&files[1].0),
            ovmf_path: path(&files[2].0),
            bundle_path: path(if self.is_bundled {
                &bundle
            } else {
                &files[3].0
            }),
            mrtd,
            rtmr1: boot.rtmr1,
            rtmr2: boot.rtmr2,
        })
    }
}

/// Writes a file, and makes it executable if it is a shell script.
fn write(directory: &Path, name: &str, content: &[u8]) -> Result<(), Error> {
    let path = directory.join(name);
    fs::write(&path, content).map_err(Error::file(&path))?;
    #[cfg(unix)]
    if path.extension().is_some_and(|extension| extension == "sh") {
        use std::os::unix::fs::PermissionsExt;
        let executable = fs::Permissions::from_mode(0o755);
        fs::set_permissions(&path, executable).map_err(Error::file(&path))?;
    }
    Ok(())
}

impl BuilderOutput {
    /// Exports the image's paths and measurements as compile-time environment variables.
    pub(crate) fn export_to_cargo(&self) {
        let path = |path: &Path| path.display().to_string();
        cargo::set("TDX_INITRAMFS_PATH", &path(&self.initramfs_path));
        cargo::set("TDX_KERNEL_PATH", &path(&self.kernel_path));
        cargo::set("TDX_EXPECTED_MRTD", &self.mrtd.to_string());
        cargo::set("TDX_EXPECTED_RTMR1", &self.rtmr1.to_string());
        cargo::set("TDX_EXPECTED_RTMR2", &self.rtmr2.to_string());
    }
}
