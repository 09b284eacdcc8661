//! Decides which collection a name stands for.
//!
//! Types and voter limits are part of a collection's id, so a wrong guess would open a second, empty one. Whatever
//! the program does not state is therefore taken from the collection that exists.

pub(super) mod migration;

use {
    crate::{
        codec::Codec,
        failure::{Failure, Kind, Result},
        node::Node,
        operation::Seconds,
        settings::settings,
        tickets::{Validator, require},
    },
    core::{any::Any, pin::pin, time::Duration},
    futures::FutureExt,
    mosaik::{
        GroupId, Network,
        collections::{
            CollectionConfig, Error,
            dynamic::{
                CollectionType, DynamicMap, DynamicMapClient, DynamicQueue, DynamicQueueClient,
                Found, Search,
            },
        },
        dynamic::{Shape, Value},
        groups::ConsensusConfig,
        inspect::problem_kind,
        network::{Secret, control},
    },
    pyo3::Py,
    std::{path::Path, sync::Arc},
    tokio::time::{Instant, sleep, timeout},
};

/// How often an open handle looks for another collection of its name.
const REVIEW_INTERVAL: Duration = Duration::from_millis(500);

settings! {
    pub(super) struct Settings {
        name: String,
        version: Option<u32>,
        keep: bool,
        min_voters: Option<u32>,
        secret: Option<String>,
        require_ticket: Vec<Validator>,
        require_writer_ticket: Vec<Validator>,
        timeout: Seconds,
    }
}

pub(super) type Opened<T> = core::result::Result<T, Error<()>>;

pub(super) trait Client: Clone + Send + Sync + 'static {
    type Replica: Any + Send + Sync;

    fn open(
        network: &Network,
        name: &str,
        of: &CollectionType,
        config: CollectionConfig,
    ) -> Opened<Self>;
    fn keep(
        network: &Network,
        name: &str,
        of: &CollectionType,
        config: CollectionConfig,
    ) -> Opened<Self::Replica>;
    fn online(&self) -> impl Future<Output = Opened<()>> + Send;
    fn is_empty(&self) -> impl Future<Output = Opened<bool>> + Send;

    fn has_new_meaning(&self) -> bool {
        false
    }
}

macro_rules! dynamic_clients {
    ($($client:ty => $replica:ty),*) => {$(
        impl Client for $client {
            type Replica = $replica;

            fn open(
                network: &Network,
                name: &str,
                of: &CollectionType,
                config: CollectionConfig,
            ) -> Opened<Self> {
                Self::open(network, name, of, config)
            }

            fn keep(
                network: &Network,
                name: &str,
                of: &CollectionType,
                config: CollectionConfig,
            ) -> Opened<$replica> {
                <$replica>::open(network, name, of, config)
            }

            async fn online(&self) -> Opened<()> {
                self.online().await
            }

            fn has_new_meaning(&self) -> bool {
                self.has_new_meaning()
            }

            async fn is_empty(&self) -> Opened<bool> {
                Ok(self.len().await? == 0)
            }
        }
    )*};
}

dynamic_clients!(DynamicMapClient => DynamicMap, DynamicQueueClient => DynamicQueue);

/// The collections that a program's hints allow.
pub(super) struct Wanted {
    /// The collection to create if there is none.
    new: CollectionType,
    /// The ids that the same hints give if their unions are nested.
    nested: Vec<CollectionType>,
    /// The shape of the keys' hint, if there is one, and those of its nested codecs. Keys are compared by their bytes, and a
    /// value can fit several members of a union, so only the codec that stored a key is sure to find it.
    keys: Vec<Shape>,
    value: Option<Shape>,
    version: Option<u32>,
    min_voters: Option<u32>,
}

/// A type, and the voter limits.
type Choice = (CollectionType, u32, u32);

fn with_usual_voters(of: &CollectionType) -> Choice {
    let usual = ConsensusConfig::default();
    (of.clone(), usual.min_voters, usual.max_voters)
}

pub(super) fn queue_type(key: &Shape, value: &Shape) -> CollectionType {
    CollectionType::queue(&shape::<i64>(), key, value)
}

fn shape<T: mosaik::Datum>() -> Shape {
    Shape::clone(&Shape::of::<T>().expect("the built-in types have shapes"))
}

