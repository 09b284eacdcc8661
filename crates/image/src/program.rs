//! Adds the program and its shared libraries to the image.

use {
    super::{Error, command, files::Files},
    std::{collections::BTreeSet, path::Path, process::Command},
};

pub(crate) const PATH: &str = "app/program";

/// Adds the program to the image, and its shared libraries at the same paths as on the host.
/// Libraries that the image already has are not replaced, to avoid mixing distribution releases.
pub(crate) fn add(program: &Path, files: &mut Files) -> Result<(), Error> {
    files.add_file(program, PATH)?;
    for library in libraries(program)? {
        if files.get(&library).is_none() {
            files.add_file(Path::new(&library), &library)?;
        } else if library.ends_with("/libc.so.6") {
            let needed = versions(files.content(PATH).unwrap_or_default());
            let offered = versions(files.content(&library).unwrap_or_default());
            if let Some(missing) = needed.difference(&offered).next() {
                let missing = String::from_utf8_lossy(missing);
                return Err(Error::OldLibraries(missing.into_owned()));
            }
        }
    }
    Ok(())
}

/// Returns the glibc symbol versions that a program requires or a library provides.
fn versions(binary: &[u8]) -> BTreeSet<&[u8]> {
    let names = binary.split(|byte| *byte == 0);
    names.filter(|name| name.starts_with(b"GLIBC_2.")).collect()
}

/// Returns the library and loader paths that `ldd` reports. A static program has none.
fn libraries(program: &Path) -> Result<Vec<String>, Error> {
    let mut command = Command::new("ldd");
    command.arg(program).env("LC_ALL", "C");
    let found = match command::output(&mut command) {
        Err(Error::Command { why, .. }) if why.contains("not a dynamic executable") => {
            return Ok(Vec::new());
        }
        found => found?,
    };
    let mut libraries = Vec::new();
    for line in found.lines().map(str::trim) {
        // A line is `name => path (address)`, `path (address)`, or the vDSO, which has no path.
        let (name, path) = line.split_once(" => ").unwrap_or((line, line));
        if path.starts_with("not found") {
            let library = format!("{name}, which {} needs", program.display());
            return Err(Error::missing("this machine", &library));
        }
        if let Some((path, _)) = path.split_once(" (").filter(|_| path.starts_with('/')) {
            libraries.push(path.to_owned());
        }
    }
    Ok(libraries)
}
