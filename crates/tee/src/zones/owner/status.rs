//! Lists a zone's guests for its owner.

use {
    super::{Owner, OwnerError, SETTLE_TIME, wait_for_next_poll},
    crate::zones::trust::measurements_of,
    mosaik_peers::util::PeerId,
    tokio::time::{Instant, sleep},
};

/// Whether a guest takes part in its zone.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum GuestState {
    /// The guest waits for a member or the owner to give it the zone's secrets.
    Waiting {
        /// Whether its data directory holds a keyring.
        has_data: bool,
    },
    /// The guest is a member.
    Member {
        /// See [`Member::secret_number`](crate::zones::Member::secret_number).
        secret_number: u64,
        /// The number of groups and collections that it has open, including the one that holds the
        /// zone's keys.
        groups: usize,
        /// How many groups have lost their majority.
        stalled: usize,
        /// See [`Member::can_lose`](crate::zones::Member::can_lose).
        can_lose: u32,
    },
    /// The guest is not admitted, or does not answer, for this reason.
    Refused(String),
}

/// A guest, as the owner sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GuestStatus {
    /// The guest's id on the parent network.
    pub peer: PeerId,
    /// The name of the listed image that the guest claims to run.
    pub image: Option<String>,
    /// The version of the manifest that the guest uses.
    pub manifest_version: Option<u64>,
    /// Whether the guest takes part in the zone.
    pub state: GuestState,
}

impl Owner {
    /// Lists the guests of the zone. Changes nothing, and does not publish the manifest.
    pub async fn status(&self) -> Result<Vec<GuestStatus>, OwnerError> {
        let deadline = Instant::now() + self.timeout;
        while self.guest_entries().is_empty() {
            wait_for_next_poll(deadline, "a guest of the zone to appear in the network").await?;
        }
        sleep(SETTLE_TIME).await;
        let guests = self.guest_entries();
        let (reports, mut all) = (self.reports().await, Vec::new());
        for guest in guests {
            let state = match reports.get(guest.id()) {
                None => GuestState::Refused(self.why_refused(guest.clone()).await),
                Some(report) if report.secrets == 0 => GuestState::Waiting {
                    has_data: report.backup.is_some(),
                },
                Some(report) => GuestState::Member {
                    secret_number: report.secrets,
                    groups: report.groups.len() + 1,
                    can_lose: report.can_lose,
                    stalled: report
                        .groups
                        .values()
                        .chain([&report.register])
                        .filter(|group| group.is_stalled)
                        .count(),
                },
            };
            let manifest = self.trust.manifest_of(&guest);
            let image = measurements_of(&guest).and_then(|measurements| {
                let mut manifests = [&self.manifest].into_iter().chain(&manifest);
                manifests.find_map(|manifest| Some(manifest.image_of(&measurements)?.name.clone()))
            });
            all.push(GuestStatus {
                peer: *guest.id(),
                image,
                manifest_version: manifest.map(|manifest| manifest.version()),
                state,
            });
        }
        Ok(all)
    }
}
