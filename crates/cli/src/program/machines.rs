//! [`Machines`]: a program's machines, which its server opens on each of its nodes.

use {
    crate::{failure::Failure, session, terminal::text::safe},
    core::{any::Any, convert::Infallible, future::pending, str::FromStr},
    mosaik::{
        Network,
        futures::future::{LocalBoxFuture, join_all},
        groups::Halted,
        machines::{
            Config, Declaration, Error, Machine, Member, Stopped,
            archive::{Build, Source},
        },
    },
    std::collections::BTreeMap,
};

/// Gives a new member one of its leader's tasks. Returns `false` if the member has another type.
type Leading = Box<dyn Fn(&dyn Any) -> bool + Send>;

/// Opens a member of one type, and returns a future that owns the member and [watches](watch) it.
type Open = fn(&Network, &Resolved<'_>) -> Result<Opened<()>, Error>;
/// Such a future, and the histories of the shards.
type Opened<T> = (LocalBoxFuture<'static, T>, Vec<Source>);

fn open<M: Machine>(network: &Network, machine: &Resolved<'_>) -> Result<Opened<()>, Error> {
    let member = Member::<M>::with_config(network, &machine.name, &machine.config)?;
    if !machine
        .declarations
        .iter()
        .all(|declared| (declared.leading)(&member))
    {
        let why = "the program has two machines of this name";
        return Err(Error::Invalid(why.to_owned()));
    }
    let sources = member.sources();
    Ok((Box::pin(watch(member)), sources))
}

/// Logs why `member` has stopped. Its other shards keep running, so only a drop ends this future.
async fn watch<M: Machine>(member: Member<M>) {
    let name = member.name();
    match member.stopped().await {
        Halted::Machine(Stopped::Dropped) => session::warn(format_args!(
            "the machine {name:?} has been dropped, and this server continues without it. \
             The next start of this program creates an empty one"
        )),
        why => {
            session::warn(format_args!(
                "the machine {name:?} has stopped on this server, which stays unready: {}",
                safe(&why.to_string())
            ));
            pending::<()>().await;
        }
    }
}

/// A declaration's expressions can read the environment, so only the commands that need a machine evaluate them.
struct Declared {
    evaluate: Box<dyn Fn() -> (String, Config) + Send>,
    open: Open,
    build: fn() -> Result<Build, Error>,
    leading: Leading,
}

/// A machine with its final settings, and each declaration of its name.
struct Resolved<'a> {
    name: String,
    config: Config,
    declarations: Vec<&'a Declared>,
}

#[derive(Default)]
pub(crate) struct Machines(Vec<Declared>);

impl Machines {
    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a machine, and a function that is called with each of its members.
    pub(super) fn add<M: Machine>(
        &mut self,
        declaration: impl Declaration<M>,
        prepare: impl Fn(&Member<M>) + Send + 'static,
    ) {
        self.0.push(Declared {
            evaluate: Box::new(move || (declaration.name(), declaration.config())),
            open: open::<M>,
            build: Build::of::<M>,
            leading: Box::new(move |member| member.downcast_ref().map(&prepare).is_some()),
        });
    }

    /// Returns the code of each machine, by its name.
    pub(crate) fn builds(&self) -> Result<BTreeMap<String, Build>, Failure> {
        let named = self.0.iter().map(|declared| {
            let (name, _) = (declared.evaluate)();
            let build = (declared.build)().map_err(|why| cannot_open(&name, &why))?;
            Ok((name, build))
        });
        named.collect()
    }

    /// Evaluates the names and settings, and adds the operator's `skips` to them.
    pub(crate) fn configure(&self, skips: &[Skip]) -> Result<Configured<'_>, Failure> {
        let (mut machines, mut shards) = (Vec::<Resolved<'_>>::new(), Vec::new());
        for declared in &self.0 {
            let (name, config) = (declared.evaluate)();
            if let Some(known) = machines.iter_mut().find(|known| known.name == name) {
                known.declarations.push(declared);
                continue;
            }
            let count = config.shards().map_err(|why| cannot_open(&name, &why))?;
            shards.push((name.clone(), count));
            machines.push(Resolved {
                name,
                config,
                declarations: vec![declared],
            });
        }
        for skip in skips {
            let (index, shard) = skip.find(&shards).map_err(|why| {
                Failure::usage(format!("--skip {}:{}: {why}", skip.group, skip.position))
            })?;
            let config = &mut machines[index].config;
            *config = config.clone().with_skipped_command(shard, skip.position);
        }
        Ok(Configured(machines))
    }
}

fn cannot_open(name: &str, why: &Error) -> Failure {
    Failure::new(format!("cannot open the machine {name:?}: {why}"))
}

/// The machines with their names and final settings.
pub(crate) struct Configured<'a>(Vec<Resolved<'a>>);

