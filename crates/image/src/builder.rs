//! [`ImageBuilder`]: configures and assembles an image.

use {
    super::{
        Error,
        apt::Apt,
        artifacts::{BuilderOutput, Parts},
        cargo::{self, Script},
        compression, cpio, disk,
        files::{Files, Node},
        guest::{self, BUSYBOX, Call},
        kernel::{self, Kernel},
        launch::Machine,
        program,
        root::{Alpine, Debian, Root, Ubuntu},
        settings,
    },
    mosaik_attest::tdx::{HostProfile, PageOrder},
    std::{
        fs,
        path::{Path, PathBuf},
    },
};

const FIRMWARE: &str = "usr/share/ovmf/OVMF.fd";

/// Returns a builder for a minimal image: the program, its libraries and the distribution's
/// busybox.
pub fn debian() -> ImageBuilder<Debian> {
    ImageBuilder::on(Debian)
}

/// Returns a builder for an image based on Alpine's root file system (3.23.3 by default).
pub fn alpine() -> ImageBuilder<Alpine> {
    ImageBuilder::on(Alpine {
        major: String::new(),
        minor: String::new(),
        path: None,
    })
}

/// Returns a builder for an image based on Ubuntu Base (24.04.5 by default).
pub fn ubuntu() -> ImageBuilder<Ubuntu> {
    ImageBuilder::on(Ubuntu {
        version: String::new(),
        path: None,
    })
}

/// Configures an image. Finish with [`build`](Self::build).
///
/// Environment variables override the builder's settings, so an image can be changed without
/// editing the build script:
///
/// | variable | instead of |
/// |---|---|
/// | `TDX_IMAGE_SKIP=1` | building an image |
/// | `TDX_IMAGE_EXTRA_FILES=file:/path,…` | (in addition to) [`with_extra_file`](Self::with_extra_file) |
/// | `TDX_IMAGE_KERNEL` | [`with_custom_vmlinuz`](Self::with_custom_vmlinuz) |
/// | `TDX_IMAGE_KERNEL_VERSION`, `TDX_IMAGE_KERNEL_ABI` | [`with_kernel_version`](Self::with_kernel_version), [`with_kernel_abi`](Self::with_kernel_abi) |
/// | `TDX_IMAGE_KERNEL_MODULES=a,b` | (in addition to) [`with_kernel_module`](Self::with_kernel_module) |
/// | `TDX_IMAGE_KERNEL_MODULES_DIR` | [`with_kernel_modules_dir`](Self::with_kernel_modules_dir) |
/// | `TDX_IMAGE_OVMF`, `TDX_IMAGE_OVMF_VERSION` | [`with_custom_ovmf`](Self::with_custom_ovmf), [`with_ovmf_version`](Self::with_ovmf_version) |
/// | `TDX_IMAGE_ALPINE_VERSION`, `TDX_IMAGE_ALPINE_MINOR`, `TDX_IMAGE_UBUNTU_VERSION` | the versions of the root file systems |
/// | `TDX_IMAGE_DATA_DISK` | [`with_data_disk`](Self::with_data_disk) |
/// | `TDX_IMAGE_DOWNLOADS` | [`with_downloads`](Self::with_downloads) |
/// | `TDX_IMAGE_MIRROR` | [`with_mirror`](Self::with_mirror) |
/// | `TDX_IMAGE_APT_SOURCES` | [`with_apt_sources`](Self::with_apt_sources) |
#[derive(Clone, Debug)]
#[must_use]
pub struct ImageBuilder<R> {
    root: R,
    root_digest: Option<String>,
    downloads: Option<PathBuf>,
    mirror: Option<String>,
    sources: Option<PathBuf>,
    kernel: Option<PathBuf>,
    kernel_version: Option<String>,
    kernel_abi: Option<String>,
    modules: Vec<String>,
    modules_directory: Option<PathBuf>,
    firmware: Option<PathBuf>,
    firmware_version: Option<String>,
    profile: Option<HostProfile>,
    order: PageOrder,
    program: Option<PathBuf>,
    call: Call,
    extra: Vec<(PathBuf, String)>,
    disk: Option<String>,
    ssh_key: Option<String>,
    machine: Machine,
    is_bundled: bool,
    output: Option<PathBuf>,
}

impl ImageBuilder<Alpine> {
    /// Sets the Alpine release, such as `3.23`.
    pub fn with_major_version(mut self, version: impl Into<String>) -> Self {
        self.root.major = version.into();
        self
    }