impl From<CollectionType> for Wanted {
    fn from(new: CollectionType) -> Self {
        Self {
            new,
            nested: Vec::new(),
            keys: Vec::new(),
            value: None,
            version: None,
            min_voters: None,
        }
    }
}

impl Wanted {
    /// `of` gives the collection's type for the shapes of its keys and values.
    pub(super) fn keyed(
        key: &Codec,
        value: &Codec,
        of: fn(&Shape, &Shape) -> CollectionType,
    ) -> Result<Self> {
        let codecs = [key].into_iter().chain(key.nested.iter().map(Py::get));
        let hinted = codecs
            .filter_map(|it| it.stored_shape().transpose())
            .collect::<Result<Vec<_>>>()?;
        let value = value.stored_shape()?;
        let keys = hinted.first().cloned().unwrap_or_else(shape::<String>);
        let values = value.clone().unwrap_or_else(shape::<Value>);
        let (new, mut nested) = (of(&keys, &values), Vec::new());
        for form in keys
            .forms()
            .flat_map(|key| values.forms().map(move |value| of(key, value)))
        {
            if form != new && !nested.contains(&form) {
                nested.push(form);
            }
        }
        Ok(Self {
            nested,
            keys: hinted,
            value,
            ..Self::from(new)
        })
    }

    fn with_version(mut self, version: Option<u32>) -> Self {
        let versioned = |of: CollectionType| of.with_version(version.unwrap_or(1));

        self.nested = self.nested.into_iter().map(versioned).collect();
        self.new = versioned(self.new);
        Self { version, ..self }
    }

    fn search(&self, node: &Node, settings: &Settings) -> Result<Search> {
        let secret = settings.secret.as_ref().map(Secret::from);
        if let Some(why) = secret.and_then(|secret| secret.weakness()) {
            return Err(Kind::InvalidValue.of(why));
        }
        node.with(|network| {
            let search = Search::new(network, &*settings.name, settings.config());
            Ok(self.forms().cloned().fold(search, Search::with_hint))
        })
    }

    fn forms(&self) -> impl Iterator<Item = &CollectionType> {
        [&self.new].into_iter().chain(&self.nested)
    }

    /// Returns the collection to open if no peer has one: the form that this node has stored, or else the new one.
    async fn own(&self, node: &Node, settings: &Settings) -> Result<&CollectionType> {
        let directory = node.with(|network| Ok(network.data_dir().map(Path::to_owned)))?;
        let Some(directory) = directory.filter(|_| settings.keep && !self.nested.is_empty()) else {
            return Ok(&self.new);
        };
        let stored = control::status(&directory)
            .await
            .map_err(|why| Kind::Other.of(why))?;
        let is_stored = |form: &&CollectionType| {
            let id = form.group_id(&*settings.name, &settings.config());
            stored.groups.iter().any(|it| it.id == id)
        };
        Ok(self.forms().find(is_stored).unwrap_or(&self.new))
    }

    fn key_form(&self, of: &CollectionType) -> Option<usize> {
        // A key that is a struct or enum is described by its outline and a hash.
        let hash = |of: &CollectionType| {
            Some(
                of.to_string()
                    .split_once('#')?
                    .1
                    .split([' ', ','])
                    .next()?
                    .to_owned(),
            )
        };
        let mut forms = self.keys.iter().map(CollectionType::set);
        forms.position(|form| of.key_outline() == form.key_outline() && hash(of) == hash(&form))
    }

    fn allows(&self, of: &CollectionType) -> bool {
        self.version.is_none_or(|it| it == of.version())
            && (self.keys.is_empty() || self.key_form(of).is_some())
            && (self.value.is_none()
                || self
                    .forms()
                    .any(|it| it.value_outline() == of.value_outline()))
    }

    fn allows_choice(&self, (of, min_voters, _): &Choice) -> bool {
        self.allows(of) && self.min_voters.is_none_or(|stated| stated == *min_voters)
    }

    fn with_own_voters(&self, of: &CollectionType) -> Choice {
        let (of, usual, max_voters) = with_usual_voters(of);
        (of, self.min_voters.unwrap_or(usual), max_voters)
    }

