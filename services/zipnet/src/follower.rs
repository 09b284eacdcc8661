//! [`Follower`]: receives a feed from any server, and moves to another when that one fails.

use {
    crate::{
        Error,
        problem::{self, Board, Problem},
        service::TIMEOUT,
    },
    core::time::Duration,
    futures::StreamExt,
    mosaik::functions::{CallError, Caller, caller::Answers},
    tokio::time::{Instant, sleep},
    zipnet_core::{Event, Refusal},
};

const RETRY_DELAY: Duration = Duration::from_millis(100);

pub(crate) struct Follower {
    caller: Caller<Option<u64>, Event, Refusal>,
    answers: Option<Answers<Event, Refusal>>,
    /// An event that [`Follower::connect`] received.
    first: Option<Event>,
    outage: Problem,
}

impl Follower {
    pub(crate) fn new(caller: Caller<Option<u64>, Event, Refusal>, board: &Board) -> Self {
        Self {
            caller,
            answers: None,
            first: None,
            outage: board.problem(problem::NO_COMMITTEE),
        }
    }

    /// Waits until a server answers, so that a refused ticket becomes the caller's error.
    pub(crate) async fn connect(&mut self, from: Option<u64>) -> Result<&Event, Error> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            match self.receive(from).await {
                Ok(event) => return Ok(self.first.insert(event)),
                Err(why) if Instant::now() >= deadline => return Err(Error::Unavailable(why)),
                Err(_) => sleep(RETRY_DELAY).await,
            }
        }
    }

    /// Returns the next event, or `None` after a failed attempt. A new feed starts at round `from`.
    pub(crate) async fn next(&mut self, from: Option<u64>) -> Option<Event> {
        match self.receive(from).await {
            Ok(event) => {
                self.outage.clear();
                Some(event)
            }
            Err(why) => {
                (self.outage).note(format_args!("cannot follow the committee: {why}"));
                sleep(RETRY_DELAY).await;
                None
            }
        }
    }

    /// Leaves a server whose records are invalid or missing.
    pub(crate) async fn leave(&mut self) {
        self.answers = None;
        sleep(5 * RETRY_DELAY).await;
    }

    async fn receive(&mut self, from: Option<u64>) -> Result<Event, String> {
        if let Some(event) = self.first.take() {
            return Ok(event);
        }
        let mut answers = match self.answers.take() {
            Some(answers) => answers,
            None => self.caller.call_stream(from).await.map_err(describe)?,
        };
        let event = answers.next().await.ok_or("the server ended the feed")?;
        let event = event.map_err(describe)?;
        self.answers = Some(answers);
        Ok(event)
    }
}

/// Describes a failed call, including the reason for a refusal.
pub(crate) fn describe(error: CallError<Refusal>) -> String {
    match error {
        CallError::Application(refusal) => refusal.to_string(),
        CallError::Unavailable => "no node that serves this was found".to_owned(),
        other => other.to_string(),
    }
}

/// Says why no round can start, if that is so.
pub(crate) fn why_paused(
    params: &zipnet_core::Params,
    servers: usize,
    clients: usize,
) -> Option<String> {
    let (min_servers, min_clients) = (params.min_servers, params.min_participants);
    if servers < min_servers as usize {
        Some(format!(
            "rounds are paused: they need {min_servers} servers, and have {servers}"
        ))
    } else if clients < min_clients as usize {
        Some(format!(
            "rounds are paused: they need {min_clients} clients to hide a sender among, and have \
             {clients}"
        ))
    } else {
        None
    }
}
