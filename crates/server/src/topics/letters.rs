//! Moves dead letters to their own topic, and searches it for those that have been neither retried
//! nor discarded.

use {
    super::{
        TopicServer, agenda::INTERVAL, pending::first_page, reading::PAGE_BYTES, replica::Replica,
        scanning::MAX_PAGES,
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik_collections::state::Raw,
    mosaik_peers::util::inspection::problem_kind,
    mosaik_state::work::{Stage, Standing},
    mosaik_storage::segments::Record,
    mosaik_topics::{
        Error, MAX_HEADER_BYTES, MAX_ITEM_BYTES,
        state::{
            Annex, Burial, Closed, DEAD, Draft, Letter, Note, Operation, Origin, Place, Settings,
            hash,
        },
        wire::{Refusal, Seek},
    },
    tokio::time::Instant,
};

/// How long moving dead letters may fail before that is reported. Creating their topic normally
/// takes less.
const REPORT_DELAY: Duration = Duration::from_secs(15);

/// A dead letter that has been neither retried nor discarded.
pub(super) struct Open {
    pub(super) letter: Letter,
    pub(super) offset: u64,
    pub(super) key: Vec<u8>,
    pub(super) standing: Standing,
    /// The item as its topic had it.
    pub(super) record: Bytes,
}

/// A part of the topic of dead letters.
#[derive(Default)]
pub(super) struct Search {
    pub(super) open: Vec<Open>,
    /// The end of the range that has been searched.
    pub(super) next: Letter,
    /// The offset at which the search is to end.
    pub(super) end: u64,
}

impl Search {
    pub(super) fn rest(&self) -> Option<u64> {
        Some(self.next.offset).filter(|next| *next < self.end)
    }
}

impl Open {
    fn of(letter: Letter, record: &Record<'_>, group: &str) -> Option<Self> {
        let Note { origin, annex } = Note::decode(record.note);
        let origin = origin.filter(|origin| origin.group == group)?;
        let note = Note {
            origin: None,
            annex: Annex {
                time: None,
                worker: None,
                ..annex
            },
        };
        let mut original = Vec::new();
        Record {
            offset: origin.offset,
            time: annex.time.unwrap_or(record.time),
            note: &note.encode(),
            ..*record
        }
        .encode(0, &mut original);
        Some(Self {
            letter,
            offset: origin.offset,
            key: record.key.to_vec(),
            standing: Standing {
                stage: Stage::Dead,
                attempts: origin.deliveries,
                worker: annex.worker.map(str::to_owned),
                error: Some(origin.reason.to_owned()),
                next_try: None,
            },
            record: original.into(),
        })
    }
}

impl TopicServer {
    /// Searches a group's dead letters up to the first page that has open ones. By default, that
    /// covers all of them.
    pub(super) async fn search_letters(
        &self,
        replica: &Replica,
        group: &str,
        from: Option<u64>,
        end: Option<u64>,
    ) -> Result<Search, Refusal> {
        let Some(dead) = self.find(&format!("{}{DEAD}", replica.store.name)).await? else {
            return Ok(Search::default());
        };
        dead.refresh().await?;
        let closed = replica.store.state.read().closed_letters(group);
        let last = dead.store.state.read().end.offset;
        let start = from.map_or(Seek::Time(closed.before.time), |offset| {
            Seek::Offset(offset.min(last))
        });
        let mut search = Search {
            open: Vec::new(),
            next: Letter {
                time: 0,
                offset: dead.seek(start).await?.offset,
            },
            end: end.map_or(last, |end| end.min(last)),
        };
        for _ in 0..MAX_PAGES {
            let Some(offset) = search.rest().filter(|_| search.open.is_empty()) else {
                break;
            };
            let at = Place {
                offset,
                position: 0,
            };
            let page = match dead.page(at, PAGE_BYTES).await {
                Err(Error::Gap { first, .. }) => {
                    search.next.offset = first;
                    continue;
                }
                page => page?.1,
            };
            for record in Record::all(&page).take_while(|record| record.offset < search.end) {
                let letter = Letter {
                    time: record.time,
                    offset: record.offset,
                };
                if !closed.contains(&letter) {
                    search.open.extend(Open::of(letter, &record, group));
                }
                (search.next.time, search.next.offset) = (record.time, record.offset + 1);
            }
        }
        Ok(search)
    }
}

impl Replica {
    pub(super) async fn move_dead_letters(self, host: &TopicServer) -> Option<Duration> {
        let mut failure = None;
        while failure.is_none()
            && self.log.group.is_leader()
            && !self.store.state.read().is_importing()
            && let Some((group, letters, closed)) = self.dead_letters()
        {
            failure = Box::pin(self.move_letters(host, group, letters, &closed))
                .await
                .err();
        }
        let failing_since = {
            let since = &mut self.store.progress.lock().letters_failing_since;
            *since = failure.as_ref().and(since.or_else(|| Some(Instant::now())));
            *since
        };
        let detail = failure
            .filter(|_| failing_since.is_some_and(|at| at.elapsed() > REPORT_DELAY))
            .map(|refusal| {
                format!(
                    "dead letters cannot be moved to their topic: {}",
                    Error::from(refusal)
                )
            });
        self.show(
            problem_kind::STUCK_DEAD_LETTERS,
            false,
            detail,
            "Remove the cause. Until then, they count as unacknowledged.",
        );
        failing_since.and(Some(INTERVAL))
    }

    /// Returns a group's next dead letters, with the letters that it had closed at the same moment.
    fn dead_letters(&self) -> Option<(String, Vec<Burial>, Closed)> {
        let state = self.store.state.read();
        state.groups.iter().find_map(|(name, group)| {
            let letters = first_page(group.dead(), 2 * MAX_ITEM_BYTES, |letter| letter.grant.size);
            (!letters.is_empty()).then(|| (name.clone(), letters, state.closed_letters(name)))
        })
    }

    /// Returns the id under which to publish a dead letter to this topic. Tokens restart after an
    /// import, so `id` may belong to an earlier letter. If that letter is closed, or of another
    /// item, this derives another id, so that the new one does not count as a repeat.
    async fn letter_id(
        &self,
        mut id: u128,
        item: &Record<'_>,
        closed: &Closed,
    ) -> Result<u128, Error> {
        loop {
            let Some(offset) = self.store.state.read().offset_of(Some(id)) else {
                return Ok(id);
            };
            let at = Place {
                offset,
                position: 0,
            };
            let page = self.page_or_nothing(at, 1).await?;
            let earlier = Record::decode(&page)
                .filter(|record| (record.key, record.value) == (item.key, item.value))
                .map(|record| Letter {
                    time: record.time,
                    offset,
                });
            if earlier.is_some_and(|letter| !closed.contains(&letter)) {
                return Ok(id);
            }
            id = hash(&id.to_le_bytes());
        }
    }

    /// Publishes a group's dead letters to their topic, and then removes them from its window.
    async fn move_letters(
        &self,
        host: &TopicServer,
        group: String,
        letters: Vec<Burial>,
        closed: &Closed,
    ) -> Result<(), Refusal> {
        let target = host.create(&format!("{}{DEAD}", self.store.name)).await?;
        target.refresh().await?;
        if !target.store.state.read().exists {
            let checked = target.store.state.read().settings.rules.clone();
            target
                .commit(Operation::Found {
                    declared: Settings::default(),
                    checked,
                })
                .await?;
        }
        let types = self.store.state.read().types.clone();
        for one in types {
            if !target.store.state.read().knows(one.fingerprint) {
                let after = target.store.state.read().types_version;
                target.commit(Operation::Declare(one, after)).await?;
            }
        }
        let (mut drafts, mut moved) = (Vec::new(), Vec::new());
        for Burial {
            grant,
            token,
            reason,
            worker,
        } in letters
        {
            let mut note = Note {
                origin: Some(Origin {
                    group: &group,
                    offset: grant.at.offset,
                    deliveries: grant.deliveries,
                    reason: &reason,
                }),
                annex: Annex::EMPTY,
            };
            // Derive the id from the letter, because a new leader may move the same letter again.
            let id = hash(&[&token.to_le_bytes()[..], &note.encode()].concat());
            let item = self.granted(&group, &[grant]).await?;
            if let Some(record) = Record::decode(&item) {
                note.annex = Annex {
                    time: Some(record.time),
                    worker: worker.as_deref(),
                    ..Note::decode(record.note).annex
                };
                // Truncate oversized headers, so that one forged item cannot block the rest.
                let headers = note.annex.headers.0;
                note.annex.headers = Raw(&headers[..headers.len().min(MAX_HEADER_BYTES)]);
                let draft = Draft {
                    id: Some(target.letter_id(id, &record, closed).await?),
                    schema: record.schema,
                    key: Raw(record.key),
                    note: Raw(&note.encode()),
                    value: Raw(record.value),
                };
                draft.encode_due(None, &mut drafts);
            }
            moved.push((grant.at.offset, token));
        }
        target
            .commit(Operation::Append(drafts.into(), None))
            .await?;
        self.commit(Operation::Buried(group, moved)).await
    }
}