    /// Returns the collections of the wanted kind that are in use.
    fn candidates(&self, found: Vec<Found>) -> impl Iterator<Item = Choice> {
        let kind = |of: &CollectionType| of.to_string().split(' ').next().map(str::to_owned);
        let wanted = kind(&self.new);
        found
            .into_iter()
            .filter(|it| it.group.is_some() && !it.voters.is_empty() && !it.is_closed)
            .filter_map(|it| Some((it.collection_type?, it.min_voters, it.max_voters)))
            .filter(move |it| kind(&it.0) == wanted)
    }

    /// Returns the existing collection to open. Fails if the name is in use, but not by exactly one that is allowed.
    fn among(&self, name: &str, found: Vec<Found>) -> Result<Option<Choice>> {
        let written = found.iter().filter(|it| !it.is_unwritten).cloned();
        let is_unwritten = self.candidates(written.collect()).next().is_none();
        let (mut allowed, others): (Vec<_>, Vec<_>) = self
            .candidates(found)
            .partition(|choice| self.allows_choice(choice));
        let own = self.with_own_voters(&self.new);
        if is_unwritten && allowed.len() > 1 && allowed.contains(&own) {
            if self.value.is_some() {
                return Ok(Some(own));
            }
            // The untyped one is there only because a handle like this one has opened the name.
            allowed.retain(|it| *it != own);
        }
        let listed = |all: &[Choice]| {
            all.iter()
                .map(|it| it.0.to_string())
                .collect::<Vec<_>>()
                .join(" and a ")
        };
        match allowed.len() {
            0 if let Some((_, theirs, _)) = others.iter().find(|other| self.allows(&other.0)) => {
                Err(Kind::WrongType.of(format_args!(
                    "{name:?} exists with min_voters={theirs}. State that number, or none"
                )))
            }
            0 if !others.is_empty() => Err(Kind::WrongType.of(format_args!(
                "{name:?} is a {}, but this program's types make it a {}. State its types and version, \
                 or change them with migrating_from=",
                listed(&others),
                self.new
            ))),
            0 | 1 => Ok(allowed.pop()),
            _ => Err(Failure::invalid(format_args!(
                "{name:?} stands for a {}, whose types or voter limits differ; state the types and \
                 the version, or remove one with `mosaik drop --id`",
                listed(&allowed)
            ))),
        }
    }

    /// Adds the hints' shapes to a type that they allow.
    fn shaped(&self, of: CollectionType) -> CollectionType {
        let key = self.key_form(&of).map(|at| self.keys[at].clone());
        let of = key.into_iter().fold(of, CollectionType::with_key);
        self.value
            .iter()
            .cloned()
            .fold(of, CollectionType::with_declared_value)
    }

    fn open<C: Client>(
        &self,
        node: &Node,
        settings: &Settings,
        config: CollectionConfig,
        (of, min, max): Choice,
    ) -> Result<(C, Option<C::Replica>)> {
        let (of, config) = (self.shaped(of), config.with_found_voters(min, max));
        let config = match settings.min_voters {
            Some(_) => config.with_voters(min, max),
            None => config,
        };
        node.with(|network| {
            let replica = settings
                .keep
                .then(|| C::keep(network, &settings.name, &of, config.clone()))
                .transpose()?;
            Ok((C::open(network, &settings.name, &of, config)?, replica))
        })
    }

    /// Opens the collection, and waits until it answers. Returns the node for the handle's operations, and the
    /// collection's type with the index of its keys' codec.
    pub(super) async fn connect<C: Client>(
        self,
        node: &Node,
        settings: &Settings,
        source: Option<Arc<migration::Source>>,
    ) -> Result<(Node, C, (CollectionType, usize))> {
        let _ending = source.as_ref().map(|it| it.ended.clone().drop_guard());
        let (name, mut wanted) = (settings.name.clone(), self.with_version(settings.version));
        wanted.min_voters = settings.min_voters;
        let search = wanted.search(node, settings)?;
        let (client, choice) = match &source {
            Some(source) => Box::pin(source.migrate::<C>(&wanted, node, settings, &search)).await?,
            None => wanted.find::<C>(node, settings, &search).await?,
        };
        let of = (choice.0.clone(), wanted.key_form(&choice.0).unwrap_or(0));
        Ok((
            node.until(wanted.outdated(name, search, client.clone(), choice)),
            client,
            of,
        ))
    }

