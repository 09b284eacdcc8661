//! Lists the deployments in a catalog, for tools.

use {
    super::{
        advert::Advert,
        fingerprint::{DeploymentId, Intent},
        history::History,
        successor::Successor,
    },
    mosaik_peers::{discovery::Catalog, util::PeerId},
    std::collections::{BTreeMap, BTreeSet, HashMap},
};

/// A deployment that peers advertise.
///
/// Only `successors` are verified, against `operator`. Everything else is the peers' claim. Escape
/// the names before printing them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Advertised {
    /// The service's name.
    pub service: String,
    /// The instance's name.
    pub name: String,
    /// The public key that signs the instance's successors.
    pub operator: Option<[u8; 32]>,
    /// The deployment's epoch.
    pub epoch: u32,
    /// The deployment's id.
    pub id: DeploymentId,
    /// The peers that claim to serve it.
    pub servers: BTreeSet<PeerId>,
    /// The deployment's successor, or two if they conflict.
    pub successors: Vec<Successor>,
}

/// Where an [`Advertised`] deployment is in its life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// It has servers and no successor.
    Active,
    /// It has a successor, and still has servers.
    Superseded,
    /// It has a successor and no server.
    Retired,
    /// It has two different successors.
    Conflict,
}

impl Advertised {
    /// Returns where the deployment is in its life.
    pub fn status(&self) -> Status {
        match self.successors.len() {
            0 => Status::Active,
            1 if self.servers.is_empty() => Status::Retired,
            1 => Status::Superseded,
            _ => Status::Conflict,
        }
    }
}

/// Returns the deployments that the peers in `catalog` serve, including this node, and those that
/// they have replaced. The list is sorted by service, name, operator and epoch.
pub fn advertised(catalog: &Catalog) -> Vec<Advertised> {
    type Versions = BTreeMap<(u32, DeploymentId), (BTreeSet<PeerId>, Vec<Successor>)>;
    let mut instances: BTreeMap<Intent, (Versions, History)> = BTreeMap::new();
    for peer in catalog.iter_signed() {
        for advert in Advert::all_of(peer) {
            let (versions, _) = instances.entry(advert.intent).or_default();
            let (servers, _) = versions.entry((advert.epoch, advert.id)).or_default();
            servers.insert(*peer.id());
        }
    }
    // As for a binding, records count from every peer that has the instance's tag.
    let mut by_tag: HashMap<_, _> = (instances.iter_mut())
        .map(|(intent, (_, history))| (intent.id(), (intent, history)))
        .collect();
    for peer in catalog.iter_signed() {
        for tag in peer.tags() {
            if let Some((intent, history)) = by_tag.get_mut(tag)
                && history.read(peer, intent, None).is_err()
            {
                break;
            }
        }
    }
    let mut list = Vec::new();
    for (intent, (mut versions, history)) in instances {
        for (key, step) in history.steps() {
            let records = [&step.record].into_iter().chain(&step.conflicting);
            versions.entry(*key).or_default().1 = records.cloned().collect();
        }
        for ((epoch, id), (servers, successors)) in versions {
            list.push(Advertised {
                service: intent.service.clone(),
                name: intent.name.clone(),
                operator: intent.operator,
                epoch,
                id,
                servers,
                successors,
            });
        }
    }
    list
}
