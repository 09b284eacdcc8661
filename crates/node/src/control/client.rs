//! The control client: queries a running node, or reads a stopped node's data directory.

#[cfg(unix)]
use {
    super::message::{Arrived, Kind},
    std::io,
    tokio::time::timeout,
};
use {
    super::{
        Refused,
        backup::{self, BackUp},
        listed::Listed,
        message::{self, Request},
        overview::{GroupOverview, NodeOverview},
        stopped,
    },
    core::time::Duration,
    futures::{StreamExt, stream},
    mosaik_peers::{
        primitives::{Datum, Digest},
        transport::{
            IncompatiblePeer,
            links::{Mismatch, header::VERSION},
        },
        util::{GroupId, PeerId, inspection::report::Report},
    },
    std::path::{Path, PathBuf},
};

/// Response timeout. A busy node sends a heartbeat every second.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Response timeout when listing all local nodes. It is short, so that a suspended node,
/// which never answers, does not hold up the listing for long.
const LISTING_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_CONCURRENT: usize = 64;

/// Where a running node is reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// The node's data directory.
    Directory(PathBuf),
    /// The node's control socket in the runtime directory, as returned by [`running`].
    Socket(PathBuf),
}

impl Target {
    /// Continues a group from this node after a majority of its voters was lost for good.
    #[mosaik_macros::precompiled]
    pub async fn recover(&self, group: GroupId) -> Result<GroupOverview, Refused> {
        let mut asked = request(message::RECOVER);
        asked.group = Some(group);
        self.change(asked).await
    }

    /// Removes a stopped member from a group, and waits until that is committed.
    #[mosaik_macros::precompiled]
    pub async fn remove_member(
        &self,
        group: GroupId,
        member: Digest,
    ) -> Result<GroupOverview, Refused> {
        let mut asked = request(message::REMOVE_MEMBER);
        (asked.group, asked.member) = (Some(group), Some(member));
        self.change(asked).await
    }

    /// Adds and retires the given keepers, if any, in one change. Returns the registry's content.
    #[mosaik_macros::precompiled]
    pub async fn keepers(
        &self,
        added: Option<Digest>,
        retired: Option<Digest>,
    ) -> Result<super::KeepersOverview, Refused> {
        let mut asked = request(message::KEEPERS);
        if added.or(retired).is_none() {
            return self.exchange(asked).await;
        }
        (asked.added, asked.member) = (added, retired);
        self.change(asked).await
    }

    /// Keeps the servers from replacing each other for `duration`. Zero ends the pause.
    pub async fn pause(&self, duration: Duration) -> Result<super::KeepersOverview, Refused> {
        let mut asked = request(message::PAUSE);
        asked.duration_ms = mosaik_peers::util::inspection::millis(duration);
        self.change(asked).await
    }

    /// Makes a keeper serve again although a later epoch has superseded its own.
    pub async fn resume(&self) -> Result<super::KeepersOverview, Refused> {
        self.change(request(message::RESUME)).await
    }

    async fn change<D: Datum>(&self, asked: Request) -> Result<D, Refused> {
        self.check_release().await?;
        self.exchange(asked).await
    }

    /// Refuses a node of another release, because it wrongly counts this release's nodes as lost.
    async fn check_release(&self) -> Result<(), Refused> {
        // A report is large, so only a node that does not confirm the version is asked for one.
        if let Ok(None | Some(VERSION)) = self.send(request(message::WIRE_VERSION)).await {
            return Ok(());
        }
        let report: Option<Report> = self.send(request(message::INSPECT)).await?;
        let other = report.as_ref().and_then(other_release_of);
        other.map_or(Ok(()), |other| Err(Refused::new(other)))
    }

    /// Returns `None` if no node listens on the socket.
    async fn send<D: Datum>(&self, asked: Request) -> Result<Option<D>, Refused> {
        ask(self, asked, RESPONSE_TIMEOUT, &|| true).await
    }

    async fn exchange<D: Datum>(&self, asked: Request) -> Result<D, Refused> {
        let done = self.send(asked).await?;
        done.ok_or_else(|| match self {
            Self::Directory(directory) => Refused::new(format_args!(
                "no program uses {}: start the node first, so that it can look for the other voters",
                directory.display()
            )),
            Self::Socket(_) => Refused::new("the node has stopped"),
        })
    }
}

/// Lists the current user's nodes on this machine that have joined a group. A node that does not
/// answer is listed as an error.
#[mosaik_macros::precompiled]
pub async fn running() -> Vec<Result<(Target, NodeOverview), Refused>> {
    #[cfg(unix)]
    let sockets = super::local::sockets();
    #[cfg(not(unix))]
    let sockets = Vec::new();
    let answers = stream::iter(sockets).map(async |socket| {
        let (target, asked) = (Target::Socket(socket), request(message::STATUS));
        let answer = ask(&target, asked, LISTING_TIMEOUT, &|| true).await;
        Some(answer.transpose()?.map(|node| (target, node)))
    });
    answers
        .buffer_unordered(MAX_CONCURRENT)
        .filter_map(core::future::ready)
        .collect()
        .await
}

/// Lists the control sockets in the runtime directory.
pub(crate) fn listed() -> Vec<Listed> {
    #[cfg(unix)]
    return super::local::listed().collect();
    #[cfg(not(unix))]
    Vec::new()
}

/// Asks for a node's report. Returns `None` if no node listens on the socket.
#[mosaik_macros::precompiled]
pub(crate) async fn inspect(socket: &Path) -> Result<Option<Report>, Refused> {
    let asked = request(message::INSPECT);
    Target::Socket(socket.to_owned()).send(asked).await
}