    /// Resolves if the collection is empty, and another program has since opened one that the hints allow too. The
    /// handle then had to guess, and would wait in vain or write beside that program.
    async fn outdated(
        self,
        name: String,
        search: Search,
        client: impl Client,
        choice: Choice,
    ) -> Failure {
        // These were passed over on purpose. If one takes the name, the servers refuse this handle.
        let mut unwritten = search.results();
        unwritten.retain(|it| it.is_unwritten);
        let known: Vec<_> = self.candidates(unwritten).collect();
        loop {
            sleep(REVIEW_INTERVAL).await;
            let other = self.candidates(search.results()).find(|other| {
                self.allows_choice(other) && *other != choice && !known.contains(other)
            });
            if let Some((other, ..)) = other
                && client.is_empty().await.unwrap_or(false)
            {
                return Kind::WrongType.of(format_args!(
                    "{name:?} was opened as a {}, but another program now uses it as a {other}, with other \
                     types or voter limits; open it again, and state the same types in both",
                    choice.0
                ));
            }
        }
    }

    async fn find<C: Client>(
        &self,
        node: &Node,
        settings: &Settings,
        search: &Search,
    ) -> Result<(C, Choice)> {
        let (name, started) = (&*settings.name, Instant::now());
        let existing = || self.among(name, search.results());
        // Servers know whether the other collection has content, and refuse the new one if so.
        let current = || {
            existing().or_else(|why| {
                if node.is_client() && why.kind == Kind::WrongType {
                    Ok(None)
                } else {
                    Err(why)
                }
            })
        };
        let other_than = |chosen: Option<Choice>| async move {
            loop {
                if let found @ Some(_) = current()?
                    && found != chosen
                {
                    return Ok::<_, Failure>(found);
                }
                sleep(
                    (started.elapsed() / 4)
                        .clamp(Duration::from_millis(5), Duration::from_millis(250)),
                )
                .await;
            }
        };
        let connecting = async {
            let own = self.own(node, settings).await?;
            let mut settled = pin!(search.settled());
            let early = tokio::select! {
                biased;
                found = other_than(None) => Some(found),
                () = &mut settled => None,
            };
            let mut chosen = match early {
                // Only the registry knows which of the servers' collections has the name.
                Some(_) if search.sees_servers() => {
                    settled.await;
                    current()?
                }
                Some(found) => found?,
                None => current()?,
            };
            loop {
                let choice = chosen.unwrap_or_else(|| self.with_own_voters(own));
                let (client, replica) =
                    self.open::<C>(node, settings, settings.config(), choice.clone())?;
                let group = settings.group(&choice);
                let online = tokio::select! {
                    biased;
                    why = stranded(node, group), if settings.keep => return Err(why?),
                    found = other_than(Some(choice.clone())) => {
                        chosen = found?;
                        continue;
                    }
                    online = client.online() => online,
                };
                if online.is_err()
                    && let Ok(Some(found)) = existing()
                    && found != choice
                {
                    chosen = Some(found);
                    continue;
                }
                online.map_err(|why| existing().err().unwrap_or_else(|| advised(why)))?;
                if self.version.is_none() && client.has_new_meaning() {
                    return Err(Kind::WrongType.of(format_args!(
                        "a migration has changed the meaning of the values in {name:?}; adapt this program, \
                         and then pass version={}",
                        choice.0.version()
                    )));
                }
                if let Some(replica) = replica {
                    node.keep(replica)?;
                }
                return Ok((client, choice));
            }
        };
        // The attempt must outlive the timeout, because its problems end with it.
        let (limit, mut connecting) = (settings.timeout.0, connecting.boxed());
        if let Ok(connected) = timeout(limit, &mut connecting).await {
            return connected;
        }
        let (of, group) = (
            self.new.to_string(),
            settings.group(&self.with_own_voters(&self.new)),
        );
        let reservation = node.with(|network| {
            Ok(mosaik::groups::reservation(
                network.discovery(),
                name.into(),
                &of,
                group,
            ))
        })?;
        if let Some(why) = reservation
            && !node.is_client()
            && (why == mosaik::groups::Reservation::Refused
                || existing()?.is_none() && search.voters_with_other_secret().is_empty())
        {
            return Err(Kind::Unavailable.of(format_args!(
                "no node has served {name:?} within {limit:?}: {why}"
            )));
        }
        unserved(node, settings, search, existing()?.is_some())
    }
}

