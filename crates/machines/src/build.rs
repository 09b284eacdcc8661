//! [`Build`]: a program's machine without its Rust types, so that the rest of the code is compiled
//! once, and one simulation can run several builds.

use {
    crate::{
        Error, Machine, Shard, Stopped, Types,
        error::{MIGRATION, TABLE_LIST},
        migration::{Convert, Steps, converter},
        named, panics, planted,
        program::{self, Program},
        requests::{check_commands, route},
        tables::{Binding, Converters},
    },
    bytes::Bytes,
    core::{any::Any, convert::identity},
    mosaik_primitives::shape::Shape,
    std::sync::Arc,
};

/// The versions and the code of one implementation of [`Machine`].
#[derive(Clone, Debug)]
pub struct Build {
    /// The oldest version.
    pub oldest: u32,
    /// The newest version.
    pub types: Types,
    /// The names of the outputs' shared topics.
    pub outputs: &'static [&'static str],
    create: fn(&Types) -> Result<Bytes, Error>,
    open: Open,
    check: fn(&Types, Shard, &mut [Result<Bytes, Error>]),
    route_command: Route,
    route_query: Route,
    /// For commands, and for outcomes.
    converters: [fn() -> Convert; 2],
    adopt: Adopt,
    migration: Option<Arc<Steps>>,
}

type Open = fn(&[u8], Binding) -> Result<Box<dyn Program>, Stopped>;
type Route = fn(&Types, &[u8], u32) -> Result<Option<Shard>, Error>;
type Adopt = fn(Box<dyn Any>, Binding, u32) -> Result<Box<dyn Program>, Stopped>;

/// The values that outlast a version.
#[derive(Clone, Copy)]
enum Part {
    Command,
    Outcome,
}

impl Part {
    fn of(self, types: &Types) -> &Arc<Shape> {
        match self {
            Self::Command => types.command(),
            Self::Outcome => types.outcome(),
        }
    }
}

impl Build {
    /// Describes `M`. Fails if its versions, its types or its default state are invalid.
    pub fn of<M: Machine>() -> Result<Self, Error> {
        if !(1..=M::VERSION).contains(&M::OLDEST) {
            return Err(Error::Invalid(format!(
                "`OLDEST` must be from 1 to `VERSION`, which is {}, but is {}",
                M::VERSION,
                M::OLDEST
            )));
        }
        named::check_names(M::OUTPUTS)?;
        let migration = M::migration().map(|migration| migration.steps.map(Arc::new));
        let migration = migration.transpose()?;
        let oldest = migration.as_ref().map_or(1, |steps| steps.previous.oldest);
        let build = Self {
            oldest: M::OLDEST.max(oldest),
            types: Types::of::<M>()?,
            create: program::initial_state::<M>,
            open: program::open::<M>,
            outputs: M::OUTPUTS,
            check: check_commands::<M>,
            route_command: |types, bytes, count| route(types.command(), M::key, bytes, count),
            route_query: |types, bytes, count| route(types.query(), M::query_key, bytes, count),
            converters: [
                || converter(identity::<M::Command>),
                || converter(identity::<M::Outcome>),
            ],
            adopt: program::adopt::<M>,
            migration,
        };
        if let Some(steps) = &build.migration {
            let has = |build: &Self, name| build.types.table(name).is_some();
            let mut names = steps.tables.keys();
            if let Some(name) = names.find(|name| !has(&build, name) || !has(&steps.previous, name))
            {
                let why =
                    format!("the migration converts {name:?}, which is no table of both types");
                return Err(Error::Invalid(why));
            }
        }
        build.initial_state().map(|_| build)
    }

    /// Returns the migration that comes after `version`, if there is one.
    fn migration_after(&self, version: u32) -> Option<&Steps> {
        let steps = self.migration.as_deref();
        steps.filter(|steps| version <= steps.previous.types.version())
    }

    /// Returns the build of the type that runs `version`.
    fn at(&self, version: u32) -> &Self {
        let steps = self.migration_after(version);
        steps.map_or(self, |steps| steps.previous.at(version))
    }

    /// Returns whether another type runs `version` than `active`. Fails if no migration leads there.
    pub(crate) fn needs_migration(&self, active: u32, version: u32) -> Result<bool, String> {
        match self.at(version).migration_after(active) {
            Some(Steps { previous, .. }) if previous.types.version() != active => Err(format!(
                "its migration starts from version {}; deploy and activate that first",
                previous.types.version()
            )),
            steps => Ok(steps.is_some()),
        }
    }

