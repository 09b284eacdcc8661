//! [`Files`]: a file system in memory.

use {
    super::Error,
    std::{
        collections::BTreeMap,
        fs,
        io::Read,
        path::{Component, Path},
    },
};

/// Maximum number of symlinks followed before a path is treated as a loop.
const MAX_LINKS: usize = 40;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Node {
    Directory,
    File(Vec<u8>),
    Link(String),
    /// A character device, with its major and minor numbers.
    Device(u32, u32),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) mode: u32,
    pub(crate) node: Node,
}

/// An in-memory file system. All entries belong to root and have no timestamps.
///
/// Paths have no leading slash. Every directory has an entry, which sorts before its contents.
#[derive(Clone, Debug, Default)]
pub(crate) struct Files(BTreeMap<String, Entry>);

impl Files {
    /// Extracts a tar archive, overwriting existing entries.
    pub(crate) fn add_tar(&mut self, name: &str, archive: &[u8]) -> Result<(), Error> {
        let mut archive = tar::Archive::new(archive);
        for entry in archive.entries().map_err(Error::archive(name))? {
            let mut entry = entry.map_err(Error::archive(name))?;
            let path = entry.path_bytes().into_owned();
            let path = String::from_utf8(path).map_err(Error::archive(name))?;
            let mode = entry.header().mode().map_err(Error::archive(name))? & 0o7777;
            let target = match entry.link_name_bytes() {
                Some(target) => {
                    String::from_utf8(target.into_owned()).map_err(Error::archive(name))?
                }
                None => String::new(),
            };
            let kind = entry.header().entry_type();
            if kind.is_dir() {
                self.add_directory(&path, mode)?;
            } else if kind.is_symlink() {
                self.add(&path, 0o777, Node::Link(target))?;
            } else if kind.is_hard_link() {
                // Store hard links as copies, since the files are small.
                let same = self.get(&target).cloned();
                let same = same.ok_or_else(|| Error::missing(name, &target))?;
                self.add(&path, same.mode, same.node)?;
            } else if kind.is_file() {
                let mut content = Vec::new();
                entry
                    .read_to_end(&mut content)
                    .map_err(Error::archive(name))?;
                self.add(&path, mode, Node::File(content))?;
            }
            // Other entry types are ignored. The guest's kernel creates device nodes itself.
        }
        Ok(())
    }

    /// Copies a host file, preserving whether it is executable.
    pub(crate) fn add_file(&mut self, from: &Path, to: &str) -> Result<(), Error> {
        let content = fs::read(from).map_err(Error::file(from))?;
        let mode = if is_executable(from)? { 0o755 } else { 0o644 };
        self.add(to, mode, Node::File(content))
    }

    /// Copies a host file or directory recursively, following symlinks.
    pub(crate) fn add_tree(&mut self, from: &Path, to: &str) -> Result<(), Error> {
        if !from.is_dir() {
            return self.add_file(from, to);
        }
        self.add_directory(to, 0o755)?;
        for entry in fs::read_dir(from).map_err(Error::file(from))? {
            let entry = entry.map_err(Error::file(from))?;
            let name = entry.file_name();
            let name = name.to_str();
            let name = name.ok_or_else(|| Error::Path(entry.path().display().to_string()))?;
            self.add_tree(&entry.path(), &format!("{to}/{name}"))?;
        }
        Ok(())
    }

    pub(crate) fn add_directory(&mut self, path: &str, mode: u32) -> Result<(), Error> {
        let path = self.real(path)?;
        // The root directory has no entry.
        if path.is_empty() {
            return Ok(());
        }
        let node = Node::Directory;
        match self.0.get_mut(&path) {
            Some(there) if there.node == node => there.mode = mode,
            _ => return self.put(path, Entry { mode, node }),
        }
        Ok(())
    }

    /// Adds or replaces an entry, creating missing parent directories.
    pub(crate) fn add(&mut self, path: &str, mode: u32, node: Node) -> Result<(), Error> {
        let trimmed = path.trim_end_matches('/');
        let (parent, name) = match trimmed.rsplit_once('/') {
            Some((parent, name)) => (self.real(parent)?, name),
            None => (String::new(), trimmed),
        };
        if name.is_empty() || name == "." || name == ".." {
            return Err(Error::Path(path.to_owned()));
        }
        self.put(join(&parent, name), Entry { mode, node })
    }

    fn put(&mut self, path: String, entry: Entry) -> Result<(), Error> {
        let mut parent = path.as_str();
        while let Some((above, _)) = parent.rsplit_once('/') {
            let directory = Entry {
                mode: 0o755,
                node: Node::Directory,
            };
            let there = self.0.entry(above.to_owned()).or_insert(directory);
            if there.node != Node::Directory {
                return Err(Error::Path(path));
            }
            parent = above;
        }
        let has_content = || {
            let inside = format!("{path}/");
            let mut after = self.0.range(inside.clone()..);
            after
                .next()
                .is_some_and(|(one, _)| one.starts_with(&inside))
        };
        if entry.node != Node::Directory && has_content() {
            return Err(Error::Path(path));
        }
        self.0.insert(path, entry);
        Ok(())
    }

