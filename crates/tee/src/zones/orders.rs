//! The function through which the owner founds and recovers a zone.
//!
//! Every guest serves it on the parent network. The owner's signature covers the zone, both ends of
//! the connection and a nonce that the guest uses once, so an order cannot be replayed or
//! redirected. The owner sends orders only to attested guests.

use {
    super::{
        OwnerSecret,
        custody::Guest,
        keyring::{BACKUP_FILE, Backup},
        trust::Trust,
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik_groups::{Groups, Role},
    mosaik_messaging::functions::{Caller, Functions, Handler, handler::BuilderError},
    mosaik_peers::util::{GroupId, PeerId, blocking},
    mosaik_primitives::Digest,
    parking_lot::Mutex,
    serde::{Deserialize, Serialize},
    std::{
        collections::BTreeMap,
        fs::File,
        io::{self, Read},
        sync::Arc,
    },
    tokio::time::timeout,
};

/// How long a guest waits for the register to get a leader.
const START_TIMEOUT: Duration = Duration::from_secs(15);
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The limit on reading a backup, whose size the host controls. It is enough for half a million
/// groups.
const MAX_BACKUP_BYTES: u64 = 16 << 20;

/// Why a guest refused the owner's order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum OrderError {
    /// The order is not signed by the zone's owner for this guest and this connection.
    #[error("the order is not signed by the zone's owner")]
    NotOwner,
    /// The order's nonce was used before, or was never issued.
    #[error("the order was already used")]
    Replayed,
    /// The order cannot be decoded.
    #[error("malformed order; the guest may run another version of mosaik")]
    Malformed,
    /// The zone has a running member, so starting it again would split it.
    #[error("the zone is already running")]
    AlreadyRunning,
    /// The guest cannot verify its own ticket, so it could not verify the other guests either.
    #[error("the guest fails the zone's own checks: {0}")]
    NotAdmitted(String),
    /// The guest's data directory cannot be read.
    #[error("the guest's keyring cannot be read: {0}")]
    Keyring(String),
    /// The order could not be completed in time. It may still take effect.
    #[error("the zone's members did not elect a leader in time")]
    Unavailable,
}

