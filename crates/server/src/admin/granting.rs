//! A server's side of grants: who may administer what, and listing and changing the grants
//! themselves.

use {
    super::{Error, Grants, Limit, answers::unknown, wire::Request},
    bytes::Bytes,
    core::fmt,
    mosaik_node::cluster::{Keeper, Refusal},
    mosaik_peers::{
        credentials::{Access, Holder},
        peer::PeerInfo,
        util::{GroupId, inspection::unix_millis},
    },
    mosaik_primitives::Digest,
    mosaik_state::cluster::{
        grants::{Amount, Change, Kind, Need, Target},
        registry::{Command, TOPIC_PREFIX, name_of},
    },
    mosaik_topics::state::Import,
    std::sync::Arc,
};

fn access(keeper: &Keeper) -> Result<&Arc<Access>, Error> {
    keeper.access().ok_or_else(|| {
        Error::Invalid(
            "the server has no credentials; start every server with --credentials".to_owned(),
        )
    })
}

/// Checks a right on a listed object. Its id is public, so a service without any right must not
/// learn its name from the refusal.
pub(super) async fn permit_on(
    keeper: &Keeper,
    peer: &PeerInfo,
    need: Need,
    group: &GroupId,
) -> Result<(), Error> {
    let target = if keeper.allows(peer, Need::See, group) {
        keeper.target(group)
    } else {
        Target::nameless(group)
    };
    Ok(keeper.permit(peer, need, &target).await?)
}

/// Checks that `peer` may list `name`. Without that right it gets a refusal instead of an empty
/// list, whether or not the name is in use.
async fn permit_name(keeper: &Keeper, peer: &PeerInfo, name: &str) -> Result<(), Error> {
    let Some(access) = keeper.access() else {
        return Ok(());
    };
    let mut target = Target::collection(&name.as_bytes().into(), name);
    // The right to work lets a peer see only topics and queues.
    let is_workable = {
        let state = keeper.state.borrow();
        let topic = name_of(&[TOPIC_PREFIX, name.as_bytes()].concat());
        [topic, Digest::from(name.as_bytes()).derive("queue")]
            .iter()
            .any(|key| state.directory.names.contains_key(key))
    };
    if is_workable
        && [&Target::topic(name), &target]
            .iter()
            .any(|target| access.decide(peer, Need::See, target).is_ok())
    {
        return Ok(());
    }
    target.kind = Kind::Other;
    Ok(keeper.permit(peer, Need::See, &target).await?)
}

fn check_quota(keeper: &Keeper, target: &Target, bytes: u64) -> Result<(), Error> {
    let Some(access) = keeper.access() else {
        return Ok(());
    };
    let lack = access.exceeded(target, 1).or_else(|| {
        (bytes > access.room(target)?).then(|| {
            format!(
                "{bytes} more bytes in {:?} would exceed its prefix's limit",
                target.label()
            )
        })
    });
    lack.map_or(Ok(()), |why| {
        Err(Error::Invalid(format!(
            "{why}; raise it with `mosaik limit`"
        )))
    })
}

pub(super) async fn permit(
    keeper: &Keeper,
    peer: &PeerInfo,
    request: &Request,
) -> Result<(), Error> {
    let cluster = &Target::nameless(&Digest::zero());
    match request {
        Request::Hello | Request::Grants => {}
        // Listings leave out what the peer may not see, and a drop checks each object.
        Request::List(None, _) | Request::Erased(_) | Request::Drop(_) => {
            // Refuse credentials from before a restore. The cluster would otherwise look empty to
            // their holder.
            if let Some(access) = keeper.access() {
                access.check_file_of(peer).map_err(Refusal::from)?;
            }
        }
        Request::List(Some(name), _) => permit_name(keeper, peer, name).await?,
        Request::Purge => {
            keeper.permit(peer, Need::Administer, cluster).await?;
            keeper.check_operator(peer, "purge").await?;
        }
        Request::Change(_) => {
            let access = access(keeper)?;
            access
                .decide(peer, Need::Administer, cluster)
                .inspect_err(|why| access.record(peer, why))
                .map_err(Refusal::from)?;
        }
        Request::Check(head) | Request::Begin(head) => {
            let target = Target::described(&head.id, &head.description);
            keeper.permit(peer, Need::Manage, &target).await?;
            // The right to manage includes writing, except to a machine's outputs.
            keeper.permit(peer, Need::Write, &target).await?;
            check_quota(keeper, &target, 0)?;
        }
        Request::Import((id, _), commands) => {
            permit_on(keeper, peer, Need::Manage, id).await?;
            let target = keeper.target(id);
            // A machine that starts later would continue such a topic as its own.
            let has_writers =
                |step: &Bytes| matches!(postcard::from_bytes(step), Ok(Import::Writers(_)));
            if target.kind == Kind::Topic && commands.iter().any(has_writers) {
                keeper.permit(peer, Need::Administer, &target).await?;
            }
            let bytes = commands.iter().map(|command| command.len() as u64).sum();
            check_quota(keeper, &target, bytes)?;
        }
    }
    Ok(())
}

