//! [`Program`]: a machine's state at one version, behind a trait object.

use {
    crate::{
        Context, Error, MAX_OUTPUT_BYTES, Machine, Shard, Skipped, Stopped, Types,
        codec::Codec,
        context::{Call, Cause, Effect, Hashed},
        fingerprint::Fingerprint,
        panics,
        requests::{check_key, decode_request, for_request},
        tables::{self, Binding, Mode, NamedRows, Shelf},
    },
    bytes::Bytes,
    core::{any::Any, fmt},
    std::sync::Arc,
};

/// What a machine applies.
#[derive(Clone, Copy)]
pub(crate) struct Input<'a> {
    pub(crate) command: &'a [u8],
    /// Set if this shard has called the command.
    pub(crate) reply: Option<&'a Result<Bytes, Skipped>>,
}

/// What a command has done, besides changing the state.
#[derive(Clone, Debug)]
pub(crate) struct Applied {
    /// Empty for a reply.
    pub(crate) outcome: Hashed,
    pub(crate) effects: Vec<Effect>,
}

/// A copy of a machine, which answers queries on any thread.
#[derive(Clone)]
pub struct Frozen(pub(crate) Arc<dyn Program>, pub(crate) Shard);

impl fmt::Debug for Frozen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Frozen").finish_non_exhaustive()
    }
}

impl Frozen {
    /// Answers a query in the version of the copy.
    pub fn query(&self, query: &[u8], sender: Option<&str>) -> Result<Bytes, Error> {
        self.0.query(query, sender, self.1)
    }
}

/// A machine at one version. All values are in that version's shapes.
pub(crate) trait Program: Send + Sync {
    fn apply(&mut self, input: Input<'_>, call: Call<'_>) -> Result<Applied, Stopped>;

    /// Returns the fingerprint that a command has in the version `types`.
    fn fingerprint_command(&self, command: &[u8], types: &Types) -> Option<u64>;

    fn query(&self, query: &[u8], sender: Option<&str>, shard: Shard) -> Result<Bytes, Error>;

    fn gauges(&self) -> Vec<(&'static str, f64)>;

    /// Upgrades the state to the version `types`.
    fn upgrade(&mut self, types: &Types) -> Result<(), Stopped>;

    fn freeze(&self) -> Option<Box<dyn Program>>;

    /// Hashes the state, and checks that the version can express it.
    fn fingerprint(&self) -> Result<Fingerprint, Stopped>;

    /// Encodes the state without the rows of its tables.
    fn save(&self) -> Result<Bytes, Stopped>;

    fn tables(&self) -> &Binding;

    fn tables_mut(&mut self) -> &mut Binding;

    fn into_parts(self: Box<Self>) -> (Box<dyn Any>, Binding);

    #[cfg_attr(not(feature = "simulation"), expect(dead_code))]
    fn machine(&self) -> &dyn Any;
}

struct Codecs<M: Machine> {
    version: u32,
    state: Codec<M>,
    command: Codec<M::Command>,
    outcome: Codec<M::Outcome>,
    query: Codec<M::Query>,
    answer: Codec<M::Answer>,
    output: Codec<M::Output>,
}

impl<M: Machine> Codecs<M> {
    fn new(types: &Types) -> Arc<Self> {
        Arc::new(Self {
            version: types.version(),
            state: Codec::new(types.state()),
            command: Codec::new(types.command()),
            outcome: Codec::new(types.outcome()),
            query: Codec::new(types.query()),
            answer: Codec::new(types.answer()),
            output: Codec::new(types.output()),
        })
    }

    /// Fails unless this build can run with the version's shapes.
    fn checked(types: &Types) -> Result<Arc<Self>, Stopped> {
        let codecs = Self::new(types);
        for (what, checked) in [
            ("the state", codecs.state.check_reads()),
            ("the commands", codecs.command.check_reads()),
            ("the queries", codecs.query.check_reads()),
            ("the state", codecs.state.check_extends()),
            ("the commands", codecs.command.check_extends()),
            ("the outcomes", codecs.outcome.check_extends()),
            ("the outputs", codecs.output.check_extends()),
        ] {
            checked.map_err(codecs.unreadable(what))?;
        }
        Ok(codecs)
    }

