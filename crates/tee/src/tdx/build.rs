//! Builds guest images that run one program, and computes their measurements.

#[cfg(feature = "tdx-builder-alpine")]
pub use mosaik_image::{AlpineBuilder, alpine};
pub use mosaik_image::{BuilderOutput, Debian, Error, ImageBuilder, debian};
#[cfg(feature = "tdx-builder-ubuntu")]
pub use mosaik_image::{UbuntuBuilder, ubuntu};
