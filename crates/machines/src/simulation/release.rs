//! [`Release`]: a build with its tasks, commands and invariants, without their Rust types.

use {
    super::{
        Promise, Random,
        report::{Broken, Checked},
    },
    crate::{Build, Codec, Encoded, Error, Leader, Machine, Replica, Term, Types},
    bytes::Bytes,
    core::{any::Any, fmt::Display, pin::Pin},
    mosaik_primitives::{Datum, shape::Shape},
    std::{rc::Rc, sync::Arc},
};

/// Encodes one command for whichever version is active.
pub(super) type Command = Rc<dyn Fn(&Types) -> Result<Bytes, Error>>;
pub(super) type Task = Pin<Box<dyn Future<Output = Result<(), String>>>>;
/// Starts a task in an era.
pub(super) type Starter = Box<dyn FnMut(Arc<dyn Leader>, u64) -> Task>;
/// Returns a command, with its key if it is not for any shard.
type Generator = Box<dyn Fn(&mut Random) -> (Option<String>, Command)>;
/// Asks a replica that serves this version, and returns whether the replica has answered.
type Query = Box<dyn Fn(&mut Random, &Replica, &Types) -> Checked<bool>>;
type Invariant = Box<dyn Fn(&dyn Any) -> Result<(), String>>;
type FinalInvariant = Box<dyn Fn(&[&dyn Any]) -> Result<(), String>>;
/// Returns the fingerprint of an encoded value.
type Hasher = fn(&Types, &[u8]) -> Option<u64>;

pub(super) struct Source {
    pub(super) sender: Option<Rc<str>>,
    pub(super) generate: Generator,
}

pub(super) struct Release {
    pub(super) build: Result<Build, Error>,
    pub(super) tasks: Vec<Box<dyn Fn() -> Starter>>,
    pub(super) sources: Vec<Source>,
    pub(super) queries: Vec<Query>,
    pub(super) invariants: Vec<Invariant>,
    pub(super) final_invariants: Vec<FinalInvariant>,
    pub(super) hash_outcome: Hasher,
    pub(super) hash_output: Hasher,
}

fn hash<D: Datum>(shape: &Arc<Shape>, bytes: &[u8]) -> Option<u64> {
    let codec = Codec::<D>::new(shape);
    Some(codec.fingerprint(&codec.decode(bytes).ok()?).ok()?.hash)
}

impl Release {
    pub(super) fn of<M: Machine>() -> Self {
        Self {
            build: Build::of::<M>(),
            tasks: Vec::new(),
            sources: Vec::new(),
            queries: Vec::new(),
            invariants: Vec::new(),
            final_invariants: Vec::new(),
            hash_outcome: |types, bytes| hash::<M::Outcome>(types.outcome(), bytes),
            hash_output: |types, bytes| hash::<M::Output>(types.output(), bytes),
        }
    }

    pub(super) fn add_task<M, F, E>(&mut self, task: impl FnMut(Term<M>) -> F + Clone + 'static)
    where
        F: Future<Output = Result<(), E>> + 'static,
        E: Display,
    {
        self.tasks.push(Box::new(move || {
            let mut task = task.clone();
            Box::new(move |leader, era| {
                let running = task(Term::new(leader, era));
                Box::pin(async move { running.await.map_err(|why| why.to_string()) })
            })
        }));
    }

    pub(super) fn add_commands<C: Datum>(
        &mut self,
        sender: Option<&str>,
        source: impl Fn(&mut Random) -> (Option<String>, C) + 'static,
    ) {
        let generate: Generator = Box::new(move |random| {
            let (key, command) = source(random);
            let encode = move |types: &Types| {
                Codec::new(types.command()).encode_request(&command, types.version())
            };
            (key, Rc::new(encode))
        });
        let sender = sender.map(Rc::from);
        self.sources.push(Source { sender, generate });
    }

    pub(super) fn add_queries<M: Machine>(
        &mut self,
        sender: Option<&str>,
        source: impl Fn(&mut Random) -> M::Query + 'static,
        check: impl Fn(&M::Query, &M::Answer) -> Result<(), String> + 'static,
    ) {
        let sender = sender.map(str::to_owned);
        self.queries.push(Box::new(move |random, replica, active| {
            let query = source(random);
            let bytes = Codec::new(active.query()).encode_request(&query, active.version());
            let types = active.id();
            let ask = |bytes| replica.query(&Encoded { types, bytes }, sender.as_deref());
            let broken = |promise, why| Broken(promise, format!("at a query: {why}"));
            match bytes.and_then(ask) {
                Ok(Some(_)) | Err(Error::Invalid(_)) if let Some(why) = replica.loss() => {
                    Err(broken(
                        Promise::Files,
                        format!("there was a result, although {why}"),
                    ))
                }
                Ok(Some(answer)) => {
                    let answer = Codec::new(active.answer()).decode(&answer);
                    let answer = answer.map_err(|why| broken(Promise::Versions, why))?;
                    check(&query, &answer).map_err(|why| broken(Promise::Invariant, why))?;
                    Ok(true)
                }
                Err(Error::Invalid(why)) => Err(broken(Promise::NoPanic, why)),
                // The query is for another shard or version, or the state is lost.
                Ok(None) | Err(_) => Ok(false),
            }
        }));
    }

    pub(super) fn add_final_invariant<M: Any>(
        &mut self,
        check: impl Fn(&[&M]) -> Result<(), String> + 'static,
    ) {
        self.final_invariants.push(Box::new(move |machines| {
            let machines = machines.iter().map(|machine| machine.downcast_ref());
            check(
                &machines
                    .collect::<Option<Vec<_>>>()
                    .expect("all members run the last build"),
            )
        }));
    }

    pub(super) fn add_invariant<M: Any>(
        &mut self,
        check: impl Fn(&M) -> Result<(), String> + 'static,
    ) {
        self.invariants.push(Box::new(move |machine| {
            // Before a migration, the member runs the earlier type.
            machine.downcast_ref().map_or(Ok(()), &check)
        }));
    }
}