pub(super) fn list(keeper: &Keeper, peer: &PeerInfo) -> Result<Grants, Error> {
    let access = access(keeper)?;
    let (holder, _) = access.holder(peer).ok_or_else(|| {
        Error::NotAllowed("this node has no valid credentials (--credentials)".to_owned())
    })?;
    access.check_file_of(peer).map_err(Refusal::from)?;
    let listed = Grants {
        are_enforced: access.enforces(),
        may_be_rolled_back: keeper.restored_grants().is_some(),
        ..Grants::default()
    };
    let state = keeper.state.borrow();
    if let Holder::Service(name) = holder {
        return Ok(Grants {
            grants: state.grants.list(Some(&name)),
            ..listed
        });
    }
    let limits = state.grants.limits.iter().map(|(prefix, max)| {
        let (Amount { objects, bytes }, [max_objects, max_bytes]) = (
            access.usage(prefix),
            [max.objects, max.bytes].map(|limit| (limit < u64::MAX).then_some(limit)),
        );
        Limit {
            prefix: prefix.clone(),
            max_objects,
            max_bytes,
            objects,
            bytes,
        }
    });
    Ok(Grants {
        grants: state.grants.list(None),
        limits: limits.collect(),
        revoked: state
            .grants
            .revoked
            .iter()
            .map(ToString::to_string)
            .collect(),
        ..listed
    })
}

/// Refuses a change that a running server would ignore, or that would shut it or the admin out.
fn check_servers(keeper: &Keeper, peer: &PeerInfo, change: &Change) -> Result<(), Error> {
    for entry in keeper.running_entries().iter().chain([peer]) {
        let who = if entry.id() == peer.id() {
            "this node".to_owned()
        } else {
            format!("server {}", entry.id().fmt_short())
        };
        match (access(keeper)?.holder(entry), change) {
            (None, Change::Grant(_) | Change::Limit(..)) => {
                return Err(Error::Invalid(format!(
                    "{who} has no valid credentials; start every server with --credentials"
                )));
            }
            (Some((_, used)), Change::RevokeCredentials(id)) if used == *id => {
                return Err(Error::InUse(format!(
                    "{who} uses these credentials; give it a new file first"
                )));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Returns the command for a change, if one is needed. Only an explicit confirmation becomes
/// `Command::Grants`, which readmits the older files after a restore.
fn command_for(keeper: &Keeper, change: Change) -> Option<Command> {
    if change == Change::confirmation() {
        return Some(Command::Grants(change));
    }
    let is_needed = !keeper.state.borrow().grants.includes(&change);
    is_needed.then_some(Command::AmendGrants(change))
}

pub(super) async fn change(keeper: &Keeper, peer: &PeerInfo, change: Change) -> Result<(), Error> {
    let check = || {
        keeper
            .state
            .borrow()
            .grants
            .check(&change, unix_millis())
            .map_err(Error::Invalid)
    };
    check_servers(keeper, peer, &change)?;
    check()?;
    let done = match command_for(keeper, change.clone()) {
        Some(command) => keeper.execute(command).await,
        None => Ok(()),
    };
    // Check again, because a concurrent change may have reached a limit first.
    check()?;
    let qualifier = if done.is_ok() { "" } else { "may have " };
    let audit =
        |action: fmt::Arguments<'_>| keeper.audit(peer, format_args!("{qualifier}{action}"));
    match &change {
        _ if change == Change::confirmation() => audit(format_args!("confirmed the grants")),
        Change::Grant(grants) => grants
            .iter()
            .for_each(|grant| audit(format_args!("granted {grant}"))),
        Change::Revoke(grants) => grants
            .iter()
            .for_each(|grant| audit(format_args!("revoked {grant}"))),
        Change::Limit(prefix, max) => {
            let [objects, bytes] = [max.objects, max.bytes].map(|limit| {
                if limit == u64::MAX {
                    "any number of".to_owned()
                } else {
                    limit.to_string()
                }
            });
            audit(format_args!(
                "limited {prefix:?} to {objects} objects and {bytes} bytes"
            ));
        }
        Change::RevokeCredentials(id) => audit(format_args!("revoked the credentials {id}")),
    }
    done.map_err(|refusal| unknown(&refusal))?;
    if matches!(change, Change::Revoke(_) | Change::RevokeCredentials(_)) {
        let stored = keeper.await_stored_revocations().await;
        stored.map_err(|refusal| Error::Unknown(refusal.to_string()))?;
    }
    Ok(())
}
