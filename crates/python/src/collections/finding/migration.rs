//! [`Migration`]: opens a map or queue that has a predecessor.
//!
//! The library converts entries on its own threads, which must not call Python. Each entry therefore goes to the
//! thread that waits for the handle, as an [`OldEntry`].

use {
    super::{
        Choice, Client, Settings, Wanted, advised, queue_type, stranded, unserved,
        with_usual_voters,
    },
    crate::{
        codec::{Codec, Data},
        failure::{Failure, Result},
        node::Node,
        operation::Operation,
        runtime::Owned,
        settings::settings,
    },
    core::sync::atomic::{AtomicBool, Ordering},
    futures::FutureExt,
    mosaik::{
        collections::{
            CollectionConfig,
            dynamic::{CollectionType, Search},
        },
        dynamic::Value,
    },
    pyo3::prelude::*,
    std::sync::{Arc, OnceLock},
    tokio::{
        runtime::Handle,
        sync::{Mutex, mpsc, oneshot},
        time::timeout,
    },
    tokio_util::sync::CancellationToken,
};

type Converted = core::result::Result<(Value, Value), String>;
type Convert = Box<dyn Fn(Value, Value) -> Converted + Send + Sync>;
/// The index of the key's codec, the key, the value, and where the result goes.
type Request = (usize, Data, Data, OldEntry);

settings! {
    struct Options {
        is_queue: bool,
        converts: bool,
        changing_meaning: bool,
        allow_missing_predecessor: bool,
    }
}

/// The old collection, and how its entries are converted.
pub(in crate::collections) struct Source {
    wanted: Wanted,
    settings: Settings,
    options: Options,
    sender: mpsc::Sender<Request>,
    requests: Mutex<mpsc::Receiver<Request>>,
    has_progressed: AtomicBool,
    /// Cancelled when the handle is open, or has failed to open.
    pub(super) ended: CancellationToken,
}

#[pyclass(frozen)]
pub(crate) struct Migration(Owned<Arc<Source>>);

impl Migration {
    pub(in crate::collections) fn source(&self) -> Arc<Source> {
        Arc::clone(&self.0)
    }
}

#[pymethods]
impl Migration {
    #[new]
    fn new(key: &Codec, value: &Codec, settings: Settings, options: Options) -> Result<Self> {
        let of = if options.is_queue {
            queue_type
        } else {
            CollectionType::map
        };
        let (sender, requests) = mpsc::channel(1);
        Ok(Self(Owned::new(Arc::new(Source {
            wanted: Wanted::keyed(key, value, of)?.with_version(settings.version),
            settings,
            options,
            sender,
            requests: Mutex::new(requests),
            has_progressed: AtomicBool::new(false),
            ended: CancellationToken::new(),
        }))))
    }

    /// Waits for an entry to convert. The result is `None` once opening has ended.
    fn next(&self, node: &Node) -> Operation {
        let source = self.source();
        node.read("the migration", async move {
            let mut requests = source.requests.lock().await;
            let request = source.ended.run_until_cancelled(requests.recv()).await;
            Ok(request.flatten())
        })
    }
}

#[pyclass]
pub(crate) struct OldEntry(Option<oneshot::Sender<Converted>>);

impl OldEntry {
    fn answer(&mut self, converted: Converted) {
        if let Some(reply) = self.0.take() {
            // Another node may have completed the migration.
            let _ = reply.send(converted);
        }
    }
}

#[pymethods]
impl OldEntry {
    fn replace(&mut self, key: Data, value: Data) {
        self.answer(Ok((key.0, value.0)));
    }

    fn fail(&mut self, reason: String) {
        self.answer(Err(reason));
    }
}

impl Source {
    fn conversion(self: &Arc<Self>, key_form: usize) -> Convert {
        let (source, runtime) = (Arc::clone(self), Handle::current());
        Box::new(move |key, value| {
            source.has_progressed.store(true, Ordering::Relaxed);
            let (reply, answer) = oneshot::channel();
            let request = (key_form, Data(key), Data(value), OldEntry(Some(reply)));
            let answer = async {
                // The source owns the receiver.
                let _ = source.sender.send(request).await;
                answer.await
            };
            match runtime.block_on(source.ended.run_until_cancelled(answer)) {
                Some(Ok(converted)) => converted,
                _ => Err("the program has stopped waiting for the migration".to_owned()),
            }
        })
    }

