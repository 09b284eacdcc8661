//! Finds the nodes and the group that a `mosaik group` command is meant for.

use {
    super::args::{NodeArgs, abbreviates, names_network, parse_id},
    crate::{failure::Failure, session::say},
    mosaik::{
        Digest,
        network::control::{self, GroupOverview, NodeOverview, Target},
        primitives::ShortFmtExt,
    },
    std::{
        collections::{BTreeMap, BTreeSet},
        path::{Path, PathBuf},
    },
};

/// A node with its view of one group.
pub(crate) struct Member {
    pub(crate) target: Target,
    pub(crate) node: NodeOverview,
    pub(crate) group: GroupOverview,
}

/// Splits positional arguments into an optional leading directory and exactly `N` names or ids.
pub(crate) fn operands<const N: usize>(
    operands: &[PathBuf],
) -> Result<(Option<&Path>, [String; N]), Failure> {
    let Some((directory @ ([] | [_]), texts)) = operands.split_last_chunk::<N>() else {
        return Err(Failure::usage("wrong number of arguments; see --help"));
    };
    let ids = texts
        .each_ref()
        .map(|text| text.to_string_lossy().into_owned());
    Ok((directory.first().map(PathBuf::as_path), ids))
}

/// Returns the id that starts with `prefix`. Fails if several do, using `what` in the message.
pub(crate) fn complete(
    ids: impl Iterator<Item = Digest>,
    prefix: &str,
    what: &str,
) -> Result<Option<Digest>, Failure> {
    let mut found: BTreeSet<_> = ids
        .filter(|id| id.to_string().starts_with(prefix))
        .collect();
    if found.len() > 1 {
        return Err(Failure::new(format!(
            "there are several {what}s whose id begins with {prefix}; give a longer prefix"
        )));
    }
    Ok(found.pop_first())
}

impl NodeArgs {
    /// Returns whether `node` matches the filters. A stopped node's ids may be unknown, in which
    /// case they count as a match.
    fn selects(&self, node: &NodeOverview) -> bool {
        let network = node.network.zip(self.network.as_deref());
        let node = node.node.zip(self.node.as_deref());
        node.is_none_or(|(id, text)| abbreviates(text, id))
            && network.is_none_or(|(id, text)| names_network(text, id))
    }

    /// Returns the node that uses `directory`, or else the matching running nodes. Fails if none.
    pub(crate) async fn nodes(
        &self,
        directory: Option<&Path>,
    ) -> Result<Vec<(Target, NodeOverview)>, Failure> {
        if let Some(directory) = directory {
            let node = control::status(directory).await?;
            if !self.selects(&node) {
                let directory = directory.display();
                return Err(Failure::new(format!(
                    "{directory} belongs to another node or network"
                )));
            }
            return Ok(vec![(Target::Directory(directory.to_owned()), node)]);
        }
        let mut nodes = Vec::new();
        for answer in control::running().await {
            match answer {
                Ok(node) => nodes.push(node),
                Err(why) => say!("skipped {why}"),
            }
        }
        nodes.retain(|(_, node)| self.selects(node));
        nodes.sort_by_key(|(_, node)| (node.network, node.node));
        if nodes.is_empty() {
            return Err(Failure::new(
                "no matching node runs here. Run this on the node's machine, as the same user and with \
                 the same MOSAIK_RUNTIME_DIR, or name its data directory",
            ));
        }
        Ok(nodes)
    }

    /// Returns the matching members of the group with this name or prefix of its id, or of the shared log
    /// that holds such a topic. Fails if none.
    pub(crate) async fn members(
        &self,
        directory: Option<&Path>,
        group: &str,
    ) -> Result<Vec<Member>, Failure> {
        let nodes = self.nodes(directory).await?;
        let groups = nodes.iter().flat_map(|(_, node)| &node.groups);
        // A topic stands for the shared log that holds it.
        let logs: BTreeMap<_, _> = groups
            .clone()
            .flat_map(|log| log.topics.iter().map(|topic| (topic.id, log.id)))
            .collect();
        let named = groups.clone().filter(|it| {
            let mut names = it.topics.iter().map(|topic| &topic.name).chain([&it.name]);
            names.any(|name| !name.is_empty() && name == group.trim())
        });
        let named: BTreeSet<_> = named.map(|it| it.id).collect();
        let prefix = &match (named.first(), named.len()) {
            (Some(id), 1) => id.to_string(),
            (Some(_), _) => {
                return Err(Failure::new(format!(
                    "several groups are named {group:?}; give an id"
                )));
            }
            (None, _) => parse_id(group)
                .map_err(|why| Failure::usage(format!("{group}: {why}, or a group's name")))?,
        };
        let ids = groups.map(|group| group.id).chain(logs.keys().copied());
        let id = complete(ids, prefix, "group")?
            .map(|id| logs.get(&id).copied().unwrap_or(id))
            .ok_or_else(|| {
                let has = if directory.is_some() {
                    "the node has"
                } else {
                    "the nodes here have"
                };
                Failure::new(format!(
                    "{has} no group whose id begins with {prefix}; `mosaik group status` lists them"
                ))
            })?;
        let members = nodes.into_iter().filter_map(|(target, node)| {
            let group = node.groups.iter().find(|group| group.id == id)?.clone();
            Some(Member {
                target,
                node,
                group,
            })
        });
        let members: Vec<_> = members.collect();
        // The same group id can exist in several networks. If it does, the user must choose one.
        let networks = members.iter().filter_map(|member| member.node.network);
        let networks: BTreeSet<_> = networks.collect();
        if networks.len() > 1 {
            let networks: Vec<_> = networks.iter().map(|id| id.short().to_string()).collect();
            return Err(Failure::new(format!(
                "group {} exists in the networks {}; choose one with --network",
                id.short(),
                networks.join(", ")
            )));
        }
        Ok(members)
    }
}
