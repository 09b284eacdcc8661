//! Lists a consumer group's unfinished items, and retries, skips or discards them.

use {
    super::{
        Topic,
        connection::{TopicRef, unexpected},
    },
    crate::{
        Error, Progress,
        state::check_name,
        wire::{Action, Answer, Cursor, Repair, Request},
    },
    futures::{
        StreamExt, TryStreamExt,
        stream::{self, BoxStream},
    },
};

/// An item that a consumer group has not finished. See [`Topic::pending`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Pending {
    /// The item's offset, which it keeps as a dead letter.
    pub offset: u64,
    /// The item's ordering key, which is empty if there is none.
    pub key: Vec<u8>,
    /// The item's state, attempts, worker, error and next try.
    pub progress: Progress,
}

fn pending(target: &TopicRef, group: &str) -> BoxStream<'static, Result<Pending, Error>> {
    let (connection, group) = (target.connect(false), group.to_owned());
    let pages = stream::try_unfold(Some(Cursor::default()), move |cursor| {
        let (connection, group) = (connection.clone(), group.clone());
        async move {
            let Some(cursor) = cursor else {
                return Ok(None);
            };
            check_name(&group)?;
            let Answer::Pending(items, rest) =
                connection.request(Request::Pending(group, cursor)).await?
            else {
                return Err(unexpected());
            };
            let items = items.into_iter().map(|(offset, key, standing)| {
                Ok(Pending {
                    offset,
                    key,
                    progress: Progress::of(standing),
                })
            });
            Ok(Some((stream::iter(items), rest)))
        }
    });
    pages.try_flatten().boxed()
}

/// Returns the number of items that were changed.
#[mosaik_macros::precompiled]
async fn repair(
    target: &TopicRef,
    group: &str,
    action: Action,
    offset: Option<u64>,
) -> Result<u64, Error> {
    check_name(group)?;
    let (mut session, mut total) = (target.connect(false).session(), 0);
    let mut rest = Some(Repair {
        group: group.to_owned(),
        action,
        offset,
        from: None,
        end: None,
    });
    while let Some(repair) = rest {
        match session
            .request(|turn| Request::Repair(turn, repair.clone()))
            .await
        {
            Ok(Answer::Repaired(count, next)) => (total, rest) = (total + u64::from(count), next),
            Ok(_) => return Err(unexpected()),
            Err(error) if total == 0 => return Err(error),
            Err(error) => {
                return Err(Error::Unknown(format!(
                    "it stopped after {total} dead letters, and can be repeated for the others: {error}"
                )));
            }
        }
    }
    Ok(total)
}

/// All of these methods but `pending` need the right to manage the topic.
impl<T> Topic<T> {
    /// Lists the items that a consumer group has not finished: first those that have been tried,
    /// then its dead letters, the items that wait for a worker, and the delayed ones.
    ///
    /// The items arrive in pages, so one whose state changes meanwhile may be listed twice, or not
    /// at all. An error ends the stream.
    pub fn pending(&self, group: &str) -> BoxStream<'static, Result<Pending, Error>> {
        pending(&self.0, group)
    }

    /// Gives a dead letter back to its group alone, or ends the delay after an item's failure.
    /// Returns `false` if the item at `offset` is in neither state.
    ///
    /// A dead letter starts again without attempts, behind the items of its key that the group has
    /// reached.
    pub async fn retry(&self, group: &str, offset: u64) -> Result<bool, Error> {
        Ok(repair(&self.0, group, Action::Retry, Some(offset)).await? > 0)
    }

    /// Ends an item for this group, as if it had been acknowledged. A worker that has it gets
    /// [`Error::Stale`]. Returns `false` if the item is finished, a dead letter, or not due.
    pub async fn skip(&self, group: &str, offset: u64) -> Result<bool, Error> {
        Ok(repair(&self.0, group, Action::Skip, Some(offset)).await? > 0)
    }

    /// Gives up a dead letter for good, and returns whether the item at `offset` was one. Readers
    /// of [`dead_letters`](Self::dead_letters) still see it.
    pub async fn discard(&self, group: &str, offset: u64) -> Result<bool, Error> {
        Ok(repair(&self.0, group, Action::Discard, Some(offset)).await? > 0)
    }

    /// [Retries](Self::retry) all dead letters of a group, and returns their number. No letter is
    /// retried twice, even if this call is repeated or runs in two programs.
    pub async fn retry_dead_letters(&self, group: &str) -> Result<u64, Error> {
        repair(&self.0, group, Action::Retry, None).await
    }

    /// [Discards](Self::discard) all dead letters of a group, and returns their number.
    pub async fn discard_dead_letters(&self, group: &str) -> Result<u64, Error> {
        repair(&self.0, group, Action::Discard, None).await
    }
}
