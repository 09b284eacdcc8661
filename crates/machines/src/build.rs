//! [`Build`]: a program's machine without its Rust types, so that the rest of the code is compiled
//! once, and one simulation can run several builds.

use {
    crate::{
        Error, Machine, Shard, Stopped, Types,
        codec::Codec,
        error::TABLE_LIST,
        named, planted,
        program::{self, Program},
        requests::{check_commands, route},
        tables::Binding,
    },
    bytes::Bytes,
    mosaik_primitives::{Datum, shape::Shape},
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
    convert_command: Convert,
    convert_outcome: Convert,
}

type Open = fn(&[u8], Binding) -> Result<Box<dyn Program>, Stopped>;
type Route = fn(&Types, &[u8], u32) -> Result<Option<Shard>, Error>;
type Convert = fn(&Arc<Shape>, &Arc<Shape>, &[u8]) -> Result<Bytes, String>;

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
        let build = Self {
            oldest: M::OLDEST,
            types: Types::of::<M>()?,
            create: program::initial_state::<M>,
            open: program::open::<M>,
            outputs: M::OUTPUTS,
            check: check_commands::<M>,
            route_command: |types, bytes, count| route(types.command(), M::key, bytes, count),
            route_query: |types, bytes, count| route(types.query(), M::query_key, bytes, count),
            convert_command: convert::<M::Command>,
            convert_outcome: convert::<M::Outcome>,
        };
        build.initial_state().map(|_| build)
    }

    pub(crate) fn runs(&self, version: u32) -> bool {
        (self.oldest..=self.types.version()).contains(&version)
    }

    /// Returns the encoded state of a new machine, in the newest version.
    pub(crate) fn initial_state(&self) -> Result<Bytes, Error> {
        (self.create)(&self.types)
    }

    /// Returns a machine with this state, which the active version of `tables` has encoded.
    pub(crate) fn open(&self, state: &[u8], tables: Binding) -> Result<Box<dyn Program>, Stopped> {
        let active = tables.active();
        self.check_runs(active.version())?;
        let mut own = self.types.tables().iter();
        if active.version() == self.types.version()
            && let Some(new) = own.find(|table| active.table(&table.name).is_none())
        {
            return Err(Stopped::Unreadable {
                version: active.version(),
                what: TABLE_LIST,
                reason: format!("the new table {:?} needs a new `VERSION`", new.name),
            });
        }
        (self.open)(state, tables)
    }

    pub(crate) fn check_runs(&self, needed: u32) -> Result<(), Stopped> {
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
        convert_part(self.convert_command, Types::command, from, to, bytes)
    }

    pub(crate) fn convert_outcome(
        &self,
        from: &Types,
        to: &Types,
        bytes: Bytes,
    ) -> Result<Bytes, Error> {
        convert_part(self.convert_outcome, Types::outcome, from, to, bytes)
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
            (self.check)(types, shard, commands);
        }
    }

    /// Returns which of `count` shards owns a command's key, if it has one.
    pub fn route_command(
        &self,
        types: &Types,
        command: &[u8],
        count: u32,
    ) -> Result<Option<Shard>, Error> {
        (self.route_command)(types, command, count)
    }

    /// Like [`Self::route_command`], for a query.
    pub fn route_query(
        &self,
        types: &Types,
        query: &[u8],
        count: u32,
    ) -> Result<Option<Shard>, Error> {
        (self.route_query)(types, query, count)
    }
}

fn convert<D: Datum>(from: &Arc<Shape>, to: &Arc<Shape>, bytes: &[u8]) -> Result<Bytes, String> {
    Codec::new(to).encode(&Codec::<D>::new(from).decode(bytes)?)
}

fn convert_part(
    convert: Convert,
    part: fn(&Types) -> &Arc<Shape>,
    from: &Types,
    to: &Types,
    bytes: Bytes,
) -> Result<Bytes, Error> {
    if from == to || planted("keeps-old-encoding") {
        return Ok(bytes);
    }
    convert(part(from), part(to), &bytes).map_err(|reason| Error::NotInVersion {
        active: to.version(),
        reason,
    })
}
