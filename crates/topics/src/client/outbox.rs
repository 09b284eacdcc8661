//! The task behind a publisher, which sends its items, batches and cancellations in order.

use {
    super::{
        batches,
        connection::{Session, unexpected},
        receipt::Receipt,
        types::Types,
    },
    crate::{
        Error,
        state::{Annex, Draft, Link, Note, Operation, Outcome, Span, Type, Whole},
        wire::{Answer, Attached, Request},
    },
    bytes::Bytes,
    mosaik_node::cluster::client::queue::Queued,
    mosaik_peers::dynamic::Value,
    mosaik_state::{
        collections::{Raw, Schema},
        work::Due,
    },
    std::sync::Arc,
    tokio::sync::{OwnedSemaphorePermit, mpsc},
};

pub(super) struct Outgoing {
    pub(super) id: Option<u128>,
    pub(super) key: Vec<u8>,
    pub(super) headers: Vec<u8>,
    pub(super) due: Option<Due>,
    schema: u32,
    value: Bytes,
    /// A dynamic value that is encoded again once the topic's types are known.
    unfitted: Option<Box<Value>>,
    _permit: OwnedSemaphorePermit,
}

impl Outgoing {
    pub(super) fn new(
        (schema, value): (u32, Bytes),
        unfitted: Option<Box<Value>>,
        permit: OwnedSemaphorePermit,
    ) -> Self {
        Self {
            id: None,
            key: Vec::new(),
            headers: Vec::new(),
            due: None,
            schema,
            value,
            unfitted,
            _permit: permit,
        }
    }

    pub(super) fn size(&self) -> usize {
        self.key.len() + self.headers.len() + self.value.len()
    }

    /// Encodes a dynamic value that was sent before the topic had a known type.
    fn fit(&mut self, types: &Types) -> Result<(), Error> {
        if let Some(value) = self.unfitted.take()
            && types.schemas.iter().len() > 0
        {
            (self.schema, self.value) = types.encode(&value)?;
        }
        Ok(())
    }
}

/// The origin of a batch.
#[derive(Clone, Copy)]
pub(super) enum Author {
    Program,
    /// See [`Operation::Outputs`].
    Machine,
    /// See [`Operation::Feed`].
    Shard(Span),
}

pub(super) enum Submission {
    Item(Outgoing),
    Batch(Vec<Outgoing>, Whole, Author),
    Cancel(u128),
}

pub(super) enum Delivery {
    Item(Receipt),
    Batch(Vec<Receipt>),
    Cancelled(bool),
    /// A shard's batch was not stored, because the topic has this last link of that shard.
    OtherLink(Link),
}

impl Submission {
    fn items(&self) -> &[Outgoing] {
        match self {
            Self::Item(item) => core::slice::from_ref(item),
            Self::Batch(items, ..) => items,
            Self::Cancel(_) => &[],
        }
    }

    fn fit(&mut self, types: &Types) -> Result<(), Error> {
        match self {
            Self::Item(item) => item.fit(types),
            Self::Batch(items, ..) => items.iter_mut().try_for_each(|item| item.fit(types)),
            Self::Cancel(_) => Ok(()),
        }
    }

    const fn shares_a_command_with(&self, next: &Self) -> bool {
        matches!(
            (self, next),
            (Self::Item(_), Self::Item(_)) | (Self::Cancel(_), Self::Cancel(_))
        )
    }
}

type Waiting = Queued<Submission, Result<Delivery, Error>>;
pub(super) type Queue = mpsc::Sender<Waiting>;
/// The results of the first submissions, and the error that explains why the rest have none.
type Sent = (Vec<Result<Delivery, Error>>, Option<Error>);

#[mosaik_macros::precompiled]
pub(super) async fn run(
    mut session: Session,
    schema: Arc<Schema>,
    mut queue: mpsc::Receiver<Waiting>,
) {
    let size = |submission: &Submission| submission.items().iter().map(Outgoing::size).sum();
    while let Some(mut later) = batches::gather(&mut queue, size).await {
        while !later.is_empty() {
            let runs = later.chunk_by(|one, next| one.0.shares_a_command_with(&next.0));
            let len = runs.map(<[_]>::len).next().unwrap_or(0);
            let rest = later.split_off(len);
            let mut submissions = core::mem::replace(&mut later, rest);
            let (receipts, refusal) = send(&mut session, &schema, &mut submissions)
                .await
                .unwrap_or_else(|error| (Vec::new(), Some(error)));
            // Fail the later items too, because storing them would leave a hole in the publisher's
            // order. A conflict or a reused id is expected, and fails only its batch.
            if !matches!(
                refusal,
                None | Some(Error::Conflict { .. } | Error::IdReused { .. })
            ) {
                submissions.append(&mut later);
                submissions.extend(core::iter::from_fn(|| queue.try_recv().ok()));
            }
            let mut receipts = receipts.into_iter();
            for submission in submissions {
                let failure = || Err(refusal.clone().unwrap_or_else(unexpected));
                submission.answer(receipts.next().unwrap_or_else(failure));
            }
        }
    }
}

