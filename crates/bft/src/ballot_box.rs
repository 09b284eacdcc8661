//! Lets an operator vote through a running validator, whatever program it is part of.
//!
//! The operator puts a file in the replica's folder, which only the validator's user can write. The
//! validator casts the vote, and replaces the file with the outcome.

use {
    crate::{
        charter::Charter,
        directory,
        net::Inbox,
        roster::Validators,
        status::Halt,
        validator::ballot::{Ballot, VoteError},
    },
    core::time::Duration,
    mosaik::{PeerId, network::environment::replace_public_file},
    std::{
        fs, io,
        path::{Path, PathBuf},
    },
    tokio::time::{sleep, timeout},
};

const REQUEST: &str = "vote";
/// Empty if the vote counts, and otherwise the reason.
const OUTCOME: &str = "voted";
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) async fn cast(inbox: &Inbox, own: PeerId, next: Validators) -> Result<(), VoteError> {
    let (ballot, answered) = Ballot::new(next);
    inbox.of_program(own, ballot).await;
    answered.await.unwrap_or(Err(Halt::Closed.into()))
}

/// Returns a file's content and removes the file, if there is one.
fn take(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => fs::remove_file(path).and(read).map(Some),
    }
}

/// Casts the operator's votes. Never returns.
pub(crate) async fn serve(folder: PathBuf, inbox: Inbox, own: PeerId) {
    let turn = async || {
        let Some(request) = take(&folder.join(REQUEST))? else {
            return Ok(());
        };
        let next = serde_json::from_slice(&request).map_err(io::Error::other)?;
        // The operator has been told that a vote which takes longer may not count.
        let Ok(outcome) = timeout(TIMEOUT, cast(&inbox, own, next)).await else {
            return Ok(());
        };
        let reason = outcome.err().map(|error| error.to_string());
        replace_public_file(&folder.join(OUTCOME), reason.unwrap_or_default().as_bytes())
    };
    let mut is_failing = false;
    loop {
        sleep(POLL_INTERVAL).await;
        let result = turn().await;
        if let (Err(error), false) = (&result, is_failing) {
            tracing::warn!(folder = %folder.display(), %error, "cannot take the operator's vote");
        }
        is_failing = result.is_err();
    }
}

/// Withdraws a request when its command ends, or a validator that starts later would cast it.
struct Request(PathBuf);

impl Drop for Request {
    fn drop(&mut self) {
        // The validator has usually taken the file.
        let _ = fs::remove_file(&self.0);
    }
}

/// Has the validator that runs with this data directory vote, for `mosaik-bft vote`.
pub async fn request_vote(data_dir: &Path, charter: &Charter, next: Vec<PeerId>) -> io::Result<()> {
    let next = Validators::new(next).map_err(io::Error::other)?;
    let (folder, shown) = (directory::of(data_dir, charter), data_dir.display());
    if !folder.is_dir() {
        let name = charter.name();
        return Err(io::Error::other(format!("{shown} holds no group {name:?}")));
    }
    directory::prepare(data_dir, charter).map_err(io::Error::other)?;
    take(&folder.join(OUTCOME))?;
    // The validator must be able to read a request that root has written.
    replace_public_file(&folder.join(REQUEST), &serde_json::to_vec(&next)?)?;
    let _request = Request(folder.join(REQUEST));
    let outcome = async {
        loop {
            sleep(POLL_INTERVAL).await;
            if let Some(reason) = take(&folder.join(OUTCOME))? {
                return io::Result::Ok(String::from_utf8_lossy(&reason).into_owned());
            }
        }
    };
    let reason = match timeout(TIMEOUT, outcome).await {
        Ok(reason) => reason?,
        Err(_) if take(&folder.join(REQUEST))?.is_some() => {
            format!("no validator is running with the data directory {shown}, so no vote was cast")
        }
        Err(_) => {
            "the group did not order the vote within 30 s; it may or may not count".to_owned()
        }
    };
    reason.is_empty().ok_or_else(|| io::Error::other(reason))
}