impl OrderError {
    /// Returns whether the guest executed the order, or `None` if that is unknown.
    ///
    /// After `Some(false)`, it is safe to try again.
    pub const fn has_run(&self) -> Option<bool> {
        match self {
            Self::Replayed | Self::Keyring(..) | Self::Unavailable => None,
            Self::NotOwner | Self::Malformed | Self::AlreadyRunning | Self::NotAdmitted(..) => {
                Some(false)
            }
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(super) enum Order {
    /// Changes nothing, and needs no nonce.
    Report,
    /// Starts the register with these secrets and groups, and adds a new secret.
    Start(Backup),
    /// Lets a register that has lost its majority continue on this member.
    ContinueRegister,
    /// Lets these groups continue from the disks of a majority of their voters.
    Resume(Vec<GroupId>),
    /// Lets a group continue from the best copy that this member can reach.
    Force(GroupId),
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Request {
    /// The owner's manifest. The host could keep it from a guest if it came only through discovery.
    pub(super) manifest: Option<Bytes>,
    order: Bytes,
    nonce: Digest,
    signature: Bytes,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct GroupReport {
    pub(super) has_leader: bool,
    pub(super) is_stalled: bool,
    /// The number of commands in the member's log, or `None` if it only reads.
    pub(super) commands: Option<u64>,
}

/// A guest's answer to every order.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Report {
    /// The nonce for the next order.
    pub(super) nonce: Digest,
    /// The number of secrets that the guest holds. It is 0 until the guest is a member.
    pub(super) secrets: u64,
    /// Whether the guest has also verified its store, so that its program can open groups.
    pub(super) has_joined: bool,
    /// The keyring and the groups in the data directory of a guest that is not a member yet.
    pub(super) backup: Option<Bytes>,
    pub(super) stored: Vec<GroupId>,
    pub(super) can_lose: u32,
    pub(super) register: GroupReport,
    pub(super) groups: BTreeMap<GroupId, GroupReport>,
}

/// The zone, the guest and the caller.
type Route<'a> = (&'a Digest, &'a PeerId, &'a PeerId);

fn signed_part((zone, guest, caller): Route<'_>, nonce: &Digest, order: &[u8]) -> Digest {
    let parts: [&[u8]; 6] = [
        b"mosaik zone order v1",
        zone.as_bytes(),
        guest.as_bytes(),
        caller.as_bytes(),
        nonce.as_bytes(),
        order,
    ];
    Digest::from_parts(&parts)
}

impl Request {
    pub(super) fn sign(
        secret: &OwnerSecret,
        route: Route<'_>,
        nonce: Digest,
        order: &Order,
    ) -> Self {
        let order = postcard::to_stdvec(order).expect("an order has only lists of known length");
        let signature = secret.sign(&signed_part(route, &nonce, &order));
        Self {
            manifest: None,
            order: order.into(),
            nonce,
            signature: signature.to_vec().into(),
        }
    }

    /// Returns the order if it is valid, and replaces `nonce` if the order has used it.
    fn accept(
        &self,
        trust: &Trust,
        route: Route<'_>,
        nonce: &mut Digest,
    ) -> Result<Order, OrderError> {
        let signed = signed_part(route, &self.nonce, &self.order);
        if !trust.zone().owner().has_signed(&signed, &self.signature) {
            return Err(OrderError::NotOwner);
        }
        let order = postcard::from_bytes(&self.order).map_err(|_| OrderError::Malformed)?;
        if !matches!(order, Order::Report) {
            if self.nonce != *nonce {
                return Err(OrderError::Replayed);
            }
            *nonce = Digest::random();
        }
        Ok(order)
    }
}

pub(super) fn caller(parent: &Functions, trust: &Trust) -> Caller<Request, Report, OrderError> {
    let caller = parent
        .caller()
        .with_function_id(trust.id().derive("orders"));
    // Having no guests is reported as an error of its own, so it needs no warning.
    let caller = caller.online_when(|handlers| handlers.minimum_of(0));
    caller
        .require_handler_ticket(trust.clone())
        .with_call_timeout(CALL_TIMEOUT)
        .build()
}

/// Serves orders on `parent`, where this node has the id `me`.
pub(super) fn serve(
    parent: &Functions,
    me: PeerId,
    guest: Arc<Guest>,
) -> Result<Handler<Request, Report, OrderError>, BuilderError> {
    let nonce = Arc::new(Mutex::new(Digest::random()));
    parent
        .handler()
        .with_function_id(guest.trust.id().derive("orders"))
        .require_handler_ticket(guest.trust.clone())
        // The owner's signature authorizes an order.
        .without_grants()
        .run_to_completion(true)
        .serve(move |request: Request, context| {
            let (guest, nonce, caller) = (
                Arc::clone(&guest),
                Arc::clone(&nonce),
                *context.caller().id(),
            );
            async move {
                let route = (guest.trust.id(), &me, &caller);
                let (order, nonce) = {
                    let mut nonce = nonce.lock();
                    (request.accept(&guest.trust, route, &mut nonce), *nonce)
                };
                let order = order?;
                if let Some(manifest) = &request.manifest {
                    guest.trust.learn(manifest);
                }
                execute(&guest, order).await?;
                report(&guest, nonce).await
            }
        })
}

async fn execute(guest: &Arc<Guest>, order: Order) -> Result<(), OrderError> {
    let zone = guest.trust.zone().name();
    match order {
        Order::Report => Ok(()),
        Order::Start(backup) => start(guest, backup).await,
        Order::ContinueRegister => continue_register(guest).await,
        Order::Resume(groups) => {
            warn!(
                zone,
                groups = groups.len(),
                "the owner lets groups continue from their disks"
            );
            guest
                .register
                .allow_resume(&groups)
                .await
                .map_err(|_| OrderError::Unavailable)
        }
        Order::Force(group) => {
            warn!(
                zone,
                ?group,
                "the owner forces a group to continue without its majority"
            );
            guest.groups.recover_by_order(&group);
            Ok(())
        }
    }
}

async fn continue_register(guest: &Guest) -> Result<(), OrderError> {
    guest.groups.recover_by_order(guest.register.id());
    let online = timeout(START_TIMEOUT, guest.register.when().online()).await;
    online.map_err(|_| OrderError::Unavailable)
}

async fn start(guest: &Arc<Guest>, backup: Backup) -> Result<(), OrderError> {
    let catalog = guest.discovery.catalog();
    let is_running = || guest.cipher.secrets() > 0;
    if is_running() || catalog.iter_signed().any(|peer| guest.has_joined(peer)) {
        return Err(OrderError::AlreadyRunning);
    }
    let admitted = guest.trust.verdict(guest.discovery.me()).await;
    admitted.map_err(|why| OrderError::NotAdmitted(why.to_string()))?;
    continue_register(guest).await?;
    // The register has keys only if every member that could open them has stopped.
    let old = guest.register.keys();
    if is_running() {
        return Err(OrderError::AlreadyRunning);
    }
    let (mut keyring, unavailable) = (backup.keyring, |_| OrderError::Unavailable);
    // New records never use a secret from a disk, which an evicted guest may know.
    keyring.rotate();
    let current = guest.trust.current().ok_or(OrderError::Unavailable)?;
    let keys = guest.seal_keys(&keyring, current, BTreeMap::new()).await;
    let keys = keys.ok_or(OrderError::Unavailable)?;
    // The groups come first, because members open them as soon as they have the keys.
    guest
        .register
        .allow_resume(&backup.groups)
        .await
        .map_err(unavailable)?;
    let is_started = guest
        .register
        .replace_keys(old, keys)
        .await
        .map_err(unavailable)?;
    is_started.ok_or(OrderError::AlreadyRunning)
}

/// Returns how many failures all of a member's groups survive, including the register.
pub(super) fn can_lose(groups: &Groups, me: &PeerId) -> u32 {
    let open = groups
        .overview()
        .into_iter()
        .filter(|group| !group.shared.has_ended());
    open.map(|group| group.can_lose(me)).min().unwrap_or(0)
}

async fn report(guest: &Guest, nonce: Digest) -> Result<Report, OrderError> {
    let secrets = guest.cipher.secrets() as u64;
    let mut backup = None;
    if let Some(path) = guest
        .directory
        .as_ref()
        .filter(|_| secrets == 0)
        .map(|directory| directory.join(BACKUP_FILE))
    {
        let read = blocking(move || {
            let mut content = Vec::new();
            File::open(path)?
                .take(MAX_BACKUP_BYTES)
                .read_to_end(&mut content)?;
            io::Result::Ok(content)
        });
        match read.await {
            Ok(content) => backup = Some(content.into()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(OrderError::Keyring(error.to_string())),
        }
    }
    let groups = guest.groups.overview().into_iter().filter_map(|group| {
        let status = group.shared.status.lock();
        let report = GroupReport {
            has_leader: status.leader.is_some(),
            is_stalled: status
                .stall
                .as_ref()
                .is_some_and(|stall| stall.needed_bytes.is_none()),
            commands: (!group.is_observer).then(|| status.last.into()),
        };
        (status.role != Role::Stopped).then_some((*group.id(), report))
    });
    let mut groups: BTreeMap<_, _> = groups.collect();
    let register = groups
        .remove(guest.register.id())
        .ok_or(OrderError::Unavailable)?;
    Ok(Report {
        nonce,
        secrets,
        has_joined: guest.has_joined(&guest.discovery.me()),
        backup,
        stored: if secrets == 0 {
            guest.stored.clone()
        } else {
            Vec::new()
        },
        can_lose: can_lose(&guest.groups, guest.discovery.me().id()),
        register,
        groups,
    })
}

mosaik_peers::util::pinned::shapes!("zone orders": OrderError, Order, Request, Report);

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::zones::Zone,
        iroh::SecretKey,
        mosaik_node::{Network, Preset},
    };

    // Guarantees: A3
    #[tokio::test]
    async fn an_order_counts_once_and_only_from_the_owner_for_this_guest() {
        let network = Network::builder(Digest::random()).with_preset(Preset::Isolated);
        let network = network.build().await.expect("started");
        let (owner, stranger) = (OwnerSecret::generate(), OwnerSecret::generate());
        let trust = Trust::follow(&Zone::new("vault", owner.public()), network.discovery());
        let [guest, caller, other] = [(); 3].map(|()| SecretKey::generate().public());
        let (route, issued) = ((trust.id(), &guest, &caller), Digest::random());
        let mut nonce = issued;
        let mut accept = |request: &Request| request.accept(&trust, route, &mut nonce).map(drop);
        let sign = |secret, route, order| Request::sign(secret, route, issued, &order);
        let changed = Request {
            order: sign(&owner, route, Order::ContinueRegister).order,
            ..sign(&owner, route, Order::Report)
        };
        let other_zone = Digest::random();
        for forged in [
            changed,
            sign(&stranger, route, Order::Report),
            sign(&stranger, route, Order::ContinueRegister),
            sign(
                &owner,
                (&other_zone, &guest, &caller),
                Order::ContinueRegister,
            ),
            sign(
                &owner,
                (trust.id(), &other, &caller),
                Order::ContinueRegister,
            ),
            sign(
                &owner,
                (trust.id(), &guest, &other),
                Order::ContinueRegister,
            ),
        ] {
            assert_eq!(accept(&forged), Err(OrderError::NotOwner));
        }
        let genuine = sign(&owner, route, Order::ContinueRegister);
        assert_eq!(accept(&genuine), Ok(()));
        assert_eq!(accept(&genuine), Err(OrderError::Replayed));
        network.close().await;
    }
}
