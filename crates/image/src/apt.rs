//! Downloads distribution packages with apt, which verifies the signed index and package digests.

use {
    super::{
        Error,
        command::output,
        digest::{read_checked, sha256},
        files::Files,
        package,
    },
    std::{
        collections::BTreeSet,
        fs,
        io::ErrorKind,
        path::{Path, PathBuf},
        process::Command,
        time::Duration,
    },
};

/// How long the package index of a custom sources list is reused before it is updated.
const INDEX_MAX_AGE: Duration = Duration::from_hours(24);

#[derive(Debug)]
pub(crate) struct Apt {
    directory: PathBuf,
    options: Vec<String>,
}

impl Apt {
    /// Uses the sources.list(5) file or lines in `sources` if given, and the host's sources otherwise.
    pub(crate) fn new(directory: &Path, sources: Option<&Path>) -> Result<Self, Error> {
        let make = |path: &Path| fs::create_dir_all(path).map_err(Error::file(path));
        make(directory)?;
        let mut apt = Self {
            directory: directory.canonicalize().map_err(Error::file(directory))?,
            options: vec![
                "APT::Get::AllowUnauthenticated=false".to_owned(),
                "Acquire::AllowInsecureRepositories=false".to_owned(),
                // Otherwise apt prints the strongest digest of the index, on Ubuntu SHA-512.
                "Acquire::ForceHash=SHA256".to_owned(),
            ],
        };
        if let Some(sources) = sources {
            let list = apt.list(sources)?;
            let content = fs::read(&list).map_err(Error::file(&list))?;
            // Keep one index per sources list, so that builds with other lists do not interfere.
            let name = format!("index-{}", &sha256(&content)[..16]);
            let index = apt.directory.join(name);
            make(&index.join("partial"))?;
            let (list, lists, cache) = (list.display(), index.display(), apt.directory.display());
            apt.options.extend([
                format!("Dir::Etc::sourcelist={list}"),
                "Dir::Etc::sourceparts=/dev/null".to_owned(),
                format!("Dir::State::lists={lists}"),
                format!("Dir::Cache={cache}"),
            ]);
            let updated = index.join("updated");
            let when = fs::metadata(&updated).and_then(|found| found.modified());
            let is_fresh =
                when.is_ok_and(|when| when.elapsed().is_ok_and(|age| age < INDEX_MAX_AGE));
            if !is_fresh {
                apt.run("apt-get", &["update", "--error-on=any"])?;
                fs::write(&updated, "").map_err(Error::file(&updated))?;
            }
        }
        Ok(apt)
    }

    /// Returns the absolute path of a sources list. Writes one if `sources` holds its lines.
    fn list(&self, sources: &Path) -> Result<PathBuf, Error> {
        let text = sources.to_string_lossy();
        let is_source = |line: &str| line.split_whitespace().next() == Some("deb");
        if sources.exists() || !text.lines().any(is_source) {
            return sources.canonicalize().map_err(Error::file(sources));
        }
        let list = self
            .directory
            .join(format!("{}.list", &sha256(text.as_bytes())[..16]));
        fs::write(&list, format!("{text}\n")).map_err(Error::file(&list))?;
        Ok(list)
    }

    fn run(&self, program: &str, arguments: &[&str]) -> Result<String, Error> {
        self.run_in(&self.directory, program, arguments)
    }

    fn run_in(&self, place: &Path, program: &str, arguments: &[&str]) -> Result<String, Error> {
        let options = self.options.iter().flat_map(|option| ["-o", option]);
        let mut command = Command::new(program);
        command.args(options).args(arguments);
        output(command.current_dir(place).env("LC_ALL", "C"))
    }

    pub(crate) fn has(&self, name: &str) -> Result<bool, Error> {
        let found = self.run("apt-cache", &["pkgnames", name])?;
        Ok(found.lines().any(|one| one == name))
    }

    pub(crate) fn first_of<'n>(&self, names: &[&'n str]) -> Result<&'n str, Error> {
        for name in names {
            if self.has(name)? {
                return Ok(name);
            }
        }
        Err(Error::Command {
            command: "apt-cache pkgnames".to_owned(),
            why: format!("there is no package {}", names.join(" or ")),
        })
    }

    /// Downloads a package (`name` or `name=version`) unless it is cached, and returns its path.
    fn download(&self, name: &str) -> Result<PathBuf, Error> {
        // Run outside the cache directory, because apt prints no URI for a package that is already
        // in its working directory.
        let elsewhere = Path::new("/");
        let found = self.run_in(elsewhere, "apt-get", &["--print-uris", "download", name])?;
        let unreadable = || Error::Command {
            command: format!("apt-get --print-uris download {name}"),
            why: format!("unexpected output: {found}"),
        };
        // The output has four fields: 'URI' file length SHA256:digest
        let words: Vec<_> = found.split_whitespace().collect();
        let [_, file, _, digest] = words[..] else {
            return Err(unreadable());
        };
        let digest = digest.strip_prefix("SHA256:").ok_or_else(unreadable)?;
        let path = self.directory.join(file);
        if !path.exists() || read_checked(&path, digest).is_err() {
            // Delete a corrupt cached file first. apt would keep it and skip the download if it has
            // the expected length.
            match fs::remove_file(&path) {
                Err(why) if why.kind() != ErrorKind::NotFound => {
                    return Err(Error::file(&path)(why));
                }
                _ => {}
            }
            self.run("apt-get", &["download", name])?;
            read_checked(&path, digest)?;
        }
        Ok(path)
    }

    /// Unpacks a package into `files`, along with the dependencies whose names start with a prefix
    /// in `with`. Returns the package's file name, which includes its version.
    pub(crate) fn take(
        &self,
        name: &str,
        with: &[&str],
        files: &mut Files,
    ) -> Result<String, Error> {
        let path = self.download(name)?;
        package::unpack(&path, files)?;
        let plain = |name: &str| name.split('=').next().unwrap_or(name).to_owned();
        let (mut left, mut seen) = (vec![plain(name)], BTreeSet::new());
        while let Some(name) = left.pop().filter(|_| !with.is_empty()) {
            let found = self.run("apt-cache", &["depends", "--important", &name])?;
            for line in found.lines() {
                let needed = line.trim_start_matches([' ', '|']);
                let needed = needed.strip_prefix("Depends: ").unwrap_or_default();
                if with.iter().any(|prefix| needed.starts_with(prefix))
                    && seen.insert(needed.to_owned())
                {
                    package::unpack(&self.download(needed)?, files)?;
                    left.push(needed.to_owned());
                }
            }
        }
        let file = path.file_name().unwrap_or_default();
        Ok(file.to_string_lossy().into_owned())
    }
}
