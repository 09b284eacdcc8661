//! The root file systems that images can be built on.

use {
    super::{
        Error, cargo, compression,
        digest::{beside, read_checked},
        download,
        files::Files,
        settings,
    },
    std::{
        fs,
        path::{Path, PathBuf},
    },
};

/// The base root file system of an image.
pub trait Root: sealed::Root {}
impl<R: sealed::Root> Root for R {}

pub(crate) mod sealed {
    pub trait Root {
        const NAME: &'static str;
        /// Returns the distribution's root file system archive, if one is used.
        fn archive(&self) -> Option<super::Archive>;
        /// Applies version overrides from environment variables.
        fn heed_variables(&mut self) {}
    }
}

/// An archive with a root file system.
#[derive(Clone, Debug)]
pub struct Archive {
    /// The distribution's name.
    pub(crate) distribution: &'static str,
    pub(crate) name: String,
    /// The default of earlier releases, unless a version has been chosen.
    earlier: Option<String>,
    /// The path of a custom archive, if set.
    pub(crate) path: Option<PathBuf>,
    /// The builder method that sets `path`, for error messages.
    pub(crate) call: &'static str,
}

/// A minimal root file system: only the program, its libraries and busybox.
#[derive(Clone, Copy, Debug, Default)]
pub struct Debian;

/// Alpine's mini root file system.
#[derive(Clone, Debug)]
pub struct Alpine {
    pub(crate) major: String,
    pub(crate) minor: String,
    pub(crate) path: Option<PathBuf>,
}

/// The Ubuntu Base root file system.
#[derive(Clone, Debug)]
pub struct Ubuntu {
    pub(crate) version: String,
    pub(crate) path: Option<PathBuf>,
}

impl sealed::Root for Debian {
    const NAME: &'static str = "debian";

    fn archive(&self) -> Option<Archive> {
        None
    }
}

impl sealed::Root for Alpine {
    const NAME: &'static str = "alpine";

    fn archive(&self) -> Option<Archive> {
        let name = |major, minor| format!("alpine-minirootfs-{major}.{minor}-x86_64.tar.gz");
        let (name, earlier) = match (&*self.major, &*self.minor) {
            ("", "") => (name("3.23", "3"), Some(name("3.21", "0"))),
            ("", minor) => (name("3.21", minor), None),
            (major, "") => (name(major, "0"), None),
            (major, minor) => (name(major, minor), None),
        };
        Some(Archive {
            distribution: "Alpine Linux",
            name,
            earlier,
            path: self.path.clone(),
            call: "with_custom_minirootfs",
        })
    }

    fn heed_variables(&mut self) {
        settings::text("TDX_IMAGE_ALPINE_VERSION", &mut self.major);
        settings::text("TDX_IMAGE_ALPINE_MINOR", &mut self.minor);
    }
}

impl sealed::Root for Ubuntu {
    const NAME: &'static str = "ubuntu";

    fn archive(&self) -> Option<Archive> {
        let name = |version| format!("ubuntu-base-{version}-base-amd64.tar.gz");
        let (name, earlier) = match &*self.version {
            "" => (name("24.04.5"), Some(name("24.04.4"))),
            version => (name(version), None),
        };
        Some(Archive {
            distribution: "Ubuntu",
            name,
            earlier,
            path: self.path.clone(),
            call: "with_custom_rootfs",
        })
    }

    fn heed_variables(&mut self) {
        settings::text("TDX_IMAGE_UBUNTU_VERSION", &mut self.version);
    }
}

impl Archive {
    fn missing(&self) -> Error {
        Error::NoRoot {
            distribution: self.distribution,
            name: self.name.clone(),
            call: self.call,
        }
    }

    /// Extracts the archive into `files` and returns the archive's path. First verifies the
    /// archive against `digest`, or else against a checksum file next to it. If neither exists,
    /// fails unless the user set the archive's path explicitly.
    pub(crate) fn unpack(
        self,
        downloads: Option<&Path>,
        mirror: Option<&str>,
        cache: &Path,
        digest: Option<&str>,
        files: &mut Files,
    ) -> Result<PathBuf, Error> {
        let mut unpack =
            |archive: Self| archive.unpack_named(downloads, mirror, cache, digest, files);
        // A build that brings its own digest, mirror or directory may have prepared it for the earlier default.
        match self.earlier.clone().map(|name| Self {
            name,
            ..self.clone()
        }) {
            Some(earlier) if digest.is_some() => unpack(earlier).or_else(|_| unpack(self)),
            Some(earlier) if downloads.is_some() || mirror.is_some() => {
                unpack(self).or_else(|why| unpack(earlier).map_err(|_| why))
            }
            _ => unpack(self),
        }
    }

    fn unpack_named(
        self,
        downloads: Option<&Path>,
        mirror: Option<&str>,
        cache: &Path,
        digest: Option<&str>,
        files: &mut Files,
    ) -> Result<PathBuf, Error> {
        let is_custom = self.path.is_some();
        let path = match (&self.path, downloads) {
            (Some(path), _) => path.clone(),
            (None, Some(directory)) => Some(directory.join(&self.name))
                .filter(|path| path.exists())
                .ok_or_else(|| self.missing())?,
            (None, None) => match download::fetch(&self.name, mirror, digest, cache) {
                Ok(()) => cache.join(&self.name),
                Err(why @ Error::Command { .. }) if mirror.is_none() => {
                    // The released error has no room for the cause.
                    cargo::warn(why.to_string().replace('\n', " "));
                    return Err(self.missing());
                }
                Err(why) => return Err(why),
            },
        };
        let digest = match digest {
            Some(digest) => Some(digest.trim().to_owned()),
            None => beside(&path)?,
        };
        let name = path.display().to_string();
        let archive = match digest {
            Some(digest) => read_checked(&path, &digest)?,
            None if is_custom => fs::read(&path).map_err(Error::file(&path))?,
            None => return Err(Error::Unchecked { path }),
        };
        files.add_tar(&name, &compression::unpack(&name, archive)?)?;
        Ok(path)
    }
}