    fn unreadable(&self, what: &'static str) -> impl FnOnce(String) -> Stopped {
        let version = self.version;
        move |reason| Stopped::Unreadable {
            version,
            what,
            reason,
        }
    }

    fn misfit(&self, what: &'static str) -> impl FnOnce(String) -> Stopped {
        let version = self.version;
        move |reason| Stopped::NotInVersion {
            version,
            what,
            reason,
        }
    }
}

pub(crate) struct Typed<M: Machine> {
    machine: M,
    codecs: Arc<Codecs<M>>,
    tables: Binding,
}

/// Returns the encoded state of a new machine. Any rows of its tables are part of that.
pub(crate) fn initial_state<M: Machine>(types: &Types) -> Result<Bytes, Error> {
    let (mut machine, codecs) = (M::default(), Codecs::<M>::new(types));
    tables::describe(&mut machine)?;
    let found = codecs.state.fingerprint(&machine);
    if found.is_ok_and(|found| found.has_unlisted_table) {
        let why = "the state has a `Table` that `Machine::tables` does not list";
        return Err(Error::Invalid(why.to_owned()));
    }
    let saved = codecs.state.encode_large(&machine);
    let saved = saved.map_err(|why| Error::Invalid(codecs.misfit("the state")(why).to_string()))?;
    if !types.tables().is_empty() {
        // A row past a table's limits would otherwise halt every member at the founding entry.
        let versions = core::slice::from_ref(types);
        let mut tables = Binding::new(&Shelf::memory(), versions, NamedRows::new());
        let bound = panics::catch(|| tables.bind(&mut machine, Mode::Replace));
        let bound = bound.map_err(|panic| Error::Invalid(panic.message))?;
        bound.map_err(|why| Error::Invalid(why.to_string()))?;
    }
    Ok(saved)
}

/// Decodes a state in the active version of `tables`.
pub(crate) fn open<M: Machine>(
    state: &[u8],
    mut tables: Binding,
) -> Result<Box<dyn Program>, Stopped> {
    let codecs = Codecs::<M>::checked(tables.active())?;
    let machine = codecs.state.decode(state);
    let mut machine = machine.map_err(codecs.unreadable("the state"))?;
    tables.bind(&mut machine, Mode::Replace)?;
    Ok(Box::new(Typed {
        machine,
        codecs,
        tables,
    }))
}

/// Takes over the `machine` that a migration has made of the version `from`.
pub(crate) fn adopt<M: Machine>(
    machine: Box<dyn Any>,
    mut tables: Binding,
    from: u32,
) -> Result<Box<dyn Program>, Stopped> {
    let mut machine: M = *machine.downcast().expect("the migration is for this type");
    let codecs = Codecs::<M>::checked(tables.active())?;
    tables.bind(&mut machine, Mode::Migrate)?;
    (from + 1..=codecs.version).for_each(|version| machine.upgrade(version));
    tables.bind(&mut machine, Mode::Adopt)?;
    Ok(Box::new(Typed {
        machine,
        codecs,
        tables,
    }))
}

impl<M: Machine> Typed<M> {
    /// Runs the program's code for a query.
    fn read<T>(&self, code: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
        tables::limit_reads(self.tables.shelf(), || for_request(code))
    }
}

impl<M: Machine> Program for Typed<M> {
    fn apply(&mut self, input: Input<'_>, call: Call<'_>) -> Result<Applied, Stopped> {
        let codecs = &*self.codecs;
        let command = codecs.command.decode(input.command);
        let command = command.map_err(codecs.unreadable("a command"))?;
        let mut cx = Context {
            call,
            outputs: &codecs.output,
            commands: &codecs.command,
        };
        let outcome = if let Some(reply) = input.reply {
            let reply = match reply {
                Ok(outcome) => {
                    let outcome = codecs.outcome.decode(outcome);
                    Ok(outcome.map_err(codecs.unreadable("a reply"))?)
                }
                Err(skipped) => Err(skipped.clone()),
            };
            self.machine.replied(command, reply, &mut cx);
            Ok(Hashed::default())
        } else {
            let outcome = self.machine.apply(command, &mut cx);
            codecs.outcome.encode_with_fingerprint(&outcome)
        };
        self.tables.bind(&mut self.machine, Mode::Adopt)?;
        if let Some((what, reason)) = cx.call.misfit {
            return Err(codecs.misfit(what)(reason));
        }
        let outcome = outcome.map_err(codecs.misfit("an outcome"))?;
        assert!(
            cx.call.cause != Cause::Call || outcome.bytes.len() <= MAX_OUTPUT_BYTES,
            "the outcome of a call exceeds {MAX_OUTPUT_BYTES} bytes"
        );
        let effects = cx.call.effects;
        Ok(Applied { outcome, effects })
    }

