//! Keeps the build machine's directories out of the program, and so out of its measurement.

use {
    super::{Error, command},
    std::{
        env,
        path::{Path, PathBuf},
        process::Command,
    },
};

/// Makes the cargo command `build` write fixed names for the directories of the workspace, the
/// output, downloaded crates and the standard library.
pub(crate) fn apply(build: &mut Command, manifest: &Path, target: &Path) -> Result<(), Error> {
    let mut locate = Command::new(build.get_program());
    locate.args(["locate-project", "--workspace", "--message-format=plain"]);
    let workspace = command::output(locate.arg("--manifest-path").arg(manifest))?;
    let workspace = Path::new(workspace.trim_end()).parent().map(Path::to_owned);
    let home = env::var_os("CARGO_HOME").map(PathBuf::from);
    let home = home.or_else(|| Some(env::home_dir()?.join(".cargo")));

    // If the sources of the standard library are installed, rustc names them by their local path.
    // Otherwise it names them by its commit.
    let rustc = || Command::new(env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
    let sysroot = command::output(rustc().arg("--print=sysroot"))?;
    let library = Path::new(sysroot.trim_end()).join("lib/rustlib/src/rust");
    let version = command::output(rustc().arg("-vV"))?;
    let commit = version
        .lines()
        .find_map(|line| line.strip_prefix("commit-hash: "));
    let commit = format!("/rustc/{}", commit.unwrap_or("unknown"));

    let mut names: Vec<_> = [
        (workspace, "/source"),
        (home, "/cargo"),
        (Some(library), commit.as_str()),
        (Some(target.to_owned()), "/target"),
    ]
    .into_iter()
    // Compilers also record their working directory, in which symlinks are resolved.
    .flat_map(|(from, to)| {
        let real = from.as_ref().and_then(|from| from.canonicalize().ok());
        from.into_iter()
            .chain(real)
            .map(move |from| (from.display().to_string(), to))
    })
    .collect();
    // The directories can contain each other, and the last match wins.
    names.sort_by_key(|(from, _)| from.len());
    names.dedup();

    let inherited = |name| Vec::from_iter(env::var(name).ok().filter(|flags| !flags.is_empty()));
    let (mut rust, mut c) = (inherited("CARGO_ENCODED_RUSTFLAGS"), inherited("CFLAGS"));
    for (from, to) in names {
        rust.push(format!("--remap-path-prefix={from}={to}"));
        // `CFLAGS` is split at spaces, without quoting.
        if !from.contains(char::is_whitespace) {
            c.push(format!("-ffile-prefix-map={from}={to}"));
        }
    }
    build.env("CARGO_ENCODED_RUSTFLAGS", rust.join("\x1f"));
    build.env("CFLAGS", c.join(" "));
    Ok(())
}
