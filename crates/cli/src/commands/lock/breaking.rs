//! `mosaik lock break`: takes a lock from its holder.

use {
    crate::{
        collection::{
            Collection, CollectionArgs, Node, Role, TypeArgs, forward_to_handle,
            keeper::fail_on_signal,
        },
        failure::Failure,
        io::confirm::confirm,
        session::say,
    },
    clap::Args,
    mosaik::{
        Network,
        collections::{
            CollectionConfig, Holding, Lock, Locks,
            dynamic::{CollectionType, Kind},
        },
    },
};

pub(super) const HELP: &str = "\
Stop the holder or revoke its credentials first. If it still runs, it may work beside the next holder
until it notices. The next holder gets a higher fencing token.

The exit code is 4 if the lock is not held.";

#[derive(Debug, Args)]
pub(crate) struct BreakArgs {
    #[command(flatten)]
    lock: CollectionArgs<Lock>,
    /// Break this key of a set of locks, which programs open as `Locks`.
    #[arg(long)]
    key: Option<String>,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

impl Collection for Locks {
    const KIND: Kind = Kind::Locks;
    const NOUN: &'static str = Lock::NOUN;
    const PLACEHOLDER: &'static str = Lock::PLACEHOLDER;

    forward_to_handle!();

    fn new_type(_: &TypeArgs) -> CollectionType {
        CollectionType::locks()
    }

    fn open(
        network: &Network,
        name: &str,
        of: &CollectionType,
        config: CollectionConfig,
    ) -> Result<Self, Failure> {
        let config = config.with_version(of.version());
        Ok(Self::new_with_config(network, name, config))
    }
}

pub(super) async fn run(BreakArgs { mut lock, key, yes }: BreakArgs) -> Result<(), Failure> {
    lock.limit_waiting();
    let Some(key) = key else {
        let what = format!("the lock {:?}", lock.name);
        return end_holding(&lock, &what, yes, Lock::holding).await;
    };
    let what = format!("the key {key:?} of the locks {:?}", lock.name);
    end_holding(&lock.for_kind(), &what, yes, |locks: &Locks| {
        locks.holding(&key)
    })
    .await
}

async fn end_holding<C: Collection>(
    args: &CollectionArgs<C>,
    what: &str,
    is_confirmed: bool,
    holding: impl FnOnce(&C) -> Option<Holding>,
) -> Result<(), Failure> {
    let types = TypeArgs::default();
    let node = Node::start(args, &types, Role::Client).await?;
    node.run(fail_on_signal(), async |lock, _| {
        // A mistyped name must not look like a lock that has been freed.
        let holding = holding(lock).ok_or_else(|| {
            Failure::unmet(format!(
                "{what} is not held; check the name, and --key for a set of locks"
            ))
        })?;
        let holder = holding.holder().fmt_short().to_string();
        if !is_confirmed {
            confirm(&format!(
                "take {what} from node {holder}, which may still be working"
            ))
            .await?;
        }
        holding.end().await?;
        say!("node {holder} has lost {what}; the next holder gets a higher fencing token");
        Ok(())
    })
    .await
}
