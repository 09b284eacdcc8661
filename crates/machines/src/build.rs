//! [`Build`]: a program's machine without its Rust types, so that the rest of the code is compiled
//! once, and one simulation can run several builds.

use {
    crate::{
        Context, Error, Machine, Stopped, Types, fingerprint::Fingerprint, machine::Call,
        types::Codec,
    },
    bytes::Bytes,
    core::{any::Any, panic::AssertUnwindSafe},
    mosaik_primitives::Datum,
    std::{panic::catch_unwind, sync::Arc},
};

/// The versions and the code of one implementation of [`Machine`].
#[derive(Clone, Debug)]
pub struct Build {
    /// The oldest version.
    pub oldest: u32,
    /// The newest version.
    pub types: Types,
    create: fn(&Types) -> Box<dyn Program>,
    check: fn(&Types, &mut [Result<Bytes, Error>]),
    convert: fn(&Types, &Types, &[u8]) -> Result<Bytes, String>,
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
        let build = Self {
            oldest: M::OLDEST,
            types: Types::of::<M>()?,
            create: |types| Box::new(Typed::new(M::default(), types)),
            check: check_commands::<M::Command>,
            convert: |from, to, bytes| {
                let command = Codec::<M::Command>::new(from.command()).decode(bytes)?;
                Codec::new(to.command()).encode(&command)
            },
        };
        build.initial_state().map(|_| build)
    }

    pub(crate) fn runs(&self, version: u32) -> bool {
        (self.oldest..=self.types.version()).contains(&version)
    }

    /// Returns the encoded state of a new machine, in the newest version.
    pub(crate) fn initial_state(&self) -> Result<Bytes, Error> {
        let saved = (self.create)(&self.types).save();
        saved
            .map(|(bytes, _)| bytes)
            .map_err(|why| Error::Invalid(why.to_string()))
    }

    /// Returns a machine with this state, which the version `types` has encoded.
    pub(crate) fn open(&self, types: &Types, state: &[u8]) -> Result<Box<dyn Program>, Stopped> {
        self.check_runs(types.version())?;
        let mut program = (self.create)(types);
        program.adopt(types)?;
        program.restore(state)?;
        Ok(program)
    }

    pub(crate) fn check_runs(&self, needed: u32) -> Result<(), Stopped> {
        if self.runs(needed) || crate::planted("runs-any-version") {
            return Ok(());
        }
        Err(Stopped::Version {
            needed,
            oldest: self.oldest,
            newest: self.types.version(),
        })
    }

    /// Converts a command that another shard has encoded in the version `from`.
    pub(crate) fn convert_command(
        &self,
        from: &Types,
        to: &Types,
        bytes: Bytes,
    ) -> Result<Bytes, Error> {
        if from == to || crate::planted("keeps-old-encoding") {
            return Ok(bytes);
        }
        (self.convert)(from, to, &bytes).map_err(|reason| Error::NotInVersion {
            active: to.version(),
            reason,
        })
    }

    /// Replaces each of a client's commands by bytes that every build reads alike, or by an error.
    pub fn check_commands(&self, types: &Types, commands: &mut [Result<Bytes, Error>]) {
        if !crate::planted("trusts-clients-bytes") {
            (self.check)(types, commands);
        }
    }
}

fn decode_request<D: Datum>(codec: &Codec<D>, bytes: &[u8]) -> Result<D, Error> {
    // The program's decoder may panic. Its partial result is discarded.
    catch_unwind(AssertUnwindSafe(|| codec.decode_untrusted(bytes)))
        .unwrap_or_else(|_| Err("decoding has panicked".to_owned()))
        .map_err(|why| Error::WrongType(format!("the machine cannot decode the request: {why}")))
}

fn check_commands<C: Datum>(types: &Types, commands: &mut [Result<Bytes, Error>]) {
    let codec = Codec::<C>::new(types.command());
    for command in commands {
        if let Ok(bytes) = command {
            *command = decode_request(&codec, bytes)
                .and_then(|decoded| codec.encode_request(&decoded, types.version()));
        }
    }
}

/// The effects of a command besides the change of the state.
pub(crate) struct Effects {
    pub(crate) outcome: Bytes,
    pub(crate) fingerprint: u64,
    pub(crate) outputs: Vec<(Bytes, u64)>,
    pub(crate) messages: Vec<(u32, Bytes, u64)>,
}

