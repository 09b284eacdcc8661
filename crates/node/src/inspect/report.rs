//! Assembles a node's [`Report`] from its subsystems.

use {
    super::{PeerReport, Report, Subject, TicketReport, groups, problems},
    crate::{NetworkStatus, cluster::Role, subsystems::Subsystems},
    chrono::Utc,
    mosaik_groups::naming,
    mosaik_peers::{
        tickets::{Expiration, Jwt, Unproven},
        transport::PeerPath,
        util::{
            inspection::{millis, node},
            report,
        },
    },
};

const MAX_SERVERS: usize = 64;

pub(crate) fn report(local: &Subsystems) -> Report {
    let (links, me) = (local.discovery.links(), local.discovery.my_info());
    let status = NetworkStatus::of(local);
    let peers = status.peers.iter().map(|peer| {
        report!(PeerReport {
            id: node(&peer.id),
            is_relayed: matches!(peer.path, PeerPath::Relay(_)),
            path: match &peer.not_direct {
                Some(why) => format!("{}, because {why}", peer.path),
                None => peer.path.to_string(),
            },
            rtt_us: peer.rtt.as_micros() as u64,
        })
    });
    let tags = me.tags().iter().map(|tag| Subject::of(*tag).label());
    let (catalog, function) = (local.discovery.catalog(), crate::cluster::function());
    let servers = catalog
        .peers()
        .filter(|peer| peer.functions().contains(&function));
    let mut report = report!(Report {
        node: report!(Subject {
            id: node(me.id()),
            name: local.name.clone(),
        }),
        network: local.network.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        wire_version: mosaik_peers::transport::links::header::VERSION,
        audience: local.discovery.audience().to_string(),
        commit: env!("MOSAIK_BUILD_COMMIT").to_owned(),
        process: std::process::id(),
        uptime_ms: millis(local.started.elapsed()),
        tags: tags.collect(),
        location: me
            .location()
            .map_or_default(|location| location.to_string()),
        addresses: status.addresses.iter().map(ToString::to_string).collect(),
        peers: peers.collect(),
        servers: servers
            .take(MAX_SERVERS)
            .map(|peer| node(peer.id()))
            .collect(),
        is_client: Role::advertised_by(&me) == Some(Role::Client)
            && local
                .discovery
                .access()
                .is_none_or(|access| access.expects_servers()),
        tickets: tickets(local),
    });
    links.probes().report(&mut report);
    local.streams.report(&mut report);
    local.functions.report(&mut report);
    let internal = [
        super::remote::function(),
        crate::cluster::function(),
        naming::CALL.into(),
        naming::SCAN.into(),
        naming::TOPICS.into(),
        naming::BUNDLES.into(),
        naming::DISKS.into(),
        naming::LEADERS.into(),
        naming::HOLDINGS.into(),
        naming::ERRANDS.into(),
        naming::RELAYED_EXPORT.into(),
        naming::CLUSTER.into(),
        naming::SURVEY.into(),
        naming::BACKUPS.into(),
        naming::ADMIN.into(),
        naming::EXPORT.into(),
    ];
    report
        .handlers
        .retain(|handler| !internal.contains(&handler.function.id));
    report
        .callers
        .retain(|caller| !internal.contains(&caller.function.id));
    groups::report(&local.groups, &local.discovery, &mut report);
    problems::of_node(&local.discovery, &status, &mut report);
    problems::of_refusals(&local.discovery, &mut report);
    problems::of_activity(&mut report);
    report.problems.sort_by_key(|problem| !problem.is_error);
    report
}

fn tickets(local: &Subsystems) -> Vec<TicketReport> {
    let (me, now) = (local.discovery.my_info(), Utc::now());
    // A credentials file reports its own expiry.
    let has_file = local.discovery.access().is_some();
    let tokens = me
        .tickets_of(Jwt::CLASS)
        .filter(|ticket| !has_file || !mosaik_peers::credentials::is_credential(ticket.data()))
        .map(|ticket| {
            let Ok(Unproven { claims, .. }) = Unproven::read(ticket.data()) else {
                return report!(TicketReport {
                    name: "malformed JWT".to_owned(),
                });
            };
            let lifetime = claims.expires.zip(claims.issued);
            report!(TicketReport {
                name: claims
                    .issuer
                    .map_or_else(|| "JWT".to_owned(), |issuer| format!("JWT from {issuer}")),
                expires_in_ms: claims.expires.map(|at| (at - now).num_milliseconds()),
                lifetime_ms: lifetime.and_then(|(to, from)| (to - from).to_std().ok().map(millis)),
            })
        });
    let mut tickets: Vec<_> = tokens.collect();
    // Only a validator can read the expiry of a ticket of another class.
    if tickets.is_empty()
        && !has_file
        && let Some(Ok(Expiration::At(at))) = local.discovery.own_admission()
    {
        tickets.push(report!(TicketReport {
            name: format!("admission to {}", local.network.label()),
            expires_in_ms: Some((at - now).num_milliseconds()),
            lifetime_ms: None,
        }));
    }
    tickets
}
