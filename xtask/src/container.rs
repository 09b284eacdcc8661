//! `cargo xtask container`: packs the tool into an OCI image, without a base image or a registry.

use {
    crate::{cargo::call, compare::build},
    serde_json::{Value, json},
    std::{
        env, fs,
        io::{Error, Result},
        path::{Path, PathBuf},
        process::{Command, Stdio},
    },
};

const NAME: &str = "localhost/mosaik:latest";
const USER: u32 = 65_532;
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
    // The commands that run jobs need a shell.
    let busybox = env::split_paths(&env::var_os("PATH").unwrap_or_default())
        .map(|it| it.join("busybox"))
        .find(|it| it.is_file());
    let busybox = busybox.ok_or_else(|| {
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
            "Labels": {"org.opencontainers.image.version": env!("CARGO_PKG_VERSION")},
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
    let (mut manifest, _) = blob(&image, "manifest.v1+json", manifest.to_string().as_bytes())?;
    manifest["annotations"] =
        json!({"io.containerd.image.name": NAME, "org.opencontainers.image.ref.name": "latest"});
    for (name, content) in [
        ("oci-layout", json!({"imageLayoutVersion": "1.0.0"})),
        (
            "index.json",
            json!({"schemaVersion": 2, "manifests": [manifest]}),
        ),
        // Docker's classic image store reads only this file.
        (
            "manifest.json",
            json!([{"Config": config_path, "RepoTags": [NAME], "Layers": [layer_path]}]),
        ),
    ] {
        fs::write(image.join(name), content.to_string())?;
    }
    let archive = work.join("mosaik.tar");
    for name in ["blobs", "index.json", "manifest.json", "oci-layout"] {
        append(&archive, &image, name, 0, "u=rwX,go=rX")?;
    }
    println!(
        "wrote {NAME} to {} ({:.1} MB)",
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
    copy(&root.join("LICENSE"), "usr/share/doc/mosaik/LICENSE")?;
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
