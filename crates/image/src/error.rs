//! The image builder's [`Error`] type.

use {
    super::download::origin,
    mosaik_attest::Refusal,
    std::{io, path::PathBuf},
};

/// An error while building an image.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A file cannot be read or written.
    #[error("{}: {why}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The underlying I/O error.
        why: io::Error,
    },
    /// An archive, package or compressed file is corrupt or has an unknown format.
    #[error("{name} cannot be unpacked: {why}")]
    Archive {
        /// The archive's name.
        name: String,
        /// The reason for the failure.
        why: String,
    },
    /// A file's digest does not match the expected one.
    #[error("{} has the SHA-256 {found}, but should have {expected}", path.display())]
    Digest {
        /// The file.
        path: PathBuf,
        /// The expected digest.
        expected: String,
        /// The actual digest.
        found: String,
    },
    /// No expected digest is available for a downloaded file.
    #[error(
        "{0} is used only with its published digest: put {0}.sha256 or SHA256SUMS beside it, or give the digest to \
         with_rootfs_sha256", path.display()
    )]
    Unchecked {
        /// The file.
        path: PathBuf,
    },
    /// The archive of a distribution's root file system was not given, and was not downloaded.
    #[error(
        "the root file system of {distribution} is needed: download {}/{name} and {} beside it, and \
         name their directory in TDX_IMAGE_DOWNLOADS, or the file with {call}", origin(name).0, origin(name).1
    )]
    NoRoot {
        /// The distribution's name.
        distribution: &'static str,
        /// The archive's name.
        name: String,
        /// The builder method that sets a custom archive.
        call: &'static str,
    },
    /// A program that the builder needs is not installed, or has failed.
    #[error("{command}: {why}")]
    Command {
        /// The program and its arguments.
        command: String,
        /// The command's error output, or the reason why it did not start.
        why: String,
    },
    /// The program to run in the guest cannot be determined.
    #[error("no program to run in the guest: {0}")]
    NoProgram(String),
    /// No output directory was set, and the builder is not running in a build script.
    #[error("outside of build scripts, set the output directory using with_artifacts_output_path")]
    NoDirectory,
    /// The kernel's packages have no kernel, or more than one.
    #[error("the kernel packages contain {0} kernels; expected exactly one")]
    Kernels(usize),
    /// The kernel cannot run in a TDX guest.
    #[error(
        "the kernel {0} cannot run in a TDX guest (it was built without CONFIG_INTEL_TDX_GUEST): take a newer one; \
         with_apt_sources or TDX_IMAGE_APT_SOURCES names a list of sources with another release"
    )]
    KernelWithoutTdx(String),
    /// The guest could not request evidence with this kernel.
    #[error(
        "the kernel {kernel} cannot attest: it lacks {lacks}. Take Linux 6.7 or newer with the TDX guest driver \
         (with_apt_sources names another release), or supply its modules with with_kernel_modules_dir"
    )]
    CannotAttest {
        /// The kernel's version or path.
        kernel: String,
        /// The missing option or module.
        lacks: &'static str,
    },
    /// The kernel has no such module.
    #[error("the kernel has no module {0}")]
    NoModule(String),
    /// A package or a root file system lacks a file that is needed.
    #[error("{whose} has no {path}")]
    Missing {
        /// The package, archive or machine that lacks the file.
        whose: String,
        /// The file.
        path: String,
    },
    /// The program was built for newer libraries than the root file system has.
    #[error(
        "the program needs {0}, which the C library of the root file system lacks: build the program on that \
         release or an older one, or take a newer root file system"
    )]
    OldLibraries(String),
    /// A path cannot be used in the guest.
    #[error("{0:?} is not a valid file path in the guest")]
    Path(String),
    /// Measurements cannot be predicted for this firmware without a host profile.
    #[error(
        "cannot predict measurements for the firmware {0}: only the boot events of OVMF 2025.02 and 2026.08 are \
         known. Take the packages of a release that has one, such as Debian 13, by naming its sources in \
         with_apt_sources or TDX_IMAGE_APT_SOURCES; or supply such a firmware with with_custom_ovmf and \
         with_host_profile"
    )]
    UnknownFirmware(String),
    /// The kernel or the firmware cannot be measured.
    #[error("cannot measure the image: {0}")]
    Measure(#[from] Refusal),
    /// A setting has an invalid value.
    #[error("{name} is {value:?}, but should be {expected}")]
    Setting {
        /// The name of the environment variable or builder method.
        name: &'static str,
        /// The invalid value.
        value: String,
        /// A description of the valid values.
        expected: &'static str,
    },
}

impl Error {
    /// Reports that the package, archive or machine `whose` lacks a file.
    pub(crate) fn missing(whose: &str, path: &str) -> Self {
        let (whose, path) = (whose.to_owned(), path.to_owned());
        Self::Missing { whose, path }
    }

    /// Returns a `map_err` closure that attaches the file's path.
    pub(crate) fn file(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |why| Self::File { path, why }
    }

    /// Returns a `map_err` closure that attaches the archive's name.
    pub(crate) fn archive<W: ToString>(name: impl Into<String>) -> impl FnOnce(W) -> Self {
        let name = name.into();
        move |why| Self::Archive {
            name,
            why: why.to_string(),
        }
    }
}
