//! Compares a server's collections with each other, and with its limit on data.

use {
    super::{description::Description, hosting::Hosting, namesakes::Conflict, replica::Replica},
    crate::{
        collections::Error,
        util::{GroupId, inspection::problem_kind},
    },
    core::{convert::Infallible, time::Duration},
    futures::future::join_all,
    mosaik_primitives::ShortFmtExt,
    std::{collections::BTreeMap, sync::Arc},
};

const INTERVAL: Duration = Duration::from_secs(1);

pub(super) type Open = (GroupId, Arc<Description>, Arc<dyn Replica>);
/// The size of each collection, with the version at which it was measured.
type Sizes = BTreeMap<GroupId, (u64, u64)>;

pub(super) async fn run(hosting: &Hosting, max_bytes: u64) -> Infallible {
    let mut sizes = Sizes::new();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let open = hosting.open();
        let measured = open.clone();
        // The task fails only when the runtime shuts down.
        sizes = crate::util::spawn_blocking(move || measure(&measured, &sizes))
            .await
            .unwrap_or_default();
        let is_full = sizes.values().map(|(_, bytes)| bytes).sum::<u64>() > max_bytes;
        let largest = sizes
            .iter()
            .max_by_key(|(_, (_, bytes))| bytes)
            .map(|(id, _)| *id);
        let mut names: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for one @ (id, description, replica) in &open {
            names.entry(description.name()).or_default().push(one);
            let full = || {
                (
                    problem_kind::FULL_SERVER,
                    format!(
                        "the collections exceed the limit of {max_bytes} bytes, and this is the largest"
                    ),
                    "Remove entries, or raise --max-bytes on all servers. Until then, writes that add data fail.",
                )
            };
            replica.show(
                problem_kind::FULL_SERVER,
                (is_full && largest == Some(*id)).then(full),
            );
        }
        let reviews = open
            .iter()
            .map(|one| review(one, &names[&one.1.name()], is_full));
        for error in join_all(reviews).await.into_iter().filter_map(Result::err) {
            // The group reports why it cannot commit.
            tracing::debug!(%error, "cannot review a collection");
        }
    }
}

fn measure(open: &[Open], before: &Sizes) -> Sizes {
    let size = |(id, _, replica): &Open| {
        let version = replica.summary().version;
        let known = before.get(id).filter(|(measured, _)| *measured == version);
        (
            *id,
            known.copied().unwrap_or_else(|| (version, replica.bytes())),
        )
    };
    open.iter().map(size).collect()
}

async fn review(
    (id, description, replica): &Open,
    namesakes: &[&Open],
    is_full: bool,
) -> Result<(), Error<()>> {
    if replica.is_leader() && replica.summary().succession.is_full != is_full {
        replica.set_full(is_full).await?;
    }
    let own = replica.summary();
    replica.set_superseded(
        namesakes
            .iter()
            .any(|namesake| namesake.0 != *id && own.is_superseded_by(&namesake.2.summary())),
    );
    let mut split = None;
    for (other, theirs, namesake) in namesakes {
        if other == id || own.conflict(&namesake.summary()).is_none() {
            continue;
        }
        // Either replica may merely lag. Read the successor first, because the seal precedes its opening.
        namesake.refresh().await?;
        let namesake = namesake.summary();
        replica.refresh().await?;
        let own = replica.summary();
        match own.conflict(&namesake) {
            Some(Conflict::Stray) => {
                replica
                    .seal_stray(own.succession.transitions, *other)
                    .await?;
            }
            Some(Conflict::Split) => {
                let difference = theirs.difference(description);
                let other = other.short();
                split = Some((
                    problem_kind::SPLIT_NAME,
                    format!(
                        "the servers also keep this name {difference} (group {other}), and both have content"
                    ),
                    "Stop the programs that use one of them, copy what you need from it, and empty it.",
                ));
            }
            None => {}
        }
    }
    replica.show(problem_kind::SPLIT_NAME, split);
    Ok(())
}
