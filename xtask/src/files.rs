//! Reads the repository's files.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

pub(crate) fn read(path: &Path) -> Result<String, String> {
    fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))
}

/// Returns the relative name and the text of every file under `root` that has this extension.
pub(crate) fn read_all(root: &Path, extension: &str) -> Result<Vec<(String, String)>, String> {
    let mut files = Vec::new();
    collect(root, extension, &mut files).map_err(|error| format!("{}: {error}", root.display()))?;
    let named = files
        .iter()
        .map(|file| Ok((relative(root, file), read(file)?)));
    named.collect()
}

fn relative(root: &Path, file: &Path) -> String {
    let relative = file.strip_prefix(root).unwrap_or(file);
    relative.to_string_lossy().replace('\\', "/")
}

/// Collects files in a stable order, skipping hidden directories, build output and npm packages.
fn collect(dir: &Path, extension: &str, files: &mut Vec<PathBuf>) -> io::Result<()> {
    let mut entries = fs::read_dir(dir)?.collect::<io::Result<Vec<_>>>()?;
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        let (path, name) = (entry.path(), entry.file_name());
        let name = name.to_string_lossy();
        let kind = entry.file_type()?;
        if kind.is_dir() && !matches!(&*name, "target" | "node_modules") && !name.starts_with('.') {
            collect(&path, extension, files)?;
        } else if kind.is_file() && path.extension().is_some_and(|it| it == extension) {
            files.push(path);
        }
    }
    Ok(())
}
