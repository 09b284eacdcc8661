//! An operator's requests, which go to each of a machine's shards.

use {
    super::connection::{Connection, timeouts},
    crate::machines::{
        Error, Types,
        member::service::POLL,
        wire::{self, Answer, Request},
    },
    core::time::Duration,
    futures::future::join_all,
    mosaik_state::request::Repeat,
    std::sync::Arc,
    tokio::time::Instant,
};

/// Sends `request` to each shard in turn, and adds the numbers in their answers up.
#[mosaik_macros::precompiled]
pub(super) async fn count(
    shards: &[Arc<Connection>],
    request: Request,
    timeout: Duration,
) -> Result<u32, Error> {
    let mut total = 0u32;
    for shard in shards {
        let request = Box::new(|_: &Types| Ok(request.clone()));
        let asked = shard.request(timeouts(timeout, POLL), Repeat::Idempotently, request);
        match asked.await? {
            (_, Answer::Resumed(count)) => total = total.saturating_add(count),
            _ => return Err(wire::unexpected().into()),
        }
    }
    Ok(total)
}

/// Repeats a step of an activation while voters lack the version.
async fn until_confirmed(
    shard: &Connection,
    request: &Request,
    timeout: Duration,
) -> Result<Answer, Error> {
    let (mut deadline, mut lacking) = (Instant::now() + timeout, None);
    let repeat = match request {
        Request::PrepareActivation(_) => Repeat::Freely,
        _ => Repeat::Idempotently,
    };
    loop {
        let timeouts = timeouts(deadline.saturating_duration_since(Instant::now()), POLL);
        let request = Box::new(|_: &Types| Ok(request.clone()));
        match shard.request(timeouts, repeat, request).await {
            Ok((_, answer)) => return Ok(answer),
            // A trial reads every row, which the timeout does not limit.
            Err(Error::Trying) => deadline = Instant::now() + timeout,
            Err(why @ Error::VotersLackVersion { .. }) if Instant::now() < deadline => {
                lacking = Some(why);
            }
            // The deadline cut the last attempt short, so the previous attempt's error is more
            // useful.
            Err(why @ Error::Unavailable(_)) => return Err(lacking.unwrap_or(why)),
            Err(why) => return Err(why),
        }
    }
}

/// Activates `version` in all shards. With several, none begins before all have confirmed it.
#[mosaik_macros::precompiled]
pub(super) async fn activate(
    shards: &[Arc<Connection>],
    version: u32,
    timeout: Duration,
) -> Result<(), Error> {
    let steps = [
        Request::PrepareActivation(version),
        Request::Activate(version),
    ];
    for step in &steps[usize::from(shards.len() == 1)..] {
        let answers = shards
            .iter()
            .map(|shard| until_confirmed(shard, step, timeout));
        check_step(version, join_all(answers.collect::<Vec<_>>()).await)?;
    }
    Ok(())
}

/// Fails if any shard has, with an error that does not deny what the others have done.
fn check_step(version: u32, answers: Vec<Result<Answer, Error>>) -> Result<(), Error> {
    let numbered = answers.iter().zip(0..);
    let active = numbered.filter(|(answer, _)| matches!(answer, Ok(Answer::Done)));
    let shards: Vec<_> = active.map(|(_, index)| index).collect();
    let errors = answers.into_iter().filter_map(Result::err);
    match errors.min_by_key(|why| why.has_run().is_some()) {
        None => Ok(()),
        Some(why) if shards.is_empty() => Err(why),
        Some(why) => Err(Error::PartlyActivated {
            version,
            shards,
            cause: why.to_string(),
        }),
    }
}

#[test]
fn voters_lack_a_version_only_if_no_shard_may_have_it() {
    let lacking = Error::VotersLackVersion {
        version: 2,
        voters: Vec::new(),
    };
    let unknown = Error::Unknown(String::new());
    let partly = Error::PartlyActivated {
        version: 2,
        shards: vec![1],
        cause: lacking.to_string(),
    };
    for (other, expected) in [
        (Ok(Answer::Prepared), &lacking),
        (Err(lacking.clone()), &lacking),
        (Err(unknown.clone()), &unknown),
        (Ok(Answer::Done), &partly),
    ] {
        let checked = check_step(2, vec![Err(lacking.clone()), other]);
        assert_eq!(checked.as_ref(), Err(expected));
    }
}