    /// Sets the patch version within the release, such as `0`.
    pub fn with_minor_version(mut self, version: impl Into<String>) -> Self {
        self.root.minor = version.into();
        self
    }

    /// Uses this root file system archive. It is verified if a digest is
    /// [set](Self::with_rootfs_sha256) or found in a checksum file next to it.
    pub fn with_custom_minirootfs(mut self, path: impl Into<PathBuf>) -> Self {
        self.root.path = Some(path.into());
        self
    }
}

impl ImageBuilder<Ubuntu> {
    /// Sets the Ubuntu version, such as `24.04.5`.
    pub fn with_ubuntu_version(mut self, version: impl Into<String>) -> Self {
        self.root.version = version.into();
        self
    }

    /// Uses this root file system archive. It is verified if a digest is
    /// [set](Self::with_rootfs_sha256) or found in a checksum file next to it.
    pub fn with_custom_rootfs(mut self, path: impl Into<PathBuf>) -> Self {
        self.root.path = Some(path.into());
        self
    }
}

impl<R: Root> ImageBuilder<R> {
    fn on(root: R) -> Self {
        Self {
            root,
            root_digest: None,
            downloads: None,
            mirror: None,
            sources: None,
            kernel: None,
            kernel_version: None,
            kernel_abi: None,
            modules: Vec::new(),
            modules_directory: None,
            firmware: None,
            firmware_version: None,
            profile: None,
            order: PageOrder::OnePass,
            program: None,
            call: Call::default(),
            extra: Vec::new(),
            disk: None,
            ssh_key: None,
            machine: Machine::default(),
            is_bundled: true,
            output: None,
        }
    }

    /// Sets the executable to run, instead of the current package's binary. Shared libraries that
    /// the root file system lacks are copied from the host.
    pub fn with_program(mut self, path: impl Into<PathBuf>) -> Self {
        self.program = Some(path.into());
        self
    }

    /// Adds a command-line argument for the program.
    pub fn with_arg(mut self, argument: impl Into<String>) -> Self {
        self.call.arguments.push(argument.into());
        self
    }

    /// Adds command-line arguments for the program.
    pub fn with_args(mut self, arguments: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.call
            .arguments
            .extend(arguments.into_iter().map(Into::into));
        self
    }

    /// Sets an environment variable for the program. Anyone with the image can read it.
    pub fn with_env(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.call.environment.push((name.into(), value.into()));
        self
    }

    /// Copies a host file or directory into the guest. `/init`, `/image` and `/app` are reserved.
    pub fn with_extra_file(mut self, from: impl Into<PathBuf>, to: impl Into<String>) -> Self {
        self.extra.push((from.into(), to.into()));
        self
    }

    /// Mounts a disk at `mount_point`, such as `/data`, before the program starts. Without the
    /// disk, the guest stops with a message on its console.
    ///
    /// The launch scripts take the disk's file in `DATA_DISK`, and create it if it is missing. It
    /// holds a plain ext4 file system, mounted with `nodev,nosuid,noexec,nosymfollow`. **The disk is
    /// not measured, and the host can read and change it**, so the program must encrypt and
    /// authenticate what it stores.
    ///
    /// The mount point must be a new or empty directory outside the system's own, such as `/etc`,
    /// `/root` and `/usr`.
    pub fn with_data_disk(mut self, mount_point: impl Into<String>) -> Self {
        self.disk = Some(mount_point.into());
        self
    }

    /// Uses this kernel instead of the distribution's. Its modules must be supplied explicitly.
    ///
    /// The build fails if the kernel's configuration shows that it cannot attest. The configuration
    /// is read from `<path>.config`, or from `config-<version>` next to `vmlinuz-<version>`. Without
    /// one, the build only warns.
    pub fn with_custom_vmlinuz(mut self, path: impl Into<PathBuf>) -> Self {
        self.kernel = Some(path.into());
        self
    }

    /// Selects the kernel package by the version in its name, such as `6.8.0-55` or
    /// `6.12.57+deb13`. The default is the newest.
    pub fn with_kernel_version(mut self, version: impl Into<String>) -> Self {
        self.kernel_version = Some(version.into());
        self
    }

    /// Sets the last component of Ubuntu's kernel package version: `57` for 6.8.0-55.57.
    pub fn with_kernel_abi(mut self, abi: impl Into<String>) -> Self {
        self.kernel_abi = Some(abi.into());
        self
    }

