//! One table of every kind of object that has values, with and without a replica.
#![cfg_attr(not(unix), allow(dead_code, reason = "most of its tests need backups"))]

use {
    crate::support::within,
    core::{cell::OnceCell, fmt::Display, future::ready, time::Duration},
    futures::{
        FutureExt, TryStreamExt,
        future::{LocalBoxFuture, join_all},
    },
    mosaik::{
        CollectionConfig, Network,
        collections::{self, Cell, Map, Once, PriorityQueue, Set},
        topics::{self, Start, Topic},
    },
    std::rc::Rc,
    testkit::seconds,
    tokio::time::sleep,
};

pub(super) type Texts = Map<u8, String>;
pub(super) type Jobs = PriorityQueue<u8, u8, String>;
type Outcome = Result<Option<String>, String>;

const PAUSE: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug)]
pub(super) enum Action {
    Read,
    Write(&'static str),
    Clear,
}

pub(super) struct Handle {
    pub(super) name: &'static str,
    run: Box<dyn Fn(Action) -> LocalBoxFuture<'static, Outcome>>,
}

fn text(error: impl Display) -> String {
    error.to_string()
}

macro_rules! handle {
    ($name:expr, $open:expr, |$it:ident, $value:ident| $write:expr, $read:expr, $clear:expr) => {{
        let shared = Rc::new($open);
        let run = move |action: Action| {
            let $it = Rc::clone(&shared);
            async move {
                match action {
                    Action::Read => $read.map_err(text),
                    Action::Write(value) => {
                        let $value = value.to_owned();
                        $write.await.map(|_| None).map_err(text)
                    }
                    Action::Clear => $clear.await.map(|_| None).map_err(text),
                }
            }
            .boxed_local()
        };
        Handle {
            name: $name,
            run: Box::new(run),
        }
    }};
}

pub(super) fn version(number: u32) -> CollectionConfig {
    CollectionConfig::default().with_version(number)
}

async fn last_item(topic: &Topic<String>) -> Result<Option<String>, topics::Error> {
    match topic.status().await {
        Err(topics::Error::NotFound) => return Ok(None),
        status => drop(status?),
    }
    let (mut reader, mut last) = (topic.reader(Start::First).until_end(), None);
    while let Some(item) = reader.next().await? {
        last = Some(item.into_value());
    }
    Ok(last)
}

/// Handles that act together. Each has an object of its own.
pub(super) struct Kinds(pub(super) Vec<Handle>);

impl Kinds {
    pub(super) fn collections(node: &Network, config: &CollectionConfig) -> Self {
        macro_rules! replica {
            ($name:expr, $kind:ty, |$it:ident, $value:ident| $write:expr, $read:expr, $clear:expr) => {
                handle!(
                    $name,
                    <$kind>::writer_with_config(node, $name, config.clone()),
                    |$it, $value| $write,
                    $it.refreshed().await.map(|_| $read),
                    $clear
                )
            };
        }
        macro_rules! client {
            ($name:expr, $kind:ty, |$it:ident, $value:ident| $write:expr, $read:expr) => {
                handle!(
                    $name,
                    <$kind>::client_with_config(node, $name, config.clone()),
                    |$it, $value| $write,
                    $read.await,
                    $it.clear()
                )
            };
        }
        Self(vec![
            replica!(
                "map",
                Texts,
                |it, value| it.insert(0, value),
                it.get(&0),
                it.clear()
            ),
            replica!(
                "set",
                Set<String>,
                |it, value| it.insert(value),
                it.iter().max(),
                it.clear()
            ),
            replica!(
                "vec",
                collections::Vec<String>,
                |it, value| it.push_back(value),
                it.iter().max(),
                it.clear()
            ),
            replica!(
                "cell",
                Cell<String>,
                |it, value| it.set(value),
                it.get(),
                it.clear()
            ),
            replica!(
                "once",
                Once<String>,
                |it, value| it.set(value),
                it.get(),
                ready(Err::<u8, _>("it cannot be cleared"))
            ),
            replica!(
                "queue",
                Jobs,
                |it, value| it.insert(0, 0, value),
                it.get(&0),
                it.clear()
            ),
            client!(
                "remote-map",
                Texts,
                |it, value| it.insert(0, value),
                it.get(&0)
            ),
            client!(
                "remote-set",
                Set<String>,
                |it, value| it.insert(value),
                it.entries().try_next()
            ),
            client!(
                "remote-cell",
                Cell<String>,
                |it, value| it.set(value),
                it.get()
            ),
            client!(
                "remote-queue",
                Jobs,
                |it, value| it.insert(0, 0, value),
                it.get(&0)
            ),
        ])
    }

    pub(super) fn all(node: &Network) -> Self {
        let mut all = Self::collections(node, &CollectionConfig::default());
        let topic = Topic::<String>::new(node, "topic").with_timeout(seconds(3));
        all.0.push(handle!(
            "topic",
            (topic, OnceCell::<topics::Publisher<String>>::new()),
            |it, value| it.1.get_or_init(|| it.0.publisher()).publish(value).send(),
            Box::pin(last_item(&it.0)).await,
            ready(Err::<u8, _>("it cannot be cleared"))
        ));
        all
    }

    pub(super) fn only(mut self, wanted: fn(&str) -> bool) -> Self {
        self.0.retain(|it| wanted(it.name));
        self
    }

    /// Repeats `action` on each handle until the expected result, or an error with the expected text. Any other success panics.
    async fn expect(&self, action: Action, expected: Result<Option<&str>, &str>) {
        join_all(self.0.iter().map(|handle| async move {
            let (what, mut last) = (format!("{action:?} on {}", handle.name), String::new());
            within(&what, async {
                loop {
                    match (handle.run)(action).await {
                        Ok(found) => {
                            assert_eq!(Ok(found.as_deref()), expected, "{what}");
                            break;
                        }
                        Err(why) if expected.is_err_and(|text| why.contains(text)) => break,
                        Err(why) if why == last => sleep(PAUSE).await,
                        Err(why) => {
                            eprintln!("{what}: {why}");
                            last = why;
                        }
                    }
                }
            })
            .await;
        }))
        .await;
    }

    pub(super) async fn write(&self, value: &'static str) {
        self.expect(Action::Write(value), Ok(None)).await;
    }

    pub(super) async fn clear(&self) {
        self.expect(Action::Clear, Ok(None)).await;
    }

    pub(super) async fn have(&self, value: Option<&str>) {
        self.expect(Action::Read, Ok(value)).await;
    }

    pub(super) async fn refuse(&self, action: Action, text: &str) {
        self.expect(action, Err(text)).await;
    }
}

/// Checks that `operation` fails with an error that contains `text`.
pub(super) fn fails<T, E: Display>(
    text: &str,
    operation: impl Future<Output = Result<T, E>>,
) -> impl Future<Output = ()> {
    let operation = Box::pin(operation);
    async move {
        let error = within(text, operation)
            .await
            .err()
            .map(|it| format!("{it}"));
        assert!(
            error.as_ref().is_some_and(|it| it.contains(text)),
            "{text}: {error:?}"
        );
    }
}
