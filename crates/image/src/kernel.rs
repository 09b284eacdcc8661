//! [`Kernel`]: the kernel and the modules that the guest loads.

use {
    super::{Error, cargo, compression, files::Files},
    mosaik_primitives::text::decode,
    std::{
        collections::{BTreeMap, BTreeSet},
        fs,
        path::Path,
    },
};

/// Modules for networking, attestation and the host's settings, loaded by default if the kernel
/// ships them as modules.
const DEFAULT_MODULES: &[&str] = &["virtio_pci", "virtio_net", "tdx_guest", "qemu_fw_cfg"];

/// A kernel image and its available modules.
#[derive(Debug, Default)]
pub(crate) struct Kernel {
    pub(crate) image: Vec<u8>,
    /// The version of a packaged kernel, or the path of a custom one.
    name: String,
    /// The options with which the kernel was built. Those of a custom kernel may be unknown.
    configuration: Option<String>,
    /// Maps module names to their paths and possibly compressed contents.
    modules: BTreeMap<String, (String, Vec<u8>)>,
    built_in: BTreeSet<String>,
}

impl Kernel {
    /// Reads a kernel, and its configuration if that is next to it.
    pub(crate) fn custom(image: &Path) -> Result<Self, Error> {
        let mut kernel = Self {
            image: fs::read(image).map_err(Error::file(image))?,
            name: image.display().to_string(),
            ..Self::default()
        };
        let real = image.canonicalize().map_err(Error::file(image))?;
        let name = real.file_name().unwrap_or_default().to_string_lossy();
        let usual = name
            .strip_prefix("vmlinuz")
            .map(|rest| real.with_file_name(format!("config{rest}")));
        for path in usual
            .into_iter()
            .chain([image.with_added_extension("config")])
        {
            if path.is_file() {
                cargo::watch(&path);
                let text = fs::read(&path).map_err(Error::file(&path))?;
                // A file named `config` may belong to something else.
                let text = decode(&text).unwrap_or_default();
                if text.contains("CONFIG_") {
                    kernel.configuration = Some(text);
                }
            }
        }
        Ok(kernel)
    }

    /// Extracts the kernel and modules from unpacked packages. Fails without TDX guest support.
    pub(crate) fn packaged(files: &Files) -> Result<Self, Error> {
        let images = images(files);
        let [(version, image, configuration)] = &images[..] else {
            return Err(Error::Kernels(images.len()));
        };
        let configuration = files.content(configuration).unwrap_or_default();
        let mut kernel = Self {
            image: image.to_vec(),
            name: (*version).to_owned(),
            configuration: Some(String::from_utf8_lossy(configuration).into_owned()),
            ..Self::default()
        };
        kernel.check_runs_in_tdx()?;
        for root in ["lib", "usr/lib"] {
            let directory = format!("{root}/modules/{version}");
            for (path, module) in files.find(&directory, is_module) {
                kernel.add(path, module.to_vec());
            }
            let list = files.content(&format!("{directory}/modules.builtin"));
            let list = String::from_utf8_lossy(list.unwrap_or_default());
            kernel.built_in.extend(list.lines().map(module_name));
        }
        Ok(kernel)
    }

    /// Returns whether the configuration has the line `CONFIG_{option}={value}`, if it is known.
    fn is_set(&self, option: &str, value: char) -> Option<bool> {
        let wanted = format!("CONFIG_{option}={value}");
        let mut lines = self.configuration.as_ref()?.lines();
        Some(lines.any(|line| line.trim() == wanted))
    }

    /// Returns whether a driver is known to be neither built in nor available as a module.
    fn lacks(&self, option: &str, module: &str) -> bool {
        self.is_set(option, 'y') == Some(false) && !self.modules.contains_key(module)
    }

    fn check_runs_in_tdx(&self) -> Result<(), Error> {
        if self.is_set("INTEL_TDX_GUEST", 'y') == Some(false) {
            return Err(Error::KernelWithoutTdx(self.name.clone()));
        }
        Ok(())
    }

