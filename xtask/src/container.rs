//! `cargo xtask container`: packs the tool into an OCI image, without a base image or a registry.

use {
    crate::{cargo::call, compare::build, notices},
    serde_json::{Value, json},
    std::{
        env, fs,
        io::{Error, Result},
        path::{Path, PathBuf},
        process::{Command, Stdio},
    },
};

const NAME: &str = "localhost/mosaik";
const VERSION: &str = env!("CARGO_PKG_VERSION");
const TAGS: [&str; 2] = [VERSION, "latest"];
const USER: u32 = 65_532;
/// Where Debian and Alpine, Fedora, and openSUSE keep their CA certificates. The image uses the first.
const CERTIFICATE_BUNDLES: [&str; 3] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/ca-bundle.pem",
];
/// Makes an archive depend only on its files' names and contents.
const TAR_OPTIONS: [&str; 4] = [
    "--sort=name",
    "--mtime=@0",
    "--numeric-owner",
    "--format=gnu",
];

/// Packs `tool`, or else a new release build, with this machine's libraries.
pub(crate) fn run(root: &Path, tool: Option<&str>) -> Result<()> {
    let architecture = match (env::consts::OS, env::consts::ARCH) {
        ("linux", "x86_64") => "amd64",
        ("linux", "aarch64") => "arm64",
        _ => {
            return Err(Error::other(
                "the image must be built on Linux, on x86-64 or AArch64",
            ));
        }
    };
    if cfg!(target_env = "gnu") {
        let glibc = output(Command::new("getconf").arg("GNU_LIBC_VERSION"))?;
        // Older ones load their resolver at run time, so `ldd` does not list it.
        if glibc
            .trim()
            .split([' ', '.'])
            .flat_map(str::parse::<u32>)
            .lt([2, 34])
        {
            return Err(Error::other(format!(
                "an image with {} cannot resolve names; build it on a system with glibc 2.34 or later",
                glibc.trim()
            )));
        }
    }
    // The commands that run jobs need a shell.
    let busybox = testkit::programs::on_path("busybox").ok_or_else(|| {
        Error::other("the image needs `busybox`. On Debian: apt-get install busybox")
    })?;
    let tool = tool.map_or_else(
        || build(root, "release", "mosaik-cli"),
        |tool| Ok(PathBuf::from(tool)),
    )?;
    let target = root.canonicalize()?.join("target");
    let work = target.join("container");
    if work.exists() {
        fs::remove_dir_all(&work)?;
    }
    let (files, image, layer) = (
        work.join("files"),
        work.join("image"),
        work.join("layer.tar"),
    );
    fs::create_dir_all(image.join("blobs/sha256"))?;
    collect(&files, root, &tool, &busybox)?;
    append(&layer, &files, ".", 0, "u=rwX,go=rX")?;
    // A new volume takes the owner of the directory that it covers.
    for (directory, owner, mode) in [("./data", USER, "755"), ("./tmp", 0, "1777")] {
        fs::create_dir(files.join(directory))?;
        append(&layer, &files, directory, owner, mode)?;
    }

    let config = json!({
        "architecture": architecture,
        "os": "linux",
        "config": {
            "User": format!("{USER}:{USER}"),
            "Entrypoint": ["/usr/local/bin/mosaik"],
            "Env": ["PATH=/usr/local/bin:/bin", "MOSAIK_PRESET=lan"],
            "WorkingDir": "/data",
            "Labels": {"org.opencontainers.image.version": VERSION},
        },
        "rootfs": {"type": "layers", "diff_ids": [digest(&layer)?]},
    });
    call(Command::new("gzip").arg("--no-name").arg(&layer))?;
    let (layer, layer_path) = blob(
        &image,
        "layer.v1.tar+gzip",
        &fs::read(work.join("layer.tar.gz"))?,
    )?;
    let (config, config_path) = blob(&image, "config.v1+json", config.to_string().as_bytes())?;
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": config,
        "layers": [layer],
    });
    let (manifest, _) = blob(&image, "manifest.v1+json", manifest.to_string().as_bytes())?;
    let named = |tag| format!("{NAME}:{tag}");
    let manifests = TAGS.map(|tag| {
        let mut manifest = manifest.clone();
        manifest["annotations"] = json!({"io.containerd.image.name": named(tag), "org.opencontainers.image.ref.name": tag});
        manifest
    });
    for (name, content) in [
        ("oci-layout", json!({"imageLayoutVersion": "1.0.0"})),
        (
            "index.json",
            json!({"schemaVersion": 2, "manifests": manifests}),
        ),
        // Docker's classic image store reads only this file.
        (
            "manifest.json",
            json!([{"Config": config_path, "RepoTags": TAGS.map(named), "Layers": [layer_path]}]),
        ),
    ] {
        fs::write(image.join(name), content.to_string())?;
    }
    let archive = work.join("mosaik.tar");
    for name in ["blobs", "index.json", "manifest.json", "oci-layout"] {
        append(&archive, &image, name, 0, "u=rwX,go=rX")?;
    }
    println!(
        "wrote {NAME}:{VERSION} to {} ({:.1} MB)",
        archive.display(),
        archive.metadata()?.len() as f64 / 1e6
    );
    Ok(())
}