    fn config(
        self: &Arc<Self>,
        settings: &Settings,
        old: &Choice,
        new: &CollectionType,
    ) -> CollectionConfig {
        let key_form = self.wanted.key_form(&old.0).unwrap_or(0);
        let mut config = settings.config().migrating_dynamically(
            &self.wanted.shaped(old.0.clone()),
            self.settings.config().with_found_voters(old.1, old.2),
            new,
            self.options.converts.then(|| self.conversion(key_form)),
        );
        if self.options.changing_meaning {
            config = config.changing_meaning();
        }
        if self.options.allow_missing_predecessor {
            config = config.allow_missing_predecessor();
        }
        config
    }

    /// Returns the old and the new collection. `own` is the old one if no peer shows it.
    fn choose(
        &self,
        wanted: &Wanted,
        settings: &Settings,
        [before, after]: [&Search; 2],
        own: &CollectionType,
    ) -> Result<(Choice, Choice)> {
        let successor = |(of, min, max): &Choice| {
            let of = of.retyped(wanted.keys.first(), wanted.value.as_ref());
            (of.with_version(wanted.new.version()), *min, *max)
        };
        let mut found = before.results();
        // A migration that has begun has closed the old collection.
        for it in &mut found {
            it.is_closed = false;
        }
        let mut all: Vec<_> = self.wanted.candidates(found).collect();
        all.retain(|it| {
            self.wanted.allows(&it.0) && self.settings.group(it) != settings.group(&successor(it))
        });
        if all.len() > 1 {
            return Err(Failure::invalid(format_args!(
                "migrating_from fits several collections named {:?}; state the old types, which `mosaik ls` shows",
                settings.name
            )));
        }
        let old = all.pop().unwrap_or_else(|| with_usual_voters(own));
        // After the migration, only the new collection shows what the hints leave open.
        let (mut found, from) = (after.results(), self.settings.group(&old));
        found.retain(|it| !it.is_unwritten && it.group != Some(from));
        found.retain(|it| {
            it.collection_type
                .as_ref()
                .is_some_and(|of| wanted.allows(of))
        });
        let new = wanted
            .among(&settings.name, found)?
            .unwrap_or_else(|| successor(&old));
        Ok((old, new))
    }

    pub(super) async fn migrate<C: Client>(
        self: &Arc<Self>,
        wanted: &Wanted,
        node: &Node,
        settings: &Settings,
        search: &Search,
    ) -> Result<(C, Choice)> {
        let (before, groups) = (self.wanted.search(node, &self.settings)?, OnceLock::new());
        let connecting = async {
            before.settled().await;
            search.settled().await;
            let own = self.wanted.own(node, &self.settings).await?;
            let (old, new) = self.choose(wanted, settings, [&before, search], own)?;
            let group = settings.group(&new);
            groups.get_or_init(|| (self.settings.group(&old), group));
            let config = self.config(settings, &old, &wanted.shaped(new.0.clone()));
            let (client, replica) = wanted.open::<C>(node, settings, config, new.clone())?;
            tokio::select! {
                biased;
                why = stranded(node, group), if settings.keep => return Err(why?),
                online = client.online() => online.map_err(advised)?,
            }
            if let Some(replica) = replica {
                node.keep(replica)?;
            }
            Ok::<_, Failure>((client, new))
        };
        let mut connecting = connecting.boxed();
        let is_closed = |search: &Search, group| {
            search
                .results()
                .iter()
                .any(|it| it.is_closed && it.group == Some(group))
        };
        loop {
            if let Ok(connected) = timeout(settings.timeout.0, &mut connecting).await {
                return connected;
            }
            // Giving up during the copy would leave both collections closed.
            let is_copying = groups
                .get()
                .is_some_and(|(old, new)| is_closed(&before, *old) && is_closed(search, *new));
            if !self.has_progressed.swap(false, Ordering::Relaxed) && !is_copying {
                return unserved(node, settings, search, false).map_err(|mut failure| {
                    failure.message += ". The log says what the migration waits for";
                    failure.having_run(None)
                });
            }
        }
    }
}