/// A machine at one version. All values are in that version's shapes.
pub(crate) trait Program: Send + Sync {
    /// Changes to the version `types`, without upgrading the state.
    fn adopt(&mut self, types: &Types) -> Result<(), Stopped>;

    fn apply(&mut self, command: &[u8], call: Call<'_>) -> Result<Effects, Stopped>;

    /// Returns the fingerprint that a command has in the version `types`.
    fn fingerprint_command(&self, command: &[u8], types: &Types) -> Option<u64>;

    fn query(&self, query: &[u8]) -> Result<Bytes, Error>;

    fn upgrade(&mut self, to: u32);

    fn freeze(&self) -> Option<Box<dyn Program>>;

    /// Hashes the state, and checks that the version can express it.
    fn fingerprint(&self) -> Result<Fingerprint, Stopped>;

    fn save(&self) -> Result<(Bytes, Fingerprint), Stopped>;

    fn restore(&mut self, state: &[u8]) -> Result<(), Stopped>;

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

struct Typed<M: Machine> {
    machine: M,
    codecs: Arc<Codecs<M>>,
}

impl<M: Machine> Typed<M> {
    fn new(machine: M, types: &Types) -> Self {
        Self {
            machine,
            codecs: Codecs::new(types),
        }
    }
}

impl<M: Machine> Program for Typed<M> {
    fn adopt(&mut self, types: &Types) -> Result<(), Stopped> {
        self.codecs = Codecs::new(types);
        let codecs = &self.codecs;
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
        Ok(())
    }

    fn apply(&mut self, command: &[u8], call: Call<'_>) -> Result<Effects, Stopped> {
        let codecs = &*self.codecs;
        let command = codecs.command.decode(command);
        let command = command.map_err(codecs.unreadable("a command"))?;
        let mut cx = Context {
            call,
            outputs: &codecs.output,
            commands: &codecs.command,
        };
        let outcome = self.machine.apply(command, &mut cx);
        if let Some((what, reason)) = cx.call.misfit {
            return Err(codecs.misfit(what)(reason));
        }
        let encoded = codecs.outcome.encode_with_fingerprint(&outcome);
        let (outcome, fingerprint) = encoded.map_err(codecs.misfit("an outcome"))?;
        Ok(Effects {
            outcome,
            fingerprint,
            outputs: cx.call.outputs,
            messages: cx.call.messages,
        })
    }

    fn fingerprint_command(&self, command: &[u8], types: &Types) -> Option<u64> {
        let command = self.codecs.command.decode(command).ok()?;
        let found = crate::fingerprint::fingerprint(&command, types.command());
        Some(found.ok()?.hash)
    }

    fn query(&self, query: &[u8]) -> Result<Bytes, Error> {
        let answer = self
            .machine
            .query(decode_request(&self.codecs.query, query)?);
        let encoded = self.codecs.answer.encode(&answer);
        encoded.map_err(|reason| Error::NotInVersion {
            active: self.codecs.version,
            reason: format!("in the answer, {reason}"),
        })
    }

    fn upgrade(&mut self, to: u32) {
        self.machine.upgrade(to);
    }

    fn freeze(&self) -> Option<Box<dyn Program>> {
        Some(Box::new(Self {
            machine: self.machine.freeze()?,
            codecs: Arc::clone(&self.codecs),
        }))
    }

    fn fingerprint(&self) -> Result<Fingerprint, Stopped> {
        let (codec, misfit) = (&self.codecs.state, || self.codecs.misfit("the state"));
        let found = codec.fingerprint(&self.machine).map_err(misfit())?;
        if !found.ignored.is_empty() {
            codec.encode_large(&self.machine).map_err(misfit())?;
        }
        Ok(found)
    }

    fn save(&self) -> Result<(Bytes, Fingerprint), Stopped> {
        let codec = &self.codecs.state;
        let saved = codec
            .encode_large(&self.machine)
            .and_then(|bytes| Ok((bytes, codec.fingerprint(&self.machine)?)));
        saved.map_err(self.codecs.misfit("the state"))
    }

    fn restore(&mut self, state: &[u8]) -> Result<(), Stopped> {
        let machine = self.codecs.state.decode(state);
        self.machine = machine.map_err(self.codecs.unreadable("the state"))?;
        Ok(())
    }

    fn machine(&self) -> &dyn Any {
        &self.machine
    }
}