/// Returns the reporting node, if it cannot work with the nodes of this release.
pub(crate) fn other_release_of(report: &Report) -> Option<IncompatiblePeer> {
    (report.wire_version != VERSION).then_some(IncompatiblePeer {
        peer: PeerId::from_bytes(report.node.id.as_bytes()).ok()?,
        mismatch: Mismatch::of_release(report.wire_version > VERSION),
        process: Some(report.process),
    })
}

/// Returns the live state of a node's groups, or their stored state if the node is stopped.
#[mosaik_macros::precompiled]
pub async fn status(directory: &Path) -> Result<NodeOverview, Refused> {
    let target = Target::Directory(directory.to_owned());
    match target.send(request(message::STATUS)).await? {
        Some(overview) => Ok(overview),
        None => blocking(directory, stopped::overview).await,
    }
}

/// Backs up a node, which may be running, into a new directory. Aborts if `wanted` returns false.
pub async fn back_up(
    directory: &Path,
    to: &Path,
    wanted: impl Fn() -> bool + Send + 'static,
) -> Result<BackUp, Refused> {
    let to = std::path::absolute(to).map_err(|error| Refused::at(to, error))?;
    let mut asked = request(message::BACK_UP);
    asked.path = to.as_os_str().as_encoded_bytes().to_vec();
    let target = Target::Directory(directory.to_owned());
    let Some(written) = ask(&target, asked, RESPONSE_TIMEOUT, &wanted).await? else {
        let write = move |directory: &Path| backup::write_stopped(directory, &to, &wanted);
        return blocking(directory, write).await;
    };
    if to.exists() {
        return Ok(written);
    }
    Err(Refused::new(format_args!(
        "the program has written the backup to {}, but there is nothing here: it sees other \
         directories than this command, as in a container. Run the command there",
        to.display()
    )))
}

/// Continues a group from this member after the permanent loss of its majority.
pub async fn recover(directory: &Path, group: GroupId) -> Result<GroupOverview, Refused> {
    Target::Directory(directory.to_owned()).recover(group).await
}

/// Restores a backup into a new data directory. Aborts if `wanted` returns false.
pub async fn restore(
    from: &Path,
    directory: &Path,
    wanted: impl Fn() -> bool + Send + 'static,
) -> Result<BackUp, Refused> {
    let directory = directory.to_owned();
    let write = move |from: &Path| backup::restore(from, &directory, &wanted);
    blocking(from, write).await
}

fn request(ask: &str) -> Request {
    Request {
        ask: ask.to_owned(),
        ..Request::default()
    }
}

async fn blocking<T: Send + 'static>(
    directory: &Path,
    work: impl FnOnce(&Path) -> Result<T, Refused> + Send + 'static,
) -> Result<T, Refused> {
    let directory = directory.to_owned();
    let done = mosaik_peers::util::spawn_blocking(move || work(&directory)).await;
    done.map_err(Refused::new)?
}

/// Sends a request. Returns `None` if no node listens on the socket.
#[cfg(unix)]
async fn ask<D: Datum>(
    target: &Target,
    request: Request,
    response_timeout: Duration,
    wanted: &(impl Fn() -> bool + Send),
) -> Result<Option<D>, Refused> {
    use super::socket::{NAME, Socket};
    let (place, socket) = match target {
        Target::Directory(directory) => (directory, directory.join(NAME)),
        Target::Socket(socket) => (socket, socket.clone()),
    };
    let mut stream = match Socket::connect(&socket).await {
        Ok(stream) => stream,
        // Nothing listens on the socket, so the node is probably stopped. The caller can be sure
        // only once it has acquired the lock on the node's store.
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::NotFound
                    | io::ErrorKind::ConnectionRefused
                    | io::ErrorKind::NotADirectory
                    | io::ErrorKind::InvalidInput
            ) =>
        {
            return Ok(None);
        }
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            let why = "only the user that the node runs as may do this, and root";
            return Err(Refused::at(place, why));
        }
        Err(error) => return Err(Refused::at(place, error)),
    };
    let talk = async {
        message::write(&mut stream, Kind::Done, &request).await?;
        loop {
            let next = Arrived::read(&mut stream, message::ANSWER_BYTES);
            let arrived = timeout(response_timeout, next).await??;
            match arrived.kind {
                // Returning closes the connection, which makes the node cancel the request.
                Kind::Working if !wanted() => {
                    return Ok(Err(Refused::new("the request was cancelled")));
                }
                Kind::Working => {}
                Kind::Done => return Ok(Ok(Some(arrived.value()?))),
                Kind::Refused => return Ok(Err(Refused(arrived.value()?))),
            }
        }
    };
    talk.await.unwrap_or_else(|error: io::Error| {
        let why = match error.kind() {
            io::ErrorKind::TimedOut => "it does not answer; is it suspended?".to_owned(),
            io::ErrorKind::UnexpectedEof
            | io::ErrorKind::BrokenPipe
            | io::ErrorKind::ConnectionReset => "it ended before it had answered".to_owned(),
            _ => error.to_string(),
        };
        let place = place.display();
        Err(Refused::new(format_args!(
            "the program that uses {place}: {why}"
        )))
    })
}

/// Without Unix sockets, only stopped nodes can be administered.
#[cfg(not(unix))]
async fn ask<D: Datum>(
    _: &Target,
    _: Request,
    _: Duration,
    _: &(impl Fn() -> bool + Send),
) -> Result<Option<D>, Refused> {
    Ok(None)
}
