//! Builds images from local stand-in files, so that the tests run on any machine. `cargo xtask
//! release image` builds and boots an image from real packages.

use {
    flate2::read::GzDecoder,
    mosaik_image::{
        BuilderOutput, Debian, Error, HostProfile, ImageBuilder, alpine, debian, ubuntu,
    },
    std::{
        collections::BTreeMap,
        env, fs,
        io::Read,
        os::unix::{
            fs::{PermissionsExt, symlink},
            net::UnixListener,
        },
        path::{Path, PathBuf},
        process::Command,
    },
    testkit::{
        guest, or_skip, test_command,
        web::{WebServer, response},
    },
};

struct Workshop(tempfile::TempDir);

impl Workshop {
    fn open(name: &str) -> Self {
        let shop = Self(tempfile::TempDir::with_prefix(name).unwrap());
        shop.file("vmlinuz", &guest::kernel());
        shop.file("OVMF.fd", &guest::firmware());
        shop.file("busybox", b"#!/bin/sh\n");
        shop
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn file(&self, name: &str, content: &[u8]) -> PathBuf {
        let path = self.path(name);
        fs::write(&path, content).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        path
    }

    /// Configures a local kernel and firmware instead of packages, with `/bin/ls` as the program.
    fn fit<R: mosaik_image::Root>(
        &self,
        builder: ImageBuilder<R>,
        output: &str,
    ) -> ImageBuilder<R> {
        builder
            .with_custom_vmlinuz(self.path("vmlinuz"))
            .with_custom_ovmf(self.path("OVMF.fd"))
            .with_host_profile(HostProfile::Qemu10Ovmf2026)
            .with_program("/bin/ls")
            .with_artifacts_output_path(self.path(output))
    }

    /// Configures an image that needs no packages.
    fn local(&self, output: &str) -> ImageBuilder<Debian> {
        self.fit(debian(), output)
            .with_extra_file(self.path("busybox"), "bin/busybox")
    }

    /// Writes a root file system archive with symlinks, a hard link, and a merged `/usr` layout
    /// in which `/bin` links to `/usr/bin`.
    fn root(&self, name: &str) -> PathBuf {
        let mut archive = tar::Builder::new(Vec::new());
        let mut add = |kind, path: &str, target: &str, content: &[u8]| {
            let mut header = tar::Header::new_gnu();
            header.set_entry_type(kind);
            header.set_mode(if path.ends_with("secret") {
                0o600
            } else {
                0o755
            });
            header.set_size(content.len() as u64);
            header.set_mtime(1_700_000_000);
            header.set_uid(1000);
            if target.is_empty() {
                archive.append_data(&mut header, path, content).unwrap();
            } else {
                archive.append_link(&mut header, path, target).unwrap();
            }
        };
        let (directory, file) = (tar::EntryType::Directory, tar::EntryType::Regular);
        add(directory, "./usr/bin/", "", b"");
        add(tar::EntryType::Symlink, "./bin", "usr/bin", b"");
        add(file, "./usr/bin/busybox", "", b"busybox");
        add(
            tar::EntryType::Link,
            "./usr/bin/sh",
            "./usr/bin/busybox",
            b"",
        );
        add(file, "./etc/secret", "", b"s");
        let archive = archive.into_inner().unwrap();
        let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        std::io::Write::write_all(&mut packed, &archive).unwrap();
        self.file(name, &packed.finish().unwrap())
    }
}

fn built(outcome: Result<Option<BuilderOutput>, Error>) -> BuilderOutput {
    outcome
        .unwrap()
        .expect("nothing says that there is to be none")
}

/// Returns the mode and content of each file in the initramfs. Also asserts that the
/// entries are sorted, belong to root and have a timestamp of zero.
fn files(image: &BuilderOutput) -> BTreeMap<String, (u32, Vec<u8>)> {
    let mut archive = Vec::new();
    let packed = fs::read(&image.initramfs_path).unwrap();
    GzDecoder::new(&packed[..])
        .read_to_end(&mut archive)
        .unwrap();
    let (mut files, mut at, mut last) = (BTreeMap::new(), 0, String::new());
    loop {
        assert_eq!(&archive[at..at + 6], b"070701");
        let field = |index: usize| {
            let digits = &archive[at + 6 + 8 * index..][..8];
            u32::from_str_radix(str::from_utf8(digits).unwrap(), 16).unwrap()
        };
        let (mode, owner, group, time) = (field(1), field(2), field(3), field(5));
        assert_eq!((owner, group, time), (0, 0, 0));
        let name_end = at + 110 + field(11) as usize;
        let name = String::from_utf8(archive[at + 110..name_end - 1].to_vec()).unwrap();
        let content = name_end.next_multiple_of(4);
        let end = content + field(6) as usize;
        if name == "TRAILER!!!" {
            return files;
        }
        assert!(last < name, "{name} comes after {last}");
        last.clone_from(&name);
        files.insert(name, (mode, archive[content..end].to_vec()));
        at = end.next_multiple_of(4);
    }
}

fn content(directory: &Path) -> BTreeMap<String, Vec<u8>> {
    let files = fs::read_dir(directory).unwrap().map(|entry| {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap().to_owned();
        (name, fs::read(path).unwrap())
    });
    files.collect()
}

#[test]
fn builds_are_reproducible_and_arguments_change_the_measurement() {
    let shop = Workshop::open("same");
    let image = |output: &str| {
        shop.fit(debian(), output)
            .with_extra_file(shop.path("busybox"), "/bin/busybox")
            .with_arg("-l")
    };
    let first = built(image("first").try_build());
    let second = built(image("second").try_build());
    assert_eq!(content(&shop.path("first")), content(&shop.path("second")));
    let other = built(image("third").with_arg("-a").try_build());
    assert_eq!((first.mrtd, first.rtmr1), (other.mrtd, other.rtmr1));
    assert_eq!(first.rtmr2, second.rtmr2);
    assert_ne!(first.rtmr2, other.rtmr2);
    let written = fs::read_to_string(shop.path("first/ls-rtmr2.hex")).unwrap();
    assert_eq!(written.trim_end(), first.rtmr2.to_string());
}

#[test]
fn a_guest_has_the_program_its_libraries_and_a_distributions_files() {
    let shop = Workshop::open("root");
    let root = shop.root("root.tar.gz");
    let image = shop.fit(alpine(), "alpine").with_custom_minirootfs(&root);
    let files = files(&built(image.try_build()));
    let (mode, program) = &files["app/program"];
    assert_eq!((*mode, program), (0o100_755, &fs::read("/bin/ls").unwrap()));
    let has = |name: &str| files.keys().any(|path| path.contains(name));
    assert!(has("/libc.so.6") && has("/ld-linux"), "{:?}", files.keys());
    assert_eq!(files["bin"], (0o120_777, b"usr/bin".to_vec()));
    assert_eq!(files["usr/bin/sh"], (0o100_755, b"busybox".to_vec()));
    assert_eq!(files["etc/secret"], (0o100_600, b"s".to_vec()));
    assert_eq!(files["init"].0, 0o100_755);
    assert_eq!(files["dev/console"].0, 0o020_600);
    let call = String::from_utf8(files["image/run"].1.clone()).unwrap();
    assert!(call.ends_with("exec /app/program\n"), "{call}");
}

#[test]
fn downloads_must_match_their_published_digest() {
    let shop = Workshop::open("digest");
    let name = "ubuntu-base-24.04.5-base-amd64.tar.gz";
    let image = || shop.fit(ubuntu(), "ubuntu").with_downloads(shop.0.path());
    let refused = image().try_build().unwrap_err();
    assert!(matches!(refused, Error::NoRoot { .. }), "{refused}");
    assert!(refused.to_string().contains(name));
    let root = shop.root(name);
    let refused = image().try_build().unwrap_err();
    assert!(matches!(refused, Error::Unchecked { .. }), "{refused}");
    let digest = sha256(&root);
    shop.file("SHA256SUMS", format!("{digest} *{name}\r\n").as_bytes());
    built(image().try_build());
    // An explicit digest takes precedence over the `SHA256SUMS` file.
    let wrong = "00".repeat(32);
    let refused = image().with_rootfs_sha256(&wrong).try_build().unwrap_err();
    assert!(matches!(refused, Error::Digest { found, .. } if found == digest));
    fs::remove_file(shop.path("SHA256SUMS")).unwrap();
    built(
        image()
            .with_rootfs_sha256(digest.to_uppercase())
            .try_build(),
    );
}

#[test]
fn a_build_that_was_prepared_for_an_earlier_default_keeps_it() {
    fn check<R: mosaik_image::Root>(builder: fn() -> ImageBuilder<R>, name: &str) {
        let shop = Workshop::open("earlier");
        let image = || shop.fit(builder(), "out").with_downloads(shop.0.path());
        let digest = sha256(&shop.root(name));
        let pinned = files(&built(image().with_rootfs_sha256(&digest).try_build()));
        shop.file("SHA256SUMS", format!("{digest} *{name}\n").as_bytes());
        assert_eq!(files(&built(image().try_build())), pinned);
    }
    check(alpine, "alpine-minirootfs-3.21.0-x86_64.tar.gz");
    check(ubuntu, "ubuntu-base-24.04.4-base-amd64.tar.gz");
}

fn assert_downloads<R: mosaik_image::Root>(builder: fn() -> ImageBuilder<R>) {
    let shop = Workshop::open("download");
    let offline = shop
        .fit(builder(), "out")
        .with_downloads(shop.0.path())
        .try_build()
        .unwrap_err();
    let Error::NoRoot { name, .. } = &offline else {
        panic!("{offline}")
    };
    assert!(offline.to_string().contains("https://"), "{offline}");
    let root = shop.root("served");
    let (digest, archive) = (sha256(&root), root.clone());
    let list = format!("{} *other.tar.gz\n{digest}  {name}\n", "00".repeat(32));
    let server = WebServer::start(move |path| match path.rsplit(['.', '/']).next() {
        _ if !path.starts_with("/mirror/") => response("404 Not Found", b""),
        Some("sha256" | "SHA256SUMS") => response("200 OK", list.as_bytes()),
        _ => response("200 OK", &fs::read(&archive).unwrap()),
    });
    let image = |output| {
        shop.fit(builder(), output)
            .with_mirror(server.url() + "/mirror/")
    };
    let first = files(&built(image("out").try_build()));
    assert_eq!(files(&built(image("out").try_build())), first);
    assert_eq!(
        server.requests().len(),
        2,
        "the second build uses the cache"
    );
    fs::write(shop.path("out/packages").join(name), "damaged").unwrap();
    assert_eq!(files(&built(image("out").try_build())), first);

    let missing = image("new")
        .with_mirror(server.url())
        .try_build()
        .unwrap_err()
        .to_string();
    assert!(
        missing.contains(&server.url()) && missing.contains("404"),
        "{missing}"
    );
    fs::write(root, "changed").unwrap();
    for image in [
        image("new"),
        image("new").with_rootfs_sha256(digest),
        image("out").with_rootfs_sha256("11".repeat(32)),
    ] {
        assert!(matches!(image.try_build(), Err(Error::Digest { .. })));
    }
}

#[test]
fn root_archives_are_downloaded_once_and_checked() {
    if testkit::programs::has("curl") {
        assert_downloads(alpine);
        assert_downloads(ubuntu);
    }
}

fn package(path: &str, content: &[u8]) -> Vec<u8> {
    package_of(&[(path, content)])
}

fn package_of(files: &[(&str, &[u8])]) -> Vec<u8> {
    let mut data = tar::Builder::new(Vec::new());
    for (path, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_mode(0o755);
        header.set_size(content.len() as u64);
        data.append_data(&mut header, path, *content).unwrap();
    }
    let members = [
        ("debian-binary", b"2.0\n".to_vec()),
        ("data.tar", data.into_inner().unwrap()),
    ];
    let mut package = b"!<arch>\n".to_vec();
    for (name, content) in members {
        let length = content.len();
        let header = format!(
            "{name:<16}{:<12}{:<6}{:<6}{:<8}{length:<10}`\n",
            0, 0, 0, "100644"
        );
        package.extend(header.as_bytes());
        package.extend(content);
        package.resize(package.len().next_multiple_of(2), b'\n');
    }
    package
}

fn sha256(path: &Path) -> String {
    let output = Command::new("sha256sum").arg(path).output().unwrap();
    String::from_utf8(output.stdout).unwrap()[..64].to_owned()
}

#[test]
fn packages_are_downloaded_once_and_checked() {
    if !testkit::programs::has("apt-get") {
        return;
    }
    let shop = Workshop::open("packages");
    let busybox = shop.file("busybox.deb", &package("./bin/busybox", b"a busybox"));
    let index = format!(
        "Package: busybox-static\nVersion: 1:2.0\nArchitecture: all\nMaintainer: nobody\n\
         Filename: ./busybox.deb\nSize: {}\nSHA256: {}\nDescription: for a test\n",
        fs::metadata(&busybox).unwrap().len(),
        sha256(&busybox)
    );
    let index = shop.file("Packages", index.as_bytes());
    let release = format!(
        "Date: Thu, 01 Jan 2026 00:00:00 UTC\nSHA256:\n {} {} Packages\n",
        sha256(&index),
        fs::metadata(&index).unwrap().len()
    );
    shop.file("Release", release.as_bytes());
    let list = format!("deb [trusted=yes] file:{} ./\n", shop.0.path().display());
    let from_line = shop.fit(debian(), "line").with_apt_sources(&list);
    let list = shop.file("own.list", list.as_bytes());
    let image = || shop.fit(debian(), "out").with_apt_sources(&list);
    let first = files(&built(image().try_build()));
    assert_eq!(first["bin/busybox"].1, b"a busybox");
    assert_eq!(files(&built(from_line.try_build())), first);
    // The cached package is used when the repository no longer has it.
    fs::rename(&busybox, shop.path("moved.deb")).unwrap();
    assert_eq!(files(&built(image().try_build())), first);
    // A modified package in the cache is rejected.
    let kept = fs::read_dir(shop.path("out/packages")).unwrap();
    let mut kept = kept.map(|entry| entry.unwrap().path());
    let kept = kept.find(|path| path.extension().is_some_and(|kind| kind == "deb"));
    fs::write(kept.unwrap(), package("./bin/busybox", b"another")).unwrap();
    assert!(image().try_build().is_err());
    fs::rename(shop.path("moved.deb"), &busybox).unwrap();
    assert_eq!(files(&built(image().try_build())), first);
}

/// Writes a repository whose index has SHA-512 digests too, as Ubuntu's does. Takes each package's
/// name, dependency and content, and returns the list of sources.
fn repository(shop: &Workshop, packages: &[(&str, &str, Vec<u8>)]) -> PathBuf {
    let digests = |content: &[u8]| {
        [&ring::digest::SHA256, &ring::digest::SHA512]
            .map(|kind| hex::encode(ring::digest::digest(kind, content)))
    };
    let entries = packages.iter().map(|(name, needs, content)| {
        shop.file(&format!("{name}.deb"), content);
        let ([short, long], size) = (digests(content), content.len());
        format!(
            "Package: {name}\nVersion: 2024.02-2\nArchitecture: all\nDepends: {needs}\n\
             Filename: ./{name}.deb\nSize: {size}\nSHA256: {short}\nSHA512: {long}\n"
        )
    });
    let index = entries.collect::<Vec<_>>().join("\n");
    shop.file("Packages", index.as_bytes());
    let ([digest, _], size) = (digests(index.as_bytes()), index.len());
    let release =
        format!("Date: Thu, 01 Jan 2026 00:00:00 UTC\nSHA256:\n {digest} {size} Packages\n");
    shop.file("Release", release.as_bytes());
    let list = format!("deb [trusted=yes] file:{} ./\n", shop.0.path().display());
    shop.file("own.list", list.as_bytes())
}

fn modules(image: &BuilderOutput) -> Vec<String> {
    let names = files(image).into_keys();
    let names = names.filter_map(|name| Some(name.strip_prefix("image/modules/")?[4..].to_owned()));
    names.collect()
}

#[test]
fn packages_laid_out_like_ubuntus_give_a_guest_that_attests_or_an_error() {
    if !testkit::programs::has("apt-get") {
        return;
    }
    let options = b"CONFIG_INTEL_TDX_GUEST=y\nCONFIG_TSM_REPORTS=m\nCONFIG_TDX_GUEST_DRIVER=m\n";
    let base = [
        ("boot/config-6.8-generic", &options[..]),
        ("lib/modules/6.8-generic/tsm.ko", b"\0depends=\0"),
    ];
    let driver = package("lib/modules/6.8-generic/tdx-guest.ko", b"\0depends=tsm\0");
    let kernel = package("boot/vmlinuz-6.8-generic", &guest::kernel());
    let packages = [
        (
            "ovmf",
            "other",
            package("usr/share/ovmf/OVMF.fd", &guest::firmware()),
        ),
        (
            "linux-image-virtual",
            "linux-image-6.8-generic",
            package_of(&[]),
        ),
        (
            "linux-image-6.8-generic",
            "linux-modules-6.8-generic",
            kernel,
        ),
        ("linux-modules-6.8-generic", "other", package_of(&base)),
        ("linux-modules-extra-6.8-generic", "other", driver),
    ];
    let image = |shop: &Workshop, packages| {
        debian()
            .with_apt_sources(repository(shop, packages))
            .with_program("/bin/ls")
            .with_extra_file(shop.path("busybox"), "bin/busybox")
            .with_artifacts_output_path(shop.path("out"))
    };
    let profile = HostProfile::Qemu10Ovmf2025;
    let shop = Workshop::open("ubuntu");
    let whole = image(&shop, &packages[..]);
    let refused = whole.clone().try_build().unwrap_err();
    assert!(matches!(refused, Error::UnknownFirmware(_)), "{refused}");
    assert!(refused.to_string().contains("TDX_IMAGE_APT_SOURCES"));
    let whole = built(whole.with_host_profile(profile).try_build());
    assert_eq!(modules(&whole), ["tsm.ko", "tdx_guest.ko"]);

    let shop = Workshop::open("driverless");
    let refused = image(&shop, &packages[..4])
        .with_host_profile(profile)
        .try_build();
    assert!(
        matches!(refused, Err(Error::CannotAttest { .. })),
        "{refused:?}"
    );
}

#[test]
fn a_kernel_whose_configuration_shows_that_it_cannot_attest_is_refused() {
    let shop = Workshop::open("kernels");
    let module = shop.file("tdx-guest.ko", b"\0depends=\0");
    for (file, [runs, reports, driver], has_module, cause) in [
        ("config", ["y", "y", "y"], false, None),
        ("config", ["y", "m", "m"], true, None),
        ("config", ["y", "m", "m"], false, Some("tdx_guest")),
        ("config", ["y", "y", "n"], false, Some("tdx_guest")),
        ("config", ["y", "n", "y"], false, Some("TSM_REPORTS")),
        ("vmlinuz.config", ["y", "n", "m"], true, Some("TSM_REPORTS")),
        (
            "vmlinuz.config",
            ["n", "y", "y"],
            false,
            Some("INTEL_TDX_GUEST"),
        ),
    ] {
        let options = format!(
            "\u{feff}CONFIG_INTEL_TDX_GUEST={runs}\r\nCONFIG_TSM_REPORTS={reports}\r\nCONFIG_TDX_GUEST_DRIVER={driver}"
        );
        let file = shop.file(file, options.as_bytes());
        let mut image = shop.local("out");
        if has_module {
            image = image.with_kernel_module(module.to_str().unwrap());
        }
        match (image.try_build(), cause) {
            (Ok(_), None) => {}
            (Err(why), Some(cause)) if why.to_string().contains(cause) => {}
            other => panic!("{options}: {other:?}"),
        }
        fs::remove_file(file).unwrap();
    }
}

#[test]
fn a_data_disk_gets_its_drivers_and_hides_no_measured_file() {
    let shop = Workshop::open("disk");
    let options = b"CONFIG_INTEL_TDX_GUEST=y\nCONFIG_TSM_REPORTS=y\nCONFIG_TDX_GUEST_DRIVER=y\nCONFIG_VIRTIO_BLK=y";
    shop.file("config", options);
    let refused = shop.local("out").with_data_disk("/data").try_build();
    assert!(matches!(refused, Err(Error::NoModule(name)) if name == "ext4"));
    fs::create_dir(shop.path("modules")).unwrap();
    for name in ["ext4", "crc32c_generic"] {
        shop.file(&format!("modules/{name}.ko"), b"\0depends=\0");
    }
    let image = |mount_point: &str| {
        shop.local("out")
            .with_kernel_modules_dir(shop.path("modules"))
            .with_extra_file(shop.path("config"), "/opt/own/settings")
            .with_data_disk(mount_point)
            .try_build()
    };
    let good = built(image("/var/my data/"));
    assert_eq!(modules(&good), ["crc32c_generic.ko", "ext4.ko"]);
    assert_eq!(files(&good)["image/disk"].1, b"/var/my data");
    for bad in [
        "",
        "data",
        "/",
        "/etc",
        "/root/.ssh",
        "/data/../lib",
        "/tmp/a",
        "/opt",
        "/opt/own/settings",
        "/a\n",
    ] {
        let refused = image(bad);
        assert!(
            matches!(refused, Err(Error::Setting { .. })),
            "{bad:?}: {refused:?}"
        );
    }
}

/// Runs an image's script with a QEMU that prints its arguments. Returns them, or the script's error.
fn launch(
    shop: &Workshop,
    image: &BuilderOutput,
    variables: &[(&str, &str)],
) -> Result<String, String> {
    let mut command = Command::new("sh");
    command.arg(&image.bundle_path).current_dir(shop.0.path());
    command
        .env("QEMU", shop.path("qemu"))
        .envs(variables.iter().copied());
    let output = command.output().unwrap();
    if output.status.success() {
        Ok(String::from_utf8(output.stdout).unwrap())
    } else {
        Err(String::from_utf8(output.stderr).unwrap())
    }
}

const QEMU: &[u8] = b"#!/bin/sh\necho \"QEMU emulator version ${VERSION:-10.2.0} (Debian 1:11.0)\"\nprintf '%s\\n' \"$@\"\n";

#[test]
fn launch_variables_reach_qemu_or_are_named_in_the_error() {
    let shop = Workshop::open("launch");
    shop.file("qemu", QEMU);
    let image = built(shop.local("out").try_build());
    let _service = UnixListener::bind(shop.path("q\"s,1")).unwrap();
    let accepted: [(&[_], _); 8] = [
        (&[], r#":{"type":"vsock","cid":"2","port":"4050"}}"#),
        (
            &[("QGS", "vsock:3:7")],
            r#":{"type":"vsock","cid":"3","port":"7"}}"#,
        ),
        (
            &[("QGS", "unix:q\"s,1")],
            r#":{"type":"unix","path":"q\"s,1"}}"#,
        ),
        (&[("VERSION", "11.0.1")], "tdx-guest"),
        (&[("VERSION", "8.2.2"), ("ANY_QEMU", "1")], "tdx-guest"),
        (&[("VERSION", "7.2.0"), ("EMULATE", "1")], "tcg"),
        (
            &[("UDP_PORT", "4433")],
            ",hostfwd=udp:127.0.0.1:4433-:4433\n",
        ),
        (
            &[("PEERS", " a1@10.0.2.2:1, b2@[::1]:2\r\n")],
            "/peers,string=a1@10.0.2.2:1,,b2@[::1]:2\n",
        ),
    ];
    for (variables, expected) in accepted {
        let said = launch(&shop, &image, variables).unwrap();
        assert!(said.contains(expected), "{expected}: {said}");
    }
    for (name, value, cause) in [
        ("VERSION", "10.1.3", "QEMU 10.1 is too old"),
        ("VERSION", "9.2.0", "QEMU 9.2 is too old"),
        ("QEMU", "/nowhere", "not installed"),
        ("QGS", "4050", "vsock:CID:PORT"),
        ("QGS", "/nowhere", "not a socket"),
        ("UDP_PORT", "65536", "UDP_PORT"),
        ("UDP_PORT", "1,restrict=off", "UDP_PORT"),
        ("PEERS", "10.0.2.2:1", "ID@HOST:PORT"),
        ("DATA_DISK", "disk", "with_data_disk"),
    ] {
        let said = launch(&shop, &image, &[(name, value)]).unwrap_err();
        assert!(said.contains(cause), "{cause}: {said}");
    }
}

#[test]
fn a_data_disk_is_formatted_once() {
    let formatter =
        ["/sbin", "/usr/sbin", "/usr/bin"].map(|at| fs::metadata(format!("{at}/mkfs.ext4")));
    if or_skip(
        "mkfs.ext4, from the package e2fsprogs",
        formatter.into_iter().reduce(Result::or).unwrap(),
    )
    .is_none()
    {
        return;
    }
    let shop = Workshop::open("format");
    shop.file("qemu", QEMU);
    let image = built(shop.local("out").with_data_disk("/data").try_build());
    let start = |disk, size| {
        launch(
            &shop,
            &image,
            &[("DATA_DISK", disk), ("DATA_DISK_SIZE", size)],
        )
    };
    assert!(start("", "4M").unwrap_err().contains("set DATA_DISK"));
    let count = || fs::read_dir(shop.0.path()).unwrap().count();
    let before = count();
    for size in ["much", "1K"] {
        assert!(start("a:b,c", size).unwrap_err().contains("DATA_DISK_SIZE"));
        assert_eq!(count(), before);
    }
    assert!(start("a:b,c", "4M").unwrap().contains("/a:b,,c,format=raw"));
    let disk = fs::read(shop.path("a:b,c")).unwrap();
    assert_eq!(disk[0x438..0x43a], [0x53, 0xef], "the magic number of ext4");
    start("a:b,c", "8M").unwrap();
    assert!(fs::read(shop.path("a:b,c")).unwrap() == disk);
    shop.file("empty", b"");
    assert!(
        start("empty", "4M")
            .unwrap_err()
            .contains("empty or not a file")
    );
}

#[test]
fn launch_scripts_pass_qemu_the_measured_files_and_command_line() {
    let shop = Workshop::open("scripts");
    let image = shop
        .fit(debian(), "it's an image")
        .with_extra_file(shop.path("busybox"), "bin/busybox")
        .with_ssh_forward(2222)
        .with_default_memory_size("512M");
    let image = built(image.try_build());
    // A fake QEMU that prints its arguments and the hash of each file among them.
    let qemu = shop.file(
        "qemu",
        b"#!/bin/sh\nfor one; do echo \"[$one]\"; [ ! -f \"$one\" ] || sha256sum <\"$one\"; done\n",
    );
    let said = |script: &Path, emulated: &str| {
        let mut command = Command::new(script);
        command
            .env("QEMU", &qemu)
            .env("EMULATE", emulated)
            .arg("-S");
        let output = command.env("RESTRICT", "1").output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let beside = said(&shop.path("it's an image/ls-launch-tdx.sh"), "");
    for expected in [
        "[console=ttyS0 ip=dhcp]",
        "[user,id=network,hostfwd=tcp:127.0.0.1:2222-:22,restrict=on]",
        "[512M]",
        "tdx-guest",
        "[-S]",
    ] {
        assert!(beside.contains(expected), "{expected}: {beside}");
    }
    let bundled = said(&image.bundle_path, "1");
    assert!(bundled.contains("[tcg]") && !bundled.contains("tdx-guest"));
    // Both launchers pass identical files to QEMU, although the paths differ.
    let digests = |text: &str| -> Vec<String> {
        let lines = text.lines().filter(|line| line.ends_with("  -"));
        lines.map(str::to_owned).collect()
    };
    assert_eq!(digests(&beside).len(), 3, "{beside}");
    assert_eq!(digests(&beside), digests(&bundled));
}

#[test]
fn invalid_settings_are_named_in_the_error() {
    let shop = Workshop::open("settings");
    let image = || {
        shop.fit(debian(), "out")
            .with_extra_file(shop.path("busybox"), "bin/busybox")
    };
    let said = |image: ImageBuilder<Debian>| image.try_build().unwrap_err().to_string();
    assert!(said(image().with_default_memory_size("much")).contains("512M"));
    assert!(said(image().with_program("/nowhere/it")).contains("/nowhere/it"));
    assert!(said(image().with_kernel_module("nbd")).contains("no module nbd"));
    assert!(
        said(image().with_custom_vmlinuz(shop.path("busybox"))).contains("not an EFI executable")
    );
    let unknown = debian()
        .with_custom_vmlinuz(shop.path("vmlinuz"))
        .with_custom_ovmf(shop.path("OVMF.fd"))
        .with_program("/bin/ls")
        .with_artifacts_output_path(shop.path("out"));
    assert!(said(unknown).contains("with_host_profile"));
    assert!(said(debian()).contains("with_program"));
}

/// Acts as the build script for `a_build_script_builds_its_own_package`. Run on its own, it checks
/// that building outside a build script requires an output directory.
#[test]
fn the_build_script() {
    let Some(shop) = env::var_os("TEST_WORKSHOP").map(PathBuf::from) else {
        let refused = debian().with_program("/bin/ls").try_build();
        assert!(matches!(refused, Err(Error::NoDirectory)));
        return;
    };
    // The test harness has printed the test's name without a newline. End that line, because
    // cargo recognizes a directive only at the start of a line.
    println!();
    let image = debian()
        .with_custom_vmlinuz(shop.join("vmlinuz"))
        .with_custom_ovmf(shop.join("OVMF.fd"))
        .with_host_profile(HostProfile::Qemu10Ovmf2025)
        .with_extra_file(shop.join("busybox"), "bin/busybox");
    let is_there = image.build().is_some();
    println!("built: {is_there}");
}

#[test]
fn a_build_script_builds_its_own_package() {
    let shop = Workshop::open("script");
    let package = shop.path("my package");
    fs::create_dir_all(package.join("src")).unwrap();
    let manifest = "[package]\nname = \"guest\"\nversion = \"0.1.0\"\nedition = \"2024\"\n\
                    [features]\nloud = []\n[workspace]\n";
    fs::write(package.join("Cargo.toml"), manifest).unwrap();
    let program = "#[cfg(not(feature = \"loud\"))]\ncompile_error!();\nfn main() {}\n";
    fs::write(package.join("src/main.rs"), program).unwrap();
    let run = |more: &[(&str, &str)]| {
        let mut command = test_command(None, "the_build_script");
        command
            .env("TEST_WORKSHOP", shop.0.path())
            .env("HOST", "here")
            .env("TARGET", "here")
            .env("PROFILE", "debug")
            .env("OUT_DIR", shop.path("target/debug/build/guest/0123/out"))
            .env("CARGO_PKG_NAME", "guest")
            .env("CARGO_MANIFEST_PATH", package.join("Cargo.toml"))
            .env("CARGO_CFG_FEATURE", "loud")
            .envs(more.iter().copied());
        let output = command.output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let said = run(&[]);
    assert!(said.contains("built: true"), "{said}");
    let directory = shop.path("target/debug/tdx-artifacts/guest/debian");
    let register = fs::read_to_string(directory.join("guest-rtmr2.hex")).unwrap();
    let files = directory.join("guest-initramfs.cpio.gz");
    let sources = package.join("src/main.rs");
    for expected in [
        format!("cargo:rustc-env=TDX_EXPECTED_RTMR2={}", register.trim_end()),
        format!("cargo:rustc-env=TDX_INITRAMFS_PATH={}", files.display()),
        format!("cargo:rerun-if-changed={}", sources.display()),
        "cargo:rerun-if-env-changed=TDX_IMAGE_SKIP".to_owned(),
    ] {
        assert!(
            said.lines().any(|line| line == expected),
            "{expected}: {said}"
        );
    }
    for skipped in [("TDX_IMAGE_SKIP", "1"), ("__TDX_IMAGE_INNER_BUILD", "1")] {
        assert!(run(&[skipped]).contains("built: false"));
    }
}

/// Writes a package that prints the documented variables, with a dependency under cargo's home
/// directory, which is a symlink. Returns a command that builds and runs it.
fn documented_package(shop: &Workshop, place: &str) -> Command {
    let manifest =
        |name| format!("[package]\nname = '{name}'\nversion = '1.0.0'\nedition = '2024'\n");
    let script = format!(
        "fn main() {{ assert!(std::process::Command::new({:?})
            .args([\"--exact\", \"the_build_script\", \"--nocapture\"]).status().unwrap().success()) }}",
        env::current_exe().unwrap().to_str().unwrap()
    );
    let program = r#"fn main() {
        let all = [option_env!("TDX_EXPECTED_MRTD"), option_env!("TDX_EXPECTED_RTMR1"),
            option_env!("TDX_EXPECTED_RTMR2")];
        println!("{}", all.map(|one| one.unwrap_or("none")).join(" "));
        std::hint::black_box(other::file());
    }"#;
    let sources =
        "[source.crates-io]\nreplace-with = 'own'\n[source.own]\ndirectory = 'link/crates'";
    for (path, content) in [
        (
            "guest/Cargo.toml",
            manifest("guest") + "[dependencies]\nother = '1'\n[workspace]",
        ),
        ("guest/build.rs", script),
        ("guest/src/main.rs", program.to_owned()),
        ("home/config.toml", sources.to_owned()),
        ("home/crates/other/Cargo.toml", manifest("other")),
        (
            "home/crates/other/.cargo-checksum.json",
            r#"{"files":{}}"#.to_owned(),
        ),
        (
            "home/crates/other/src/lib.rs",
            "#[inline(never)] pub fn file() -> &'static str { file!() }".to_owned(),
        ),
    ] {
        let path = shop.path(place).join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
    symlink("home", shop.path(place).join("link")).unwrap();
    let mut cargo = Command::new(env!("CARGO"));
    cargo
        .args(["run", "--offline", "--quiet"])
        .current_dir(shop.path(place).join("guest"))
        .env("CARGO_HOME", shop.path(place).join("link"))
        .env("CARGO_TARGET_DIR", shop.path(place).join("target"))
        .env("CARGO_PROFILE_DEV_DEBUG", "true")
        .env_remove("CARGO_INCREMENTAL")
        .env("TEST_WORKSHOP", shop.0.path());
    cargo
}

#[test]
fn the_documented_variables_compile_and_do_not_depend_on_the_builders_directories() {
    let shop = Workshop::open("variables");
    let run = |command: &mut Command| {
        let output = command.output().unwrap();
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        String::from_utf8(output.stdout).unwrap()
    };
    let mut cargo = documented_package(&shop, "one");
    let outer = run(&mut cargo);
    let artifacts = shop.path("one/target/debug/tdx-artifacts");
    let [mrtd, rtmr1, rtmr2] = ["mrtd", "rtmr1", "rtmr2"].map(|name| {
        let file = artifacts.join(format!("guest/debian/guest-{name}.hex"));
        fs::read_to_string(file).unwrap().trim_end().to_owned()
    });
    assert_eq!(outer, format!("{mrtd} {rtmr1} {rtmr2}\n"));
    let inner = run(&mut Command::new(artifacts.join("target/debug/guest")));
    assert_eq!(inner, "none none none\n");
    let skipped = run(cargo.env("TDX_IMAGE_SKIP", "1"));
    assert_eq!(skipped, "none none none\n");
    assert_eq!(run(&mut documented_package(&shop, "another place")), outer);
}