    fn fingerprint_command(&self, command: &[u8], types: &Types) -> Option<u64> {
        let command = self.codecs.command.decode(command).ok()?;
        let found = crate::fingerprint::fingerprint(&command, types.command());
        Some(found.ok()?.hash)
    }

    fn query(&self, query: &[u8], sender: Option<&str>, shard: Shard) -> Result<Bytes, Error> {
        self.read(|| {
            let query = decode_request(&self.codecs.query, query)?;
            check_key(M::query_key(&query), shard)?;
            let answer = self.machine.query_from(query, sender);
            let encoded = self.codecs.answer.encode(&answer);
            encoded.map_err(|reason| Error::NotInVersion {
                active: self.codecs.version,
                reason: format!("in the answer, {reason}"),
            })
        })
    }

    fn gauges(&self) -> Vec<(&'static str, f64)> {
        // A panic has been logged, and leaves no gauges.
        self.read(|| Ok(self.machine.gauges())).unwrap_or_default()
    }

    fn upgrade(&mut self, types: &Types) -> Result<(), Stopped> {
        let (machine, from) = (&mut self.machine, self.codecs.version);
        // The rows that `upgrade` writes are in the new version.
        self.tables.activate(types);
        self.tables.bind(machine, Mode::Replace)?;
        (from + 1..=types.version()).for_each(|version| machine.upgrade(version));
        self.codecs = Codecs::checked(types)?;
        self.tables.bind(machine, Mode::Adopt)
    }

    fn freeze(&self) -> Option<Box<dyn Program>> {
        let (mut machine, mut tables) = (self.machine.freeze()?, self.tables.copy());
        // If the copy lists other tables, the machine itself is saved.
        tables.bind(&mut machine, Mode::Replace).ok()?;
        Some(Box::new(Self {
            machine,
            codecs: Arc::clone(&self.codecs),
            tables,
        }))
    }

    fn fingerprint(&self) -> Result<Fingerprint, Stopped> {
        let (codec, misfit) = (&self.codecs.state, || self.codecs.misfit("the state"));
        let found = self.tables.hiding(|| codec.fingerprint(&self.machine));
        let mut found = found.map_err(misfit())?;
        if !found.ignored.is_empty() {
            self.save()?;
        }
        found.hash = self.tables.hash(found.hash);
        Ok(found)
    }

    fn save(&self) -> Result<Bytes, Stopped> {
        let save = || self.codecs.state.encode_large(&self.machine);
        let saved = self.tables.hiding(save);
        saved.map_err(self.codecs.misfit("the state"))
    }

    fn tables(&self) -> &Binding {
        &self.tables
    }

    fn tables_mut(&mut self) -> &mut Binding {
        &mut self.tables
    }

    fn into_parts(self: Box<Self>) -> (Box<dyn Any>, Binding) {
        (Box::new(self.machine), self.tables)
    }

    fn machine(&self) -> &dyn Any {
        &self.machine
    }
}