fn advised(error: Error<()>) -> Failure {
    let mut failure = Failure::from(error);
    if failure.kind == Kind::WrongType {
        failure.message +=
            ". Give new fields a default, or pass a higher version= with migrating_from=";
    }
    failure
}

/// Fails with the reason why opening has timed out.
fn unserved<T>(node: &Node, settings: &Settings, search: &Search, exists: bool) -> Result<T> {
    let (name, limit) = (&*settings.name, settings.timeout.0);
    let problems = node.with(|network| Ok(network.inspect().problems))?;
    let causes = problems
        .iter()
        .filter(|it| it.is_error && it.subject.name == name);
    let bars = [
        problem_kind::STORED_ELSEWHERE,
        problem_kind::SILENT_SEEDS,
        problem_kind::NO_FOUNDER,
    ];
    if let Some(bar) = causes
        .clone()
        .find(|cause| bars.contains(&cause.kind.as_str()))
    {
        return Err(Kind::Unavailable.of(format_args!(
            "no node has served {name:?} within {limit:?}: {}. {}",
            bar.detail, bar.remedy
        )));
    }
    let causes: String = causes
        .flat_map(|it| [it.detail.trim_end_matches('.'), ". "])
        .collect();
    let advice = match (exists, node.is_client()) {
        (true, true) => {
            "With role=\"client\", only servers count. Leave the role out if another program keeps the \
                 data, and pass keep=True if it is in this node's data_dir; see `mosaik inspect`"
        }
        (false, true) if search.voters_with_other_secret().is_empty() => {
            "With role=\"client\", `mosaik server` must run and be ready; see `mosaik inspect`"
        }
        (_, false)
            if !settings.keep
                && search.sees_servers()
                && search.voters_with_other_secret().is_empty() =>
        {
            "`mosaik server` is running, but creates collections only for a Network with role=\"client\"; \
                 see `mosaik inspect`"
        }
        (exists, false) if exists || settings.keep => {
            "Its nodes lack a majority or refuse this node; see `mosaik inspect`"
        }
        _ if !search.voters_with_other_secret().is_empty() => "Its nodes have another secret",
        _ => {
            "Start `mosaik server` and open the Network with role=\"client\", \
                 or pass keep=True to hold it in this process"
        }
    };
    Err(Kind::Unavailable.of(format_args!(
        "no node has served {name:?} within {limit:?}. {causes}{advice}"
    )))
}

/// Resolves if the node's data directory holds an earlier form of `group`, which would otherwise open empty.
async fn stranded(node: &Node, group: GroupId) -> Result<Failure> {
    loop {
        let problems = node.with(|network| Ok(network.inspect().problems))?;
        if let Some(problem) = problems.iter().find(|problem| {
            problem.kind == problem_kind::STRANDED_DATA && problem.subject.id == group
        }) {
            return Ok(Kind::WrongType.of(format_args!(
                "{}. State those types, pass them in migrating_from=, or use another name",
                problem.detail
            )));
        }
        sleep(Duration::from_millis(20)).await;
    }
}

impl Settings {
    fn group(&self, (of, min, max): &Choice) -> GroupId {
        of.group_id(&*self.name, &self.config().with_voters(*min, *max))
    }

    fn config(&self) -> CollectionConfig {
        let config = self
            .secret
            .as_deref()
            .into_iter()
            .fold(CollectionConfig::default(), CollectionConfig::with_secret);
        let config = require(
            config,
            &self.require_ticket,
            CollectionConfig::require_ticket,
        );
        require(
            config,
            &self.require_writer_ticket,
            CollectionConfig::require_writer_ticket,
        )
    }
}

/// Repeats a write that was refused for its type. The refusal has told the client the collection's types, which another
/// form of the hint may fit.
pub(super) async fn in_any_form<T, F: Future<Output = Opened<T>>>(
    write: impl Fn() -> F,
) -> Opened<T> {
    match write().await {
        Err(Error::OtherType(..)) => {}
        outcome => return outcome,
    }
    write().await
}