    /// Fails if the guest could not request evidence, and warns if that is unknown.
    pub(crate) fn check_attests(&self) -> Result<(), Error> {
        if self.configuration.is_none() {
            let name = &self.name;
            cargo::warn(format_args!(
                "cannot tell whether the kernel {name} can attest; put its configuration into {name}.config"
            ));
            return Ok(());
        }
        self.check_runs_in_tdx()?;
        // The module of this option has had several names, but the driver's module depends on it.
        let reports = ['y', 'm'].map(|value| self.is_set("TSM_REPORTS", value));
        let lacks = if !reports.contains(&Some(true)) {
            "CONFIG_TSM_REPORTS"
        } else if self.lacks("TDX_GUEST_DRIVER", "tdx_guest") {
            "the driver tdx_guest (CONFIG_TDX_GUEST_DRIVER)"
        } else {
            return Ok(());
        };
        let kernel = self.name.clone();
        Err(Error::CannotAttest { kernel, lacks })
    }

    /// Returns the modules to load for `drivers`, which are pairs of an option and its module.
    pub(crate) fn modules_for(&self, drivers: &[(&str, &str)]) -> Result<Vec<String>, Error> {
        let mut modules = Vec::new();
        for (option, module) in drivers {
            if self.lacks(option, module) {
                return Err(Error::NoModule((*module).to_owned()));
            }
            if self.modules.contains_key(*module) {
                modules.push((*module).to_owned());
            }
        }
        Ok(modules)
    }

    /// Adds a module file, or all modules in a directory.
    pub(crate) fn add_modules(&mut self, path: &Path) -> Result<(), Error> {
        let mut files = Files::default();
        files.add_tree(path, "modules")?;
        if let Some(module) = files.content("modules") {
            self.add(&path.to_string_lossy(), module.to_vec());
        }
        for (name, module) in files.find("modules", is_module) {
            self.add(name, module.to_vec());
        }
        Ok(())
    }

    fn add(&mut self, path: &str, module: Vec<u8>) {
        let named = (path.to_owned(), module);
        self.modules.insert(module_name(path), named);
    }

    /// Returns the default and `wanted` modules, each preceded by its dependencies.
    pub(crate) fn loaded(&self, wanted: &[String]) -> Result<Vec<(String, Vec<u8>)>, Error> {
        let mut loading = Loading {
            kernel: self,
            seen: BTreeSet::new(),
            ordered: Vec::new(),
        };
        for name in DEFAULT_MODULES {
            if self.modules.contains_key(*name) {
                loading.load(name)?;
            }
        }
        for name in wanted {
            loading.load(&module_name(name))?;
        }
        Ok(loading.ordered)
    }
}

/// Returns the version of the kernel in `files`.
pub(crate) fn version(files: &Files) -> Option<&str> {
    images(files).first().map(|(version, ..)| *version)
}

/// Returns the version, image and configuration path of each kernel in `files`. Older packages put
/// the kernel in `boot`, newer ones next to the modules.
fn images(files: &Files) -> Vec<(&str, &[u8], String)> {
    let in_boot = files.find("boot", |name| name.starts_with("vmlinuz-"));
    let in_boot = in_boot.map(|(name, image)| {
        let version = name.trim_start_matches("vmlinuz-");
        (version, image, format!("boot/config-{version}"))
    });
    let mut images: Vec<_> = in_boot.collect();
    for directory in ["lib/modules", "usr/lib/modules"] {
        if images.is_empty() {
            let found = files.find(directory, |name| name.ends_with("/vmlinuz"));
            images.extend(found.map(|(name, image)| {
                let version = name.trim_end_matches("/vmlinuz");
                (version, image, format!("{directory}/{version}/config"))
            }));
        }
    }
    images
}

struct Loading<'k> {
    kernel: &'k Kernel,
    seen: BTreeSet<String>,
    ordered: Vec<(String, Vec<u8>)>,
}