fn collect(files: &Path, root: &Path, tool: &Path, busybox: &Path) -> Result<()> {
    let copy = |from: &Path, to: &str| -> Result<PathBuf> {
        let to = files.join(to.trim_start_matches('/'));
        fs::create_dir_all(to.parent().unwrap_or(files))?;
        fs::copy(from, &to)
            .map_err(|error| Error::other(format!("{}: {error}", from.display())))?;
        Ok(to)
    };
    call(Command::new("strip").arg(copy(tool, "usr/local/bin/mosaik")?))?;
    for name in ["LICENSE", notices::FILE] {
        copy(&root.join(name), &format!("usr/share/doc/mosaik/{name}"))?;
    }
    // Without these, a server cannot reach S3 over HTTPS.
    let mut bundles = CERTIFICATE_BUNDLES.map(Path::new).into_iter();
    let bundle = bundles.find(|bundle| bundle.is_file()).ok_or_else(|| {
        Error::other("the image needs CA certificates. On Debian: apt-get install ca-certificates")
    })?;
    copy(bundle, CERTIFICATE_BUNDLES[0])?;
    let shell = copy(busybox, "bin/busybox")?;
    for applet in output(Command::new(busybox).arg("--list"))?
        .lines()
        .filter(|it| *it != "busybox")
    {
        fs::hard_link(&shell, files.join("bin").join(applet))?;
    }
    for program in [tool, busybox] {
        // `ldd` fails for a static program, which needs nothing.
        let listed = Command::new("ldd").arg(program).output()?.stdout;
        for library in String::from_utf8_lossy(&listed)
            .split_whitespace()
            .filter(|it| it.starts_with('/'))
        {
            copy(Path::new(library), library)?;
        }
    }
    fs::create_dir_all(files.join("etc"))?;
    fs::write(files.join("etc/nsswitch.conf"), "hosts: files dns\n")?;
    fs::write(
        files.join("etc/group"),
        format!("root:x:0:\nmosaik:x:{USER}:\n"),
    )?;
    fs::write(
        files.join("etc/passwd"),
        format!("root:x:0:0::/:/bin/sh\nmosaik:x:{USER}:{USER}::/data:/bin/sh\n"),
    )
}

fn append(archive: &Path, directory: &Path, name: &str, owner: u32, mode: &str) -> Result<()> {
    let attributes = [
        format!("--owner={owner}"),
        format!("--group={owner}"),
        format!("--mode={mode}"),
    ];
    call(
        Command::new("tar")
            .current_dir(directory)
            .args(TAR_OPTIONS)
            .args(attributes)
            .arg("-rf")
            .arg(archive)
            .arg(name),
    )
}

/// Stores `content` under its digest. Returns its descriptor and its path in the image.
fn blob(image: &Path, kind: &str, content: &[u8]) -> Result<(Value, String)> {
    let staged = image.join("staged");
    fs::write(&staged, content)?;
    let digest = digest(&staged)?;
    let path = format!("blobs/{}", digest.replace(':', "/"));
    fs::rename(staged, image.join(&path))?;
    let kind = format!("application/vnd.oci.image.{kind}");
    Ok((
        json!({"mediaType": kind, "digest": digest, "size": content.len()}),
        path,
    ))
}

fn digest(file: &Path) -> Result<String> {
    let line = output(Command::new("sha256sum").stdin(fs::File::open(file)?))?;
    Ok(format!(
        "sha256:{}",
        line.split(' ').next().unwrap_or_default()
    ))
}

fn output(command: &mut Command) -> Result<String> {
    let output = command.stderr(Stdio::inherit()).output()?;
    if !output.status.success() {
        return Err(Error::other(format!(
            "{command:?} has failed ({})",
            output.status
        )));
    }
    String::from_utf8(output.stdout).map_err(Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEPLOY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy");

    #[test]
    fn the_deployments_name_this_version() {
        for file in ["compose.yaml", "kubernetes.yaml"] {
            let text = fs::read_to_string(Path::new(DEPLOY).join(file)).unwrap();
            let current = format!("image: {NAME}:{VERSION}");
            assert_eq!(
                text.matches("image: ").count(),
                text.matches(&current).count(),
                "{file}"
            );
        }
    }
}
