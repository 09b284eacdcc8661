//! A server's side of grants: who may administer what, and listing and changing the grants themselves.

use {
    super::{Error, Grants, Limit, answers::unknown, wire::Request},
    crate::{
        credentials::{Access, Holder},
        network::keepers::{Keeper, Obstacle},
        peer::PeerInfo,
        topics::wire::unix_ms,
        util::GroupId,
    },
    core::fmt,
    mosaik_primitives::Digest,
    mosaik_state::cluster::{
        grants::{Amount, Change, Kind, Need, Target},
        registry::{Command, TOPIC_PREFIX, name_of},
    },
    std::{sync::Arc, time::SystemTime},
};

fn access(keeper: &Keeper) -> Result<&Arc<Access>, Error> {
    keeper.access().ok_or_else(|| {
        Error::Invalid(
            "the server has no credentials; start every server with --credentials".to_owned(),
        )
    })
}

/// Checks a right on a listed object. Its id is public, so a service without any right must not learn its name from the refusal.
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

/// Refuses a name instead of listing nothing, whether or not the name is in use.
async fn permit_name(keeper: &Keeper, peer: &PeerInfo, name: &str) -> Result<(), Error> {
    let Some(access) = keeper.access() else {
        return Ok(());
    };
    let mut target = Target::collection(&name.as_bytes().into(), name);
    // The right to work shows only topics and queues.
    let is_workable = {
        let state = keeper.state.borrow();
        let topic = name_of(&[TOPIC_PREFIX, name.as_bytes()].concat());
        [topic, Digest::from(name.as_bytes()).derive("queue")]
            .iter()
            .any(|it| state.directory.names.contains_key(it))
    };
    if is_workable
        && [&Target::topic(name), &target]
            .iter()
            .any(|it| access.decide(peer, Need::See, it).is_ok())
    {
        return Ok(());
    }
    target.kind = Kind::Other;
    Ok(keeper.permit(peer, Need::See, &target).await?)
}

fn check_room(keeper: &Keeper, target: &Target) -> Result<(), Error> {
    keeper
        .access()
        .and_then(|it| it.exceeded(target, 1))
        .map_or(Ok(()), |why| {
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
        // Listings leave out what the peer may not see, and a drop checks each object.
        Request::Hello
        | Request::List(None, _)
        | Request::Grants
        | Request::Erased(_)
        | Request::Drop(_) => {}
        Request::List(Some(name), _) => permit_name(keeper, peer, name).await?,
        Request::Purge => keeper.permit(peer, Need::Administer, cluster).await?,
        Request::Change(_) => access(keeper)?
            .decide(peer, Need::Administer, cluster)
            .map_err(Obstacle::from)?,
        Request::Check(head) | Request::Begin(head) => {
            let target = Target::described(&head.id, &head.description);
            keeper.permit(peer, Need::Manage, &target).await?;
            check_room(keeper, &target)?;
        }
        Request::Import((id, _), _) => {
            permit_on(keeper, peer, Need::Manage, id).await?;
            check_room(keeper, &keeper.target(id))?;
        }
    }
    Ok(())
}

pub(super) fn list(keeper: &Keeper, peer: &PeerInfo) -> Result<Grants, Error> {
    let access = access(keeper)?;
    let (holder, _) = access.holder(peer).ok_or_else(|| {
        Error::NotAllowed("this node has no valid credentials (--credentials)".to_owned())
    })?;
    let state = keeper.state.borrow();
    let listed = Grants {
        are_enforced: access.enforces(),
        may_be_rolled_back: ![0, state.directory.epoch.id].contains(&state.grants.epoch),
        ..Grants::default()
    };
    if let Holder::Service(name) = holder {
        return Ok(Grants {
            grants: state.grants.list(Some(&name)),
            ..listed
        });
    }
    let limits = state.grants.limits.iter().map(|(prefix, max)| {
        let (Amount { objects, bytes }, [max_objects, max_bytes]) = (
            access.usage(prefix),
            [max.objects, max.bytes].map(|it| (it < u64::MAX).then_some(it)),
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

pub(super) async fn change(keeper: &Keeper, peer: &PeerInfo, change: Change) -> Result<(), Error> {
    let check = || {
        keeper
            .state
            .borrow()
            .grants
            .check(&change, unix_ms(SystemTime::now()))
            .map_err(Error::Invalid)
    };
    check_servers(keeper, peer, &change)?;
    check()?;
    let done = keeper.execute(Command::Grants(change.clone())).await;
    // Another change may have taken the last of the room.
    check()?;
    let doubt = if done.is_ok() { "" } else { "may have " };
    let audit = |deed: fmt::Arguments<'_>| keeper.audit(peer, format_args!("{doubt}{deed}"));
    match &change {
        Change::Grant(grants) => grants
            .iter()
            .for_each(|it| audit(format_args!("granted {it}"))),
        Change::Revoke(grants) => grants
            .iter()
            .for_each(|it| audit(format_args!("revoked {it}"))),
        Change::Limit(prefix, max) => {
            let [objects, bytes] = [max.objects, max.bytes].map(|it| {
                if it == u64::MAX {
                    "any number of".to_owned()
                } else {
                    it.to_string()
                }
            });
            audit(format_args!(
                "limited {prefix:?} to {objects} objects and {bytes} bytes"
            ));
        }
        Change::RevokeCredentials(id) => audit(format_args!("revoked the credentials {id}")),
    }
    done.map_err(|it| unknown(&it))
}
