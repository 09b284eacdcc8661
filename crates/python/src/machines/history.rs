//! [`History`]: reads the commands that a machine has applied.

use {
    super::{Shared, read_as},
    crate::{
        codec::Data,
        failure::{Failure, Result},
        node::Node,
        operation::Operation,
        runtime::Owned,
    },
    mosaik::{
        dynamic::Value,
        machines::{self, Since},
    },
    pyo3::prelude::*,
    std::{sync::Arc, time::UNIX_EPOCH},
    tokio::sync::Mutex,
};

pub(super) struct Options {
    pub(super) since: Since,
    pub(super) shard: Option<usize>,
    pub(super) key: Option<String>,
    /// The sender, and the variant.
    pub(super) filters: [Option<String>; 2],
    pub(super) follows: bool,
}

/// The other fields as JSON, the command, and its outcome.
type Recorded = (String, Data, Option<Data>);

struct Reading {
    machine: Arc<Owned<Shared>>,
    options: Options,
    /// Opened by the first call.
    reader: Mutex<Option<machines::History>>,
}

impl Reading {
    async fn open(&self) -> Result<machines::History> {
        let Options {
            since,
            shard,
            key,
            filters: [sender, variant],
            follows,
        } = &self.options;
        let mut client = self.machine.shard(key.clone()).await?;
        if let Some(index) = *shard {
            let shards = client.shards().await?;
            let why = format!("the shards are numbered from 0 to {}", shards.len() - 1);
            client = shards
                .into_iter()
                .nth(index)
                .ok_or_else(|| Failure::invalid(why))?;
        }
        let history = client.history().from(*since);
        let history = sender
            .iter()
            .fold(history, |history, sender| history.by(sender));
        let history = variant
            .iter()
            .fold(history, |history, variant| history.named(variant));
        Ok(if *follows { history.follow() } else { history })
    }

    async fn next(&self) -> Result<Option<Recorded>> {
        let reader = match &mut *self.reader.lock().await {
            Some(reader) => reader.next().await,
            unopened => unopened.insert(self.open().await?).next().await,
        };
        let Some(recorded) = reader? else {
            return Ok(None);
        };
        let mut fields = recorded.into_fields();
        let mut take = |name| fields.extract_if(.., |(own, _)| own == name).next();
        let (command, outcome) = (take("command"), take("outcome"));
        let (_, command) = command.expect("a record has a command");
        let commands = &self.machine.commands;
        let command = match &commands.request_hint {
            Some(hint) => read_as(hint, &command)?,
            None => command,
        };
        let outcome = outcome
            .map(|(_, outcome)| commands.read(outcome))
            .transpose()?;
        Ok(Some((
            Value::Struct(fields).to_json(),
            Data(command),
            outcome,
        )))
    }
}

#[pyclass(frozen)]
pub(crate) struct History {
    node: Node,
    reading: Arc<Owned<Reading>>,
}

impl History {
    pub(super) fn new(node: &Node, machine: &Arc<Owned<Shared>>, options: Options) -> Self {
        let reading = Reading {
            machine: Arc::clone(machine),
            options,
            reader: Mutex::default(),
        };
        Self {
            node: node.clone(),
            reading: Arc::new(Owned::new(reading)),
        }
    }
}

#[pymethods]
impl History {
    fn next(&self) -> Operation {
        let reading = Arc::clone(&self.reading);
        self.node
            .read("a command", async move { reading.next().await })
    }

    /// Returns the time in Unix seconds up to which the history is known to lack commands.
    fn begins_after(&self) -> Option<f64> {
        let time = self
            .reading
            .reader
            .try_lock()
            .ok()?
            .as_ref()?
            .begins_after()?;
        Some(time.duration_since(UNIX_EPOCH).ok()?.as_secs_f64())
    }
}