    /// Adds a kernel module to load at boot, given by name or by file path.
    pub fn with_kernel_module(mut self, module: impl Into<String>) -> Self {
        self.modules.push(module.into());
        self
    }

    /// Sets a directory to search for kernel modules. The guest loads the
    /// [requested](Self::with_kernel_module) modules and their dependencies.
    pub fn with_kernel_modules_dir(mut self, path: impl Into<PathBuf>) -> Self {
        self.modules_directory = Some(path.into());
        self
    }

    /// Uses this firmware instead of the distribution's. Also call
    /// [`with_host_profile`](Self::with_host_profile), so that measurements can be predicted.
    pub fn with_custom_ovmf(mut self, path: impl Into<PathBuf>) -> Self {
        self.firmware = Some(path.into());
        self
    }

    /// Sets the version of the firmware package. The default is the newest.
    pub fn with_ovmf_version(mut self, version: impl Into<String>) -> Self {
        self.firmware_version = Some(version.into());
        self
    }

    /// Sets the QEMU and firmware combination for which measurements are predicted. It is detected
    /// automatically for the OVMF 2025.02 and 2026.08 packages.
    pub const fn with_host_profile(mut self, profile: HostProfile) -> Self {
        self.profile = Some(profile);
        self
    }

    /// Sets the order in which the host loads firmware pages. It affects MRTD, the TDX measurement
    /// of the guest's initial memory. The default is [`PageOrder::OnePass`].
    pub const fn with_page_order(mut self, order: PageOrder) -> Self {
        self.order = order;
        self
    }

    /// Downloads packages using this sources.list(5) file instead of the host's apt sources. A line such
    /// as `deb URL trixie main` can take the place of the path.
    pub fn with_apt_sources(mut self, path: impl Into<PathBuf>) -> Self {
        self.sources = Some(path.into());
        self
    }

    /// Sets the directory that holds the archives for [`alpine`] and [`ubuntu`], and their checksum
    /// files. The builder then downloads neither.
    pub fn with_downloads(mut self, path: impl Into<PathBuf>) -> Self {
        self.downloads = Some(path.into());
        self
    }

    /// Downloads the archive for [`alpine`] or [`ubuntu`], and its checksum file, from the directory at
    /// this URL instead of the publisher's. Plain HTTP needs a [digest](Self::with_rootfs_sha256), except
    /// on loopback.
    pub fn with_mirror(mut self, url: impl Into<String>) -> Self {
        self.mirror = Some(url.into());
        self
    }

    /// Sets the expected SHA-256 digest of the root file system archive.
    pub fn with_rootfs_sha256(mut self, digest: impl Into<String>) -> Self {
        self.root_digest = Some(digest.into());
        self
    }

    /// Forwards this loopback port on the host to the guest's SSH server.
    pub const fn with_ssh_forward(mut self, port: u16) -> Self {
        self.machine.ssh_port = Some(port);
        self
    }

    /// Authorizes an SSH public key, given as text or as a file path. The key grants root access to
    /// the guest. The root file system must include OpenSSH or Dropbear.
    pub fn with_ssh_key(mut self, key: impl Into<String>) -> Self {
        self.ssh_key = Some(key.into());
        self
    }

    /// Sets the launch script's default number of CPUs (4 if unset).
    pub const fn with_default_cpu_count(mut self, count: usize) -> Self {
        self.machine.cpus = count;
        self
    }

    /// Sets the launch script's default memory size (`4G` if unset).
    pub fn with_default_memory_size(mut self, size: impl Into<String>) -> Self {
        self.machine.memory = size.into();
        self
    }

    /// Writes a self-extracting script that contains the whole image. This is the default.
    pub const fn with_bundle_runner(mut self) -> Self {
        self.is_bundled = true;
        self
    }

    /// Skips writing the self-extracting script.
    pub const fn without_bundle_runner(mut self) -> Self {
        self.is_bundled = false;
        self
    }

    /// Sets the output directory. The default is under `tdx-artifacts` in cargo's target directory.
    pub fn with_artifacts_output_path(mut self, path: impl Into<PathBuf>) -> Self {
        self.output = Some(path.into());
        self
    }

    /// Builds the image like [`try_build`](Self::try_build), but panics on failure. Intended for
    /// build scripts.
    pub fn build(self) -> Option<BuilderOutput> {
        match self.try_build() {
            Ok(built) => built,
            Err(why) => panic!("the image was not built: {why}"),
        }
    }

