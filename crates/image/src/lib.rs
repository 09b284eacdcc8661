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
//! The package is compiled twice, first for the guest and then as usual. Both times it can read
//! these variables with `env!`:
//!
//! | variable | usual build | in the guest | with `TDX_IMAGE_SKIP` |
//! |---|---|---|---|
//! | `TDX_EXPECTED_MRTD`, `TDX_EXPECTED_RTMR1` | the measurement | the measurement | unknown |
//! | `TDX_EXPECTED_RTMR2` | the measurement | unknown, because it measures the program | unknown |
//! | `TDX_INITRAMFS_PATH`, `TDX_KERNEL_PATH` | the path | empty | empty |
//!
//! An unknown measurement is 96 times `f`, so a policy that requires it admits nobody.
//! `option_env!("TDX_IMAGE_BUILT")` is `Some` only if all values are known:
//!
//! ```
//! let rtmr2 = option_env!("TDX_IMAGE_BUILT").and(option_env!("TDX_EXPECTED_RTMR2"));
//! # assert_eq!(rtmr2, None);
//! ```
//!
//! Outside a build script, set a [program](ImageBuilder::with_program) and an [output
//! directory](ImageBuilder::with_artifacts_output_path).
//!
//! **Downloads are verified.** The kernel and firmware come from distribution packages, which apt
//! downloads and verifies, or from files that you supply. For [`alpine`] and [`ubuntu`], you
//! download the root file system archive yourself, and the builder checks it against its published
//! digest.
//!
//! | module | job |
//! |---|---|
//! | `builder`, `settings` | configuration through methods and environment variables |
//! | `apt`, `package`, `compression`, `digest` | downloading, verifying and unpacking packages |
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
