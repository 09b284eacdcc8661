//! Downloads the archives of root file systems with curl, which knows the machine's proxies and
//! certificate authorities.

use {
    super::{
        Error,
        command::output,
        digest::{beside, published, read_checked},
    },
    std::{
        fs,
        net::SocketAddr,
        path::Path,
        process::{self, Command},
    },
};

/// Returns the publisher's directory for the archive with this name, and its checksum file.
pub(crate) fn origin(name: &str) -> (String, String) {
    let version = name.split('-').nth(2).unwrap_or_default();
    let series = version.split('.').take(2).collect::<Vec<_>>().join(".");
    if name.starts_with("alpine") {
        (
            format!("https://dl-cdn.alpinelinux.org/alpine/v{series}/releases/x86_64"),
            format!("{name}.sha256"),
        )
    } else {
        (
            format!("https://cdimage.ubuntu.com/ubuntu-base/releases/{series}/release"),
            "SHA256SUMS".to_owned(),
        )
    }
}

/// Puts the archive `name` and its digest into `cache`, unless both are there and match.
pub(crate) fn fetch(
    name: &str,
    mirror: Option<&str>,
    digest: Option<&str>,
    cache: &Path,
) -> Result<(), Error> {
    let (path, digest) = (cache.join(name), digest.map(|it| it.trim().to_owned()));
    if digest
        .clone()
        .or(beside(&path)?)
        .is_some_and(|it| read_checked(&path, &it).is_ok())
    {
        return Ok(());
    }
    let (publisher, list) = origin(name);
    let server = mirror.unwrap_or(&publisher).trim().trim_end_matches('/');
    let digest = match digest {
        Some(digest) => digest,
        None if !is_authentic(server) => {
            return Err(Error::Setting {
                name: "with_mirror",
                value: server.to_owned(),
                expected: "an https URL, unless with_rootfs_sha256 gives the digest",
            });
        }
        None => {
            let whose = format!("{server}/{list}");
            let list = output(&mut curl(&whose))?;
            published(&list, name).ok_or_else(|| {
                let names = list
                    .split(['*', ' ', '\r', '\n'])
                    .filter(|it| it.ends_with("amd64.tar.gz"));
                let names: Vec<_> = names.take(8).collect();
                Error::missing(&whose, &format!("digest of {name}; it lists {names:?}"))
            })?
        }
    };
    fs::create_dir_all(cache).map_err(Error::file(cache))?;
    // Builds of several packages share the cache.
    let partial = cache.join(format!("{name}.{}.partial", process::id()));
    let fetched = output(curl(&format!("{server}/{name}")).arg("-o").arg(&partial));
    if let Err(why) = fetched.and_then(|_| read_checked(&partial, &digest)) {
        // curl may not have created the file.
        let _ = fs::remove_file(&partial);
        return Err(why);
    }
    fs::rename(&partial, &path).map_err(Error::file(&path))?;
    let kept = cache.join(format!("{name}.sha256"));
    fs::write(&kept, digest).map_err(Error::file(kept))
}

/// Returns whether the network cannot replace both the archive and its digest.
fn is_authentic(server: &str) -> bool {
    let host = server.split('/').nth(2).unwrap_or_default();
    server.starts_with("https://")
        || host.starts_with("localhost:") && !host.contains('@')
        || host
            .parse()
            .is_ok_and(|it: SocketAddr| it.ip().is_loopback())
}

fn curl(url: &str) -> Command {
    let mut curl = Command::new("curl");
    curl.args([
        "--url",
        url,
        "-fsSLg",
        "--proto",
        "=http,https",
        "--proto-redir",
        "=https",
    ]);
    curl.args([
        "--connect-timeout",
        "20",
        "--speed-time",
        "60",
        "--max-filesize",
        "1G",
    ]);
    curl
}

#[cfg(test)]
mod tests {
    #[test]
    fn plain_http_supplies_a_digest_only_on_loopback() {
        for host in [
            "a.invalid",
            "localhost:1@a.invalid",
            "127.0.0.1.invalid:80",
            "192.0.2.1:80",
        ] {
            assert!(!super::is_authentic(&format!("http://{host}/a")), "{host}");
        }
        assert!(
            ["https://a.invalid", "http://[::1]:80/a"]
                .into_iter()
                .all(super::is_authentic)
        );
    }
}