impl Loading<'_> {
    fn load(&mut self, name: &str) -> Result<(), Error> {
        if self.kernel.built_in.contains(name) || !self.seen.insert(name.to_owned()) {
            return Ok(());
        }
        let found = self.kernel.modules.get(name);
        let (path, module) = found.ok_or_else(|| Error::NoModule(name.to_owned()))?;
        // Decompress here, because the guest may not support the format.
        let module = compression::unpack(path, module.clone())?;
        for needed in needs(&module) {
            self.load(&needed)?;
        }
        // ext4 asks for its checksum algorithm by name when it mounts, not through `depends=`.
        if name == "ext4" && self.kernel.modules.contains_key("crc32c_generic") {
            self.load("crc32c_generic")?;
        }
        self.ordered.push((name.to_owned(), module));
        Ok(())
    }
}

fn is_module(path: &str) -> bool {
    // Compressed modules have a second extension, as in `.ko.xz`.
    let name = path.rsplit('/').next().unwrap_or(path);
    name.split('.').skip(1).any(|extension| extension == "ko")
}

/// Derives a module's name from its path. The kernel treats `-` and `_` as equivalent.
fn module_name(path: &str) -> String {
    let name = path.rsplit('/').next().unwrap_or(path);
    let name = name.split(".ko").next().unwrap_or(name);
    name.trim().replace('-', "_")
}

/// Reads a module's dependencies from its `depends=` field.
fn needs(module: &[u8]) -> Vec<String> {
    let mut said = module.split(|byte| *byte == 0);
    let list = said.find_map(|line| line.strip_prefix(b"depends="));
    let list = String::from_utf8_lossy(list.unwrap_or_default());
    let names = list.split(',').filter(|name| !name.is_empty());
    names.map(module_name).collect()
}

#[cfg(test)]
mod tests {
    use {super::*, crate::files::Node};

    fn kernel(modules: &[(&str, &str)], built_in: &str) -> Kernel {
        let mut kernel = Kernel::default();
        for (path, needs) in modules {
            let module = format!("\x7fELF\0license=GPL\0depends={needs}\0name=x\0");
            kernel.add(path, compression::pack(module.as_bytes()));
        }
        kernel.built_in.insert(module_name(built_in));
        kernel
    }

    #[test]
    fn the_kernel_is_found_in_old_and_new_package_layouts() {
        let places = [
            ("boot/vmlinuz-6.12", "boot/config-6.12"),
            ("lib/modules/6.12/vmlinuz", "lib/modules/6.12/config"),
            ("usr/lib/modules/7.2/vmlinuz", "usr/lib/modules/7.2/config"),
        ];
        for (image, configuration) in places {
            let mut files = Files::default();
            let none = Kernel::packaged(&files);
            assert!(matches!(none, Err(Error::Kernels(0))), "{none:?}");
            let mut add = |path: &str, text: &[u8]| {
                files.add(path, 0o644, Node::File(text.to_vec())).unwrap();
            };
            add(image, b"kernel");
            add(configuration, b"CONFIG_INTEL_TDX_GUEST=y\n");
            assert_eq!(Kernel::packaged(&files).unwrap().image, b"kernel");
            files
                .add(configuration, 0o644, Node::File(b"# none\n".to_vec()))
                .unwrap();
            let refused = Kernel::packaged(&files);
            assert!(matches!(refused, Err(Error::KernelWithoutTdx(_))));
        }
    }

    #[test]
    fn modules_load_after_their_dependencies() {
        let modules = [
            ("virt/tdx-guest.ko.gz", "tsm"),
            ("net/virtio_net.ko.gz", "net-failover"),
            ("net/net_failover.ko.gz", "failover"),
            ("net/failover.ko.gz", ""),
            ("virt/tsm.ko.gz", "configfs"),
            ("vsock.ko.gz", ""),
        ];
        let kernel = kernel(&modules, "kernel/fs/configfs.ko");
        let loaded = kernel.loaded(&["vsock".into(), "tdx-guest".into()]);
        let names: Vec<_> = loaded.unwrap().into_iter().map(|(name, _)| name).collect();
        let expected = [
            "failover",
            "net_failover",
            "virtio_net",
            "tsm",
            "tdx_guest",
            "vsock",
        ];
        assert_eq!(names, expected);
        let missing = kernel.loaded(&["nbd".into()]);
        assert!(matches!(missing, Err(Error::NoModule(name)) if name == "nbd"));
    }
}