    /// Returns the entry at `path`, following symlinks.
    pub(crate) fn get(&self, path: &str) -> Option<&Entry> {
        self.0.get(&self.real(path).ok()?)
    }

    pub(crate) fn content(&self, path: &str) -> Option<&[u8]> {
        match &self.get(path)?.node {
            Node::File(content) => Some(content),
            _ => None,
        }
    }

    /// Returns the relative paths and contents of the files under `below` that match `wanted`.
    pub(crate) fn find<'f>(
        &'f self,
        below: &str,
        wanted: impl Fn(&str) -> bool,
    ) -> impl Iterator<Item = (&'f str, &'f [u8])> {
        let below = self.real(below).unwrap_or_default() + "/";
        self.0.iter().filter_map(move |(path, entry)| {
            let name = path.strip_prefix(&below)?;
            match &entry.node {
                Node::File(content) if wanted(name) => Some((name, content.as_slice())),
                _ => None,
            }
        })
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &Entry)> {
        self.0.iter().map(|(path, entry)| (path.as_str(), entry))
    }

    /// Resolves symlinks and `..` in a path, which need not exist.
    pub(crate) fn real(&self, path: &str) -> Result<String, Error> {
        let invalid = || Error::Path(path.to_owned());
        let mut left = parts(path).ok_or_else(invalid)?;
        let (mut real, mut links) = (String::new(), 0);
        while let Some(part) = left.pop() {
            if part == ".." {
                real.truncate(real.rfind('/').unwrap_or(0));
                continue;
            }
            let next = join(&real, &part);
            match self.0.get(&next) {
                Some(Entry {
                    node: Node::Link(target),
                    ..
                }) => {
                    links += 1;
                    if links > MAX_LINKS {
                        return Err(invalid());
                    }
                    if target.starts_with('/') {
                        real.clear();
                    }
                    left.append(&mut parts(target).ok_or_else(invalid)?);
                }
                _ => real = next,
            }
        }
        Ok(real)
    }
}

fn join(directory: &str, name: &str) -> String {
    if directory.is_empty() {
        name.to_owned()
    } else {
        format!("{directory}/{name}")
    }
}

/// Returns the components of a path in reverse order.
fn parts(path: &str) -> Option<Vec<String>> {
    let mut parts = Vec::new();
    for part in Path::new(path).components() {
        match part {
            Component::Normal(name) => parts.push(name.to_str()?.to_owned()),
            Component::ParentDir => parts.push("..".to_owned()),
            Component::RootDir | Component::CurDir | Component::Prefix(_) => {}
        }
    }
    parts.reverse();
    Some(parts)
}

/// Always fails on systems other than Unix, which have no executable bit. Guessing the mode
/// could give the image different measurements than the same build on Unix.
#[cfg(not(unix))]
fn is_executable(path: &Path) -> Result<bool, Error> {
    let error = std::io::Error::other("adding a file to an image needs Unix file permissions");
    Err(Error::file(path)(error))
}

#[cfg(unix)]
fn is_executable(path: &Path) -> Result<bool, Error> {
    use std::os::unix::fs::PermissionsExt;
    let found = fs::metadata(path).map_err(Error::file(path))?;
    Ok(found.permissions().mode() & 0o111 != 0)
}

/// Reads a text file of the host.
pub(crate) fn read_text(path: &Path) -> Result<String, Error> {
    let text = fs::read(path).and_then(|bytes| Ok(mosaik_primitives::text::decode(&bytes)?));
    text.map_err(Error::file(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(text: &str) -> Node {
        Node::File(text.into())
    }

    #[test]
    fn paths_are_resolved_through_symlinks() {
        let mut files = Files::default();
        files
            .add("lib", 0o777, Node::Link("usr/lib".into()))
            .unwrap();
        files.add("/lib/modules/one.ko", 0o644, file("1")).unwrap();
        let paths: Vec<_> = files.iter().map(|(path, _)| path).collect();
        assert_eq!(
            paths,
            [
                "lib",
                "usr",
                "usr/lib",
                "usr/lib/modules",
                "usr/lib/modules/one.ko"
            ]
        );
        assert_eq!(files.content("lib/modules/one.ko"), Some(&b"1"[..]));
        let found: Vec<_> = files.find("lib", |name| name.contains("one")).collect();
        assert_eq!(found, [("modules/one.ko", &b"1"[..])]);
    }

    #[test]
    fn invalid_paths_are_refused() {
        let mut files = Files::default();
        files.add("a", 0o777, Node::Link("b".into())).unwrap();
        files.add("b", 0o777, Node::Link("a".into())).unwrap();
        files.add("file", 0o644, file("x")).unwrap();
        for path in ["a/x", "file/x", "", "/", "x/..", "."] {
            let refused = files.add(path, 0o644, file(""));
            assert!(matches!(refused, Err(Error::Path(_))), "{path:?}");
        }
        files.add("d/x", 0o644, file("")).unwrap();
        assert!(files.add("d", 0o644, file("")).is_err(), "d has a file");
        // As in the guest, `..` at the root stays at the root.
        files.add("../../up", 0o644, file("y")).unwrap();
        assert_eq!(files.content("up"), Some(&b"y"[..]));
    }
}