/// Encodes the items, in the `nested` form of their type if there is one.
fn operation(submissions: &[Waiting], nested: Option<&Schema>) -> Result<Operation, Error> {
    let items = submissions
        .iter()
        .flat_map(|submission| submission.0.items());
    let batch = match submissions {
        [Queued(Submission::Batch(_, whole, author), ..)] => Some((*whole, *author)),
        _ => None,
    };
    let is_plain = |item: &Outgoing| item.headers.is_empty() && item.due.is_none();
    let are_plain = batch.is_none() && items.clone().all(is_plain);
    let mut drafts = Vec::with_capacity(items.clone().map(|item| item.size() + 16).sum());
    for item in items {
        let value = nested
            .and_then(Schema::shape)
            .map(|shape| shape.nest(item.value.clone()));
        let value = value.transpose().map_err(Error::invalid)?;
        let draft = Draft {
            id: item.id,
            schema: nested.map_or(item.schema, |schema| schema.fingerprint),
            key: Raw(&item.key),
            note: Raw(&[]),
            value: Raw(value.as_ref().unwrap_or(&item.value)),
        };
        if are_plain {
            draft.encode(&mut drafts);
            continue;
        }
        let annex = Annex {
            headers: Raw(&item.headers),
            ..Annex::EMPTY
        };
        let note = Note {
            origin: None,
            annex,
        }
        .encode();
        Draft {
            note: Raw(&note),
            ..draft
        }
        .encode_due(item.due, &mut drafts);
    }
    Ok(match batch {
        None if are_plain => Operation::Publish(drafts.into()),
        None => Operation::Append(drafts.into(), None),
        Some((whole, Author::Program)) => Operation::Append(drafts.into(), Some(whole)),
        Some((whole, Author::Machine)) => Operation::Outputs(drafts.into(), whole),
        Some((_, Author::Shard(span))) => Operation::Feed(drafts.into(), span),
    })
}

async fn cancel(session: &mut Session, ids: Vec<u128>) -> Result<Sent, Error> {
    let count = ids.len() as u32;
    let Outcome::Settled(unknown) = session.execute(Operation::Cancel(ids)).await? else {
        return Err(unexpected());
    };
    let receipts = (0..count).map(|nth| Delivery::Cancelled(unknown.binary_search(&nth).is_err()));
    Ok((receipts.map(Ok).collect(), None))
}

async fn declare(session: &mut Session, ours: &Schema) -> Result<(), Error> {
    let types = session.connection.types();
    types.check_publisher(ours)?;
    let form = Type::of(types.schemas.form_of(ours));
    let declared = session.execute(Operation::Declare(form, types.version));
    declared.await.map(drop)
}

/// Sends submissions that share a command. First fails and removes those whose dynamic values do
/// not fit the topic's types.
async fn send(
    session: &mut Session,
    ours: &Schema,
    submissions: &mut Vec<Waiting>,
) -> Result<Sent, Error> {
    let ids = submissions
        .iter()
        .map_while(|submission| match submission.0 {
            Submission::Cancel(id) => Some(id),
            _ => None,
        });
    let ids: Vec<_> = ids.collect();
    if !ids.is_empty() {
        return cancel(session, ids).await;
    }
    if ours.is_undeclared() {
        if !session.connection.has_connected() {
            session.connection.request(Request::Status).await?;
        }
        let types = session.connection.types();
        for mut submission in core::mem::take(submissions) {
            match submission.0.fit(&types) {
                Ok(()) => submissions.push(submission),
                Err(error) => submission.answer(Err(error)),
            }
        }
    } else if !session.connection.has_connected() {
        // Check the types in advance only right after the handshake, when they are current.
        session.connection.load_types().await?;
        let types = session.connection.types();
        if !types.schemas.has(types.schemas.form_of(ours)) {
            declare(session, ours).await?;
        }
    }
    loop {
        let form = session.connection.types().schemas.form_of(ours);
        let nested = (form.fingerprint != ours.fingerprint).then_some(form);
        let operation = operation(submissions, nested)?;
        let request = |turn| Request::Execute(turn, operation.clone());
        let Answer::Done(outcome, attached) = session.request(request).await? else {
            return Err(unexpected());
        };
        let (reused, runs, refusal) = match outcome {
            Outcome::Published(runs, refusal) => (Vec::new(), runs, refusal),
            Outcome::PublishedExcept(reused, runs, refusal) => (reused, runs, refusal),
            Outcome::OtherLink(link) => return Ok((vec![Ok(Delivery::OtherLink(link))], None)),
            Outcome::Undeclared if ours.is_undeclared() => {
                return Err(Error::WrongType(
                    "the topic has been created anew".to_owned(),
                ));
            }
            Outcome::Undeclared => {
                declare(session, ours).await?;
                continue;
            }
            _ => return Err(unexpected()),
        };
        let items = submissions
            .iter()
            .flat_map(|submission| submission.0.items());
        let runs = runs.into_iter();
        let offsets = runs.flat_map(|(first, len)| first..first.saturating_add(len.into()));
        let mut end = match attached {
            Attached::End(end) => Some(end),
            Attached::Nothing | Attached::Records(_) => None,
        };
        let receipts = offsets.zip(items).zip(0..).map(|((offset, item), index)| {
            if reused.binary_search(&index).is_ok() {
                return Err(Error::IdReused { offset });
            }
            Ok(Receipt::new(offset, item.id.is_some(), &mut end))
        });
        let results = match (&submissions[..], &refusal) {
            ([Queued(Submission::Batch(..), ..)], Some(_)) => Vec::new(),
            ([Queued(Submission::Batch(..), ..)], None) => {
                vec![receipts.collect::<Result<_, _>>().map(Delivery::Batch)]
            }
            _ => receipts
                .map(|receipt| receipt.map(Delivery::Item))
                .collect(),
        };
        return Ok((results, refusal.map(Error::from)));
    }
}