    /// Converts a program to the version `types`, which [needs](Self::needs_migration) that.
    pub(crate) fn migrate(
        &self,
        old: Box<dyn Program>,
        types: &Types,
    ) -> Result<Box<dyn Program>, Stopped> {
        let (own, (machine, mut tables)) = (self.at(types.version()), old.into_parts());
        let steps = own.migration.as_ref().expect("the caller has checked");
        let (machine, from) = ((steps.state)(machine), tables.active().version());
        tables.migrate(types, &steps.tables);
        (own.adopt)(machine, tables, from)
    }

    /// Fails unless the build can convert the rows and timers from before the active version.
    pub(crate) fn check_converts(&self, active: &Types) -> Result<(), Stopped> {
        let version = active.version();
        (self.at(version).migration.is_some()).ok_or_else(|| Stopped::Unreadable {
            version,
            what: MIGRATION,
            reason: "rows or timers are still being converted".to_owned(),
        })
    }

    pub(crate) fn runs(&self, version: u32) -> bool {
        (self.oldest..=self.types.version()).contains(&version)
    }

    /// Returns the encoded state of a new machine, in the newest version.
    pub(crate) fn initial_state(&self) -> Result<Bytes, Error> {
        (self.create)(&self.types)
    }

    /// Returns a machine with this state, which the active version of `tables` has encoded.
    pub(crate) fn open(
        &self,
        state: &[u8],
        mut tables: Binding,
    ) -> Result<Box<dyn Program>, Stopped> {
        let active = tables.active();
        self.check_runs(active.version())?;
        let build = self.at(active.version());
        let mut own = build.types.tables().iter();
        if active.version() == build.types.version()
            && let Some(new) = own.find(|table| active.table(&table.name).is_none())
        {
            return Err(Stopped::Unreadable {
                version: active.version(),
                what: TABLE_LIST,
                reason: format!("the new table {:?} needs a new `VERSION`", new.name),
            });
        }
        let steps = build.migration.as_ref();
        tables.converters =
            steps.map_or_else(Converters::default, |steps| Arc::clone(&steps.tables));
        (build.open)(state, tables)
    }

    /// Fails unless the build has a version.
    pub fn check_runs(&self, needed: u32) -> Result<(), Stopped> {
        if self.runs(needed) || planted("runs-any-version") {
            return Ok(());
        }
        Err(Stopped::Version {
            needed,
            oldest: self.oldest,
            newest: self.types.version(),
        })
    }

    /// Converts a timer's or another shard's command, which is encoded in the version `from`.
    pub(crate) fn convert_command(
        &self,
        from: &Types,
        to: &Types,
        bytes: Bytes,
    ) -> Result<Bytes, Error> {
        self.convert(Part::Command, from, to, bytes)
    }

    pub(crate) fn convert_outcome(
        &self,
        from: &Types,
        to: &Types,
        bytes: Bytes,
    ) -> Result<Bytes, Error> {
        self.convert(Part::Outcome, from, to, bytes)
    }

    fn convert(&self, part: Part, from: &Types, to: &Types, bytes: Bytes) -> Result<Bytes, Error> {
        if from == to || planted("keeps-old-encoding") {
            return Ok(bytes);
        }
        let own = self.at(to.version());
        let (mut from, mut bytes, mut given) = (from, bytes, None);
        if let Some(steps) = own.migration_after(from.version()) {
            let previous = &steps.previous;
            (bytes, from) = (
                previous.convert(part, from, &previous.types, bytes)?,
                &previous.types,
            );
            given = [&steps.command, &steps.outcome][part as usize].as_ref();
        }
        let convert = given.cloned().unwrap_or_else(own.converters[part as usize]);
        let converted = panics::catch(|| convert(part.of(from), part.of(to), &bytes));
        let converted = converted.unwrap_or_else(|panic| Err(format!("the conversion {panic}")));
        converted.map_err(|reason| Error::NotInVersion {
            active: to.version(),
            reason,
        })
    }

    /// Replaces each of a client's commands for `shard` by bytes that every build reads alike, or by
    /// an error.
    pub fn check_commands(
        &self,
        types: &Types,
        shard: Shard,
        commands: &mut [Result<Bytes, Error>],
    ) {
        if !planted("trusts-clients-bytes") {
            (self.at(types.version()).check)(types, shard, commands);
        }
    }

    /// Returns which of `count` shards owns a command's key, if it has one.
    pub fn route_command(
        &self,
        types: &Types,
        command: &[u8],
        count: u32,
    ) -> Result<Option<Shard>, Error> {
        (self.at(types.version()).route_command)(types, command, count)
    }

    /// Like [`Self::route_command`], for a query.
    pub fn route_query(
        &self,
        types: &Types,
        query: &[u8],
        count: u32,
    ) -> Result<Option<Shard>, Error> {
        (self.at(types.version()).route_query)(types, query, count)
    }
}