    /// Builds the image. Returns `None` if `TDX_IMAGE_SKIP` is set, or during the nested cargo
    /// build that compiles the program for the image.
    pub fn try_build(mut self) -> Result<Option<BuilderOutput>, Error> {
        if cargo::is_inner() || settings::is_on("TDX_IMAGE_SKIP") {
            return Ok(None);
        }
        self.heed_variables()?;
        self.machine.has_disk = self.disk.is_some();
        let script = Script::current();
        let no_program = || Error::NoProgram("call with_program".to_owned());
        let name = match (&script, &self.program) {
            (Some(script), _) => script.package().to_owned(),
            (None, Some(program)) => program
                .file_stem()
                .unwrap_or_default()
                .to_string_lossy()
                .into(),
            (None, None) => return Err(no_program()),
        };
        let (output, packages) = match (&self.output, &script) {
            (Some(output), _) => (output.clone(), output.join("packages")),
            (None, Some(script)) => {
                let artifacts = script.artifacts();
                (
                    artifacts.join(&name).join(R::NAME),
                    artifacts.join("packages"),
                )
            }
            (None, None) => return Err(Error::NoDirectory),
        };
        let mut packages = Packages {
            directory: packages,
            sources: self.sources.clone(),
            apt: None,
        };
        let (firmware, profile) = self.firmware(&mut packages)?;
        let kernel = self.kernel(&mut packages)?;
        let program = if let Some(program) = &self.program {
            cargo::watch(program);
            program.clone()
        } else {
            script.as_ref().ok_or_else(no_program)?.build()?
        };
        let files = self.files(&program, &kernel, &mut packages)?;
        let parts = Parts {
            name,
            files: compression::pack(&cpio::write(&files)?),
            kernel: kernel.image,
            firmware,
            profile,
            order: self.order,
            machine: self.machine,
            is_bundled: self.is_bundled,
        };
        let built = parts.write(&output)?;
        if script.is_some() {
            built.export_to_cargo();
        }
        Ok(Some(built))
    }

    fn heed_variables(&mut self) -> Result<(), Error> {
        settings::option("TDX_IMAGE_KERNEL", &mut self.kernel);
        settings::option("TDX_IMAGE_KERNEL_VERSION", &mut self.kernel_version);
        settings::option("TDX_IMAGE_KERNEL_ABI", &mut self.kernel_abi);
        let modules = settings::list("TDX_IMAGE_KERNEL_MODULES");
        self.modules.extend(modules);
        settings::option("TDX_IMAGE_KERNEL_MODULES_DIR", &mut self.modules_directory);
        settings::option("TDX_IMAGE_OVMF", &mut self.firmware);
        settings::option("TDX_IMAGE_OVMF_VERSION", &mut self.firmware_version);
        settings::option("TDX_IMAGE_DATA_DISK", &mut self.disk);
        settings::option("TDX_IMAGE_DOWNLOADS", &mut self.downloads);
        settings::option("TDX_IMAGE_MIRROR", &mut self.mirror);
        settings::option("TDX_IMAGE_APT_SOURCES", &mut self.sources);
        self.extra.extend(settings::files("TDX_IMAGE_EXTRA_FILES")?);
        self.root.heed_variables();
        Ok(())
    }

    fn kernel(&self, packages: &mut Packages) -> Result<Kernel, Error> {
        let mut kernel = if let Some(path) = &self.kernel {
            cargo::watch(path);
            Kernel::custom(path)?
        } else {
            let apt = packages.apt()?;
            let mut files = Files::default();
            // A kernel can span several packages, so also unpack dependencies with these prefixes.
            let with = &[
                "linux-image-",
                "linux-modules-",
                "linux-binary-",
                "linux-base-",
            ];
            match (&self.kernel_version, &self.kernel_abi) {
                (None, _) => {
                    let newest = &["linux-image-cloud-amd64", "linux-image-virtual"];
                    apt.take(apt.first_of(newest)?, with, &mut files)?;
                }
                (Some(version), abi) => {
                    let kinds = ["-generic", "-cloud-amd64", "-amd64", ""];
                    let names = kinds.map(|kind| format!("linux-image-{version}{kind}"));
                    let mut name = apt
                        .first_of(&names.each_ref().map(String::as_str))?
                        .to_owned();
                    if let Some(abi) = abi {
                        name = format!("{name}={version}.{abi}");
                    }
                    apt.take(&name, with, &mut files)?;
                }
            }
            // Ubuntu ships the TDX guest driver in a package that the kernel does not depend on.
            let extra =
                kernel::version(&files).map(|version| format!("linux-modules-extra-{version}"));
            if let Some(extra) = extra
                && apt.has(&extra)?
            {
                apt.take(&extra, &[], &mut files)?;
            }
            Kernel::packaged(&files)?
        };
        let custom = self.modules.iter().filter(|module| module.contains('/'));
        let custom = custom
            .map(Path::new)
            .chain(self.modules_directory.as_deref());
        for path in custom {
            cargo::watch(path);
            kernel.add_modules(path)?;
        }
        kernel.check_attests()?;
        Ok(kernel)
    }

