//! The saved form of a log's table.
//!
//! An own group saves its topic's state, after the byte `CLOSED` if it is closed. A shared log
//! saves the byte `SHARED` and records, each after its length as a little-endian `u64`: the
//! [`Head`], and for each topic its label with its unwritten records, and then its state. After a
//! split, the byte is `SPLIT`, and a record with the sealed topics follows the head.

use {
    super::{
        super::{
            files::Part,
            store::{Pending, Saved},
        },
        Label, Table,
        table::Content,
    },
    core::sync::atomic::Ordering,
    mosaik_state::{
        cluster::Generation,
        parts::{read_value, write_value},
    },
    mosaik_topics::state::State,
    serde::{Deserialize, Serialize},
    std::io::{self, Read, Write},
};

/// These differ from the first byte of every [`Saved`] state.
const CLOSED: u8 = 0x80;
const SHARED: u8 = 0x81;
const SPLIT: u8 = 0x82;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Head {
    horizon: Generation,
    arriving: Vec<(Label, Vec<u8>)>,
    topics: u64,
    #[serde(skip)]
    leavers: Vec<(Label, u16)>,
}

pub(super) enum Snapshot {
    Own { topic: Pending, is_closed: bool },
    Shared(Head, Vec<(Label, Pending)>),
}

impl Snapshot {
    /// Writes the snapshot, and syncs the topics' files. The snapshot replaces the log entries that
    /// were the items' only durable copy.
    pub(super) fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        match self {
            Self::Own { topic, is_closed } => {
                let saved = topic.saved();
                topic.store.files.sync()?;
                if *is_closed {
                    out.write_all(&[CLOSED])?;
                }
                saved.write(out)
            }
            Self::Shared(head, topics) => {
                let is_split = !head.leavers.is_empty();
                out.write_all(&[if is_split { SPLIT } else { SHARED }])?;
                write_value(out, head)?;
                if is_split {
                    write_value(out, &head.leavers)?;
                }
                for (label, topic) in topics {
                    let saved = topic.saved();
                    write_value(out, &(label, topic.store.files.sync_or_return(saved.end)?))?;
                    saved.write_framed(out)?;
                }
                Ok(())
            }
        }
    }
}

impl Table {
    pub(super) fn freeze(&self) -> Snapshot {
        if let Some(store) = &self.own {
            return Snapshot::Own {
                topic: store.freeze(),
                is_closed: store.is_closed.load(Ordering::Acquire),
            };
        }
        let content = self.content.read();
        let mut leavers: Vec<_> = content.leavers.values().cloned().collect();
        leavers.sort_by_cached_key(|(label, _)| (label.name.clone(), label.generation.index));
        let head = Head {
            horizon: content.horizon,
            arriving: content.arriving.values().cloned().collect(),
            topics: content.topics.len() as u64,
            leavers,
        };
        let topics = content.topics.values();
        let topics = topics.map(|store| (store.label.lock().clone(), store.freeze()));
        Snapshot::Shared(head, topics.collect())
    }

    pub(super) fn clear(&self) {
        match self.own {
            Some(_) => self.replace_own(State::default(), false),
            None => self.replace_shared(Head::default(), Vec::new()),
        }
    }

    pub(in crate::topics) fn restore(&self, from: &mut dyn Read) -> io::Result<()> {
        if self.own.is_some() {
            let mut bytes = Vec::new();
            from.read_to_end(&mut bytes)?;
            let closed = bytes.strip_prefix(&[CLOSED]);
            self.replace_own(Saved::read(closed.unwrap_or(&bytes))?, closed.is_some());
            return Ok(());
        }
        let mut format = [0];
        from.read_exact(&mut format)?;
        if format != [SHARED] && format != [SPLIT] {
            return Err(io::Error::other(
                "the shared log was saved by a later version of mosaik",
            ));
        }
        let (mut head, mut topics) = (read_value::<Head>(from)?, Vec::new());
        if format == [SPLIT] {
            head.leavers = read_value(from)?;
        }
        for _ in 0..head.topics {
            let (label, tail) = read_value(from)?;
            topics.push((label, tail, Saved::read_framed(from)?));
        }
        self.replace_shared(head, topics);
        Ok(())
    }

    fn replace_own(&self, state: State, is_closed: bool) {
        self.mark_replaced();
        if let Some(store) = &self.own {
            store.replace(state, Vec::new());
            store.is_closed.store(is_closed, Ordering::Release);
            store.wake();
        }
        self.mark_replaced();
    }

    /// Replaces the content of a shared log. Reuses the stores of the topics that remain, because
    /// they know which files are intact.
    fn replace_shared(&self, head: Head, topics: Vec<(Label, Vec<Part>, State)>) {
        self.mark_replaced();
        let (mut remaining, mut added) = (self.content.read().topics.clone(), Vec::new());
        let mut new = Content::default();
        for (label, tail, state) in topics {
            match self
                .by_key(&label.key)
                .filter(|store| store.name == label.name)
            {
                Some(store) => {
                    remaining.remove(&label.name);
                    *store.label.lock() = label;
                    store.replace(state, tail);
                    new.insert(store);
                }
                None => added.push((label, tail, state)),
            }
        }
        // Keep the files of the other topics, which a later command or snapshot may bring back.
        for store in remaining.into_values() {
            store.retire();
            store.files.close();
            self.departed.lock().push(store);
        }
        for (label, tail, state) in added {
            let (store, _) = self.create(label);
            store.replace(state, tail);
            new.insert(store);
        }
        let leavers = head.leavers.into_iter();
        new.leavers = leavers.map(|leaver| (leaver.0.key, leaver)).collect();
        for store in new.topics.values() {
            let is_sealed = new.leavers.contains_key(&store.label.lock().key);
            store.is_closed.store(is_sealed, Ordering::Release);
        }
        let arriving = head.arriving.into_iter();
        new.arriving = arriving.map(|pair| (pair.0.name.clone(), pair)).collect();
        let mut content = self.content.write();
        (new.horizon, new.revision) = (head.horizon, content.revision + 1);
        *content = new;
        drop(content);
        // A read that was answered just before may have marked the table as current meanwhile.
        self.mark_replaced();
    }
}

mosaik_peers::util::pinned::shapes!("snapshots of shared logs": Head, Label, Part);
