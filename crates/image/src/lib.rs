//! Builds images of confidential virtual machines that run one program.
//!
//! An image consists of a kernel, an initramfs and firmware. The processor measures all three, and
//! so everything that runs in the guest; a [data disk](ImageBuilder::with_data_disk) is optional.
//! Builds are reproducible: the same input gives the same [measurements](BuilderOutput::rtmr2),
//! which peers can require in their policies.
//!
//! In a build script, the image runs the current package's binary:
//!
//! ```no_run
//! mosaik_image::debian().build();
//! ```
//!
//! The package is compiled twice, first for the guest and then as usual. Only the usual build gets
//! `TDX_EXPECTED_MRTD`, `TDX_EXPECTED_RTMR1`, `TDX_EXPECTED_RTMR2`, `TDX_INITRAMFS_PATH` and
//! `TDX_KERNEL_PATH`, because a program cannot contain its own measurement. They are also missing
//! with `TDX_IMAGE_SKIP`. Read them with `option_env!`, since `env!` would fail the guest's build:
//!
//! ```
//! let rtmr2: Option<&str> = option_env!("TDX_EXPECTED_RTMR2");
//! # assert_eq!(rtmr2, None);
//! ```
//!
//! Outside a build script, set a [program](ImageBuilder::with_program) and an [output
//! directory](ImageBuilder::with_artifacts_output_path).
//!
//! **Downloads are verified.** The kernel and firmware come from distribution packages, which apt
//! downloads and verifies, or from files that you supply. For [`alpine`] and [`ubuntu`], curl
//! downloads the root file system archive, and the builder checks it against its published digest or
//! [yours](ImageBuilder::with_rootfs_sha256).
//!
//! | module | job |
//! |---|---|
//! | `builder`, `settings` | configuration through methods and environment variables |
//! | `apt`, `download`, `package`, `compression`, `digest` | downloading, verifying and unpacking packages |
//! | `kernel`, `root`, `program`, `guest`, `disk` | the contents of the initramfs |
//! | `files`, `cpio` | the in-memory file system and its archive format |
//! | `cargo`, `remap`, `command` | build script support and external commands |
//! | `artifacts`, `launch` | output files and launch scripts |

mod apt;
mod artifacts;
mod builder;
mod cargo;
mod command;
mod compression;
mod cpio;
mod digest;
mod disk;
mod download;
mod error;
mod files;
mod guest;
mod kernel;
mod launch;
mod package;
mod program;
mod remap;
mod root;
mod settings;

pub use {
    artifacts::BuilderOutput,
    builder::{ImageBuilder, alpine, debian, ubuntu},
    error::Error,
    mosaik_attest::tdx::{HostProfile, Measurement, PageOrder},
    root::{Alpine, Debian, Root, Ubuntu},
};

/// Builds an image on Alpine's root file system.
pub type AlpineBuilder = ImageBuilder<Alpine>;
/// Builds an image on Ubuntu's root file system.
pub type UbuntuBuilder = ImageBuilder<Ubuntu>;