    fn firmware(&self, packages: &mut Packages) -> Result<(Vec<u8>, HostProfile), Error> {
        let (firmware, version) = if let Some(path) = &self.firmware {
            cargo::watch(path);
            let firmware = fs::read(path).map_err(Error::file(path))?;
            (firmware, path.display().to_string())
        } else {
            let (apt, mut files) = (packages.apt()?, Files::default());
            let mut name = apt.first_of(&["ovmf-generic", "ovmf"])?.to_owned();
            if let Some(version) = &self.firmware_version {
                name = format!("{name}={version}");
            }
            let package = apt.take(&name, &[], &mut files)?;
            let firmware = files.content(FIRMWARE);
            let firmware = firmware.ok_or_else(|| Error::missing(&package, FIRMWARE))?;
            (firmware.to_vec(), package)
        };
        let known = [
            ("_2025.02-", HostProfile::Qemu10Ovmf2025),
            ("_2026.08", HostProfile::Qemu10Ovmf2026),
        ];
        let known = known.iter().find(|(known, _)| version.contains(known));
        let profile = self.profile.or(known.map(|(_, profile)| *profile));
        Ok((firmware, profile.ok_or(Error::UnknownFirmware(version))?))
    }

    fn files(
        &self,
        program: &Path,
        kernel: &Kernel,
        packages: &mut Packages,
    ) -> Result<Files, Error> {
        let mut files = Files::default();
        if let Some(archive) = self.root.archive() {
            let (downloads, digest) = (self.downloads.as_deref(), self.root_digest.as_deref());
            cargo::watch(&archive.unpack(
                downloads,
                self.mirror.as_deref(),
                &packages.directory,
                digest,
                &mut files,
            )?);
        }
        for (from, to) in &self.extra {
            cargo::watch(from);
            files.add_tree(from, to)?;
        }
        if let Some(key) = &self.ssh_key {
            let key = key.trim();
            let key = if key.contains(' ') {
                key.to_owned()
            } else {
                crate::files::read_text(key.as_ref())?
            };
            files.add_directory("root/.ssh", 0o700)?;
            let line = Node::File(format!("{}\n", key.trim()).into());
            files.add("root/.ssh/authorized_keys", 0o600, line)?;
        }
        program::add(program, &mut files)?;
        if files.get(BUSYBOX).is_none() {
            let mut package = Files::default();
            let name = packages.apt()?.take("busybox-static", &[], &mut package)?;
            let busybox = package
                .content(BUSYBOX)
                .or(package.content("usr/bin/busybox"));
            let busybox = busybox.ok_or_else(|| Error::missing(&name, BUSYBOX))?;
            files.add(BUSYBOX, 0o755, Node::File(busybox.to_vec()))?;
        }
        if files.get("bin/sh").is_none() {
            files.add("bin/sh", 0o777, Node::Link("busybox".to_owned()))?;
        }
        let mut modules = self.modules.clone();
        if let Some(mount_point) = &self.disk {
            disk::add(mount_point, &mut files)?;
            modules.extend(kernel.modules_for(disk::DRIVERS)?);
        }
        guest::add(kernel.loaded(&modules)?, &self.call, &mut files)?;
        Ok(files)
    }
}

/// Provides distribution packages through apt. Sets up apt on first use, so that a build
/// that uses only local files works without apt.
struct Packages {
    directory: PathBuf,
    sources: Option<PathBuf>,
    apt: Option<Apt>,
}

impl Packages {
    fn apt(&mut self) -> Result<&Apt, Error> {
        if self.apt.is_none() {
            self.apt = Some(Apt::new(&self.directory, self.sources.as_deref())?);
        }
        Ok(self.apt.as_ref().expect("apt was initialized above"))
    }
}