impl Configured<'_> {
    /// Starts a member of each machine. The members run until the returned future is dropped.
    pub(crate) fn open(&self, network: &Network) -> Result<Opened<Infallible>, Failure> {
        let members = self.0.iter().map(|machine| {
            let opened = (machine.declarations[0].open)(network, machine);
            opened.map_err(|why| cannot_open(&machine.name, &why))
        });
        let (members, sources): (Vec<_>, Vec<_>) = members.collect::<Result<_, _>>()?;
        let running = async {
            join_all(members).await;
            pending().await
        };
        Ok((Box::pin(running), sources.concat()))
    }
}

/// The value of `--skip`.
#[derive(Clone, Debug)]
pub(crate) struct Skip {
    /// `NAME` or `NAME/SHARD`. A name may contain a slash, so only the program can tell which.
    group: String,
    position: u64,
}

impl FromStr for Skip {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parts = text.trim().rsplit_once(':');
        let skip = parts.and_then(|(group, position)| {
            let (group, position) = (group.to_owned(), position.parse().ok()?);
            Some(Self { group, position })
        });
        skip.ok_or("expected NAME:POSITION or NAME/SHARD:POSITION, such as bank/3:1742")
    }
}

impl Skip {
    /// Returns the index of the machine and of its shard, given each name and number of shards.
    fn find(&self, machines: &[(String, u32)]) -> Result<(usize, u32), String> {
        let named = |name: &str| machines.iter().position(|(other, _)| other == name);
        let whole = named(&self.group).map(|index| (index, None));
        let found = whole.or_else(|| {
            let (name, shard) = self.group.rsplit_once('/')?;
            Some((named(name)?, Some(shard)))
        });
        let Some((index, shard)) = found else {
            let names: Vec<_> = machines.iter().map(|(name, _)| name).collect();
            return Err(if names.is_empty() {
                "this program has no machines".to_owned()
            } else {
                format!("this program has no such machine, only {names:?}")
            });
        };
        let (name, count) = (&machines[index].0, machines[index].1);
        match shard.map(str::parse::<u32>) {
            None if count == 1 => Ok((index, 0)),
            Some(Ok(shard)) if shard < count => Ok((index, shard)),
            _ if count == 1 => Err(format!("{name:?} has no shards")),
            _ => Err(format!(
                "name a shard from {name}/0 to {name}/{}",
                count - 1
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skip_names_one_shard_of_one_of_the_programs_machines() {
        let machines = [("bank".to_owned(), 16), ("eu/l:2".to_owned(), 1)];
        let find = |text: &str| {
            let skip: Skip = text.parse()?;
            Ok::<_, String>((skip.find(&machines)?, skip.position))
        };
        assert_eq!(find("bank/15:7"), Ok(((0, 15), 7)));
        assert_eq!(find("eu/l:2:7"), Ok(((1, 0), 7)));
        assert_eq!(find("eu/l:2/0:7"), Ok(((1, 0), 7)));
        for (text, why) in [
            ("bank:7", "from bank/0 to bank/15"),
            ("bank/16:7", "from bank/0 to bank/15"),
            ("bank/x:7", "from bank/0 to bank/15"),
            ("eu/l:2/1:7", "has no shards"),
            ("shop/1:7", "no such machine"),
            (":7", "no such machine"),
            ("bank/3", "expected NAME"),
            ("bank/3:-1", "expected NAME"),
        ] {
            let refusal = find(text).unwrap_err();
            assert!(refusal.contains(why), "{text}: {refusal}");
        }
    }
}
