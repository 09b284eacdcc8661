//! Configures and binds the iroh endpoint for each preset.

use {
    super::{
        ALPN,
        address_book::AddressBook,
        congestion,
        links::Others,
        preset::Preset,
        relay::{Everywhere, Gate, Relays},
    },
    crate::util::PeerId,
    core::{
        net::{Ipv4Addr, Ipv6Addr, SocketAddr},
        time::Duration,
    },
    iroh::{
        Endpoint, RelayMode, SecretKey,
        endpoint::{
            BindError, BindOpts, IdleTimeout, InvalidSocketAddr, MtuDiscoveryConfig,
            PortmapperConfig, QuicTransportConfig, VarInt,
        },
    },
    mosaik_primitives::Limits,
    std::{collections::BTreeSet, sync::Arc},
};

/// Maximum unacknowledged bytes per connection, across all its sub-streams. Segments get
/// [`Limits::bulk_window_bytes`] on top, so that they cannot use it up.
const SEND_WINDOW_BYTES: u64 = 16 << 20;
/// A connection's initial receive window, which limits how much data a peer can make us
/// buffer before it is admitted. It grows as this side opens or accepts sub-streams.
pub(super) const UNREAD_BYTES: u64 = 4 << 20;
/// Size of a connection's datagram receive buffer. It can be small: probes are nine bytes and are
/// read immediately, and gossip connections never read datagrams.
const UNREAD_DATAGRAM_BYTES: usize = 16 << 10;
/// Maximum number of unidirectional streams per connection. They carry gossip, and the segments of
/// sub-streams.
const UNI_STREAMS: u32 = 256;
/// An overtaken packet counts as lost after this many later packets, or after
/// `LOST_AFTER_ROUND_TRIPS`. QUIC's defaults of 3 and 1.125 resend most packets on a path that
/// reorders them. A longer time would delay every retransmission.
const LOST_AFTER_PACKETS: u32 = 64;
const LOST_AFTER_ROUND_TRIPS: f32 = 1.2;
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the RTT assumed before one is measured. It determines the first retransmission delay,
/// and how long closing waits for a dead peer (about nine times this value).
const fn initial_rtt(preset: Preset) -> Duration {
    Duration::from_millis(match preset {
        Preset::Isolated | Preset::Local => 30,
        Preset::Lan => 60,
        // The initial RTT that RFC 9002 recommends in section 6.2.2.
        Preset::Internet => 333,
    })
}

pub struct Settings<'w> {
    pub secret_key: &'w SecretKey,
    pub preset: Preset,
    pub addresses: &'w BTreeSet<SocketAddr>,
    pub port: Option<u16>,
    pub external: &'w BTreeSet<SocketAddr>,
    pub limits: &'w Limits,
    pub mode: &'w RelayMode,
    pub relays: &'w Relays,
    pub gate: Option<&'w Gate>,
    pub others: &'w Others,
}

/// Binds the endpoint. Without addresses or a port, prefers a port derived from the node's key, so
/// that a restarted node keeps its address.
pub async fn bind<E>(settings: &Settings<'_>) -> Result<Endpoint, E>
where
    E: From<BindError> + From<InvalidSocketAddr>,
{
    if settings.addresses.is_empty() && settings.port.is_none() {
        let port = port_of(&settings.secret_key.public());
        if let Ok(endpoint) = bind_to::<E>(settings, port).await {
            return Ok(endpoint);
        }
    }
    bind_to(settings, settings.port.unwrap_or(0)).await
}

/// Derives a stable port from the peer id, above the range that Linux assigns automatically.
fn port_of(peer: &PeerId) -> u16 {
    const FIRST: u16 = 61_000;
    let [high, low, ..] = *mosaik_primitives::Digest::hash(peer.as_bytes()).as_bytes();
    FIRST + u16::from_le_bytes([high, low]) % (u16::MAX - FIRST)
}

async fn bind_to<E>(settings: &Settings<'_>, port: u16) -> Result<Endpoint, E>
where
    E: From<BindError> + From<InvalidSocketAddr>,
{
    // Share our relay map with iroh, so that we can inspect and change the relays that it uses.
    let relays = match settings.mode {
        RelayMode::Disabled => RelayMode::Disabled,
        _ => RelayMode::Custom(settings.relays.used().clone()),
    };
    let mut builder = settings
        .relays
        .outbound()
        .endpoint()
        .secret_key(settings.secret_key.clone())
        .alpns(vec![ALPN.to_vec()])
        .relay_mode(relays)
        .portmapper_config(portmapper(settings.preset))
        .transport_config(quic(settings.limits, settings.preset))
        .hooks(settings.others.clone())
        .address_lookup(AddressBook);
    if let Some(everywhere) = Everywhere::new(settings.mode) {
        builder = builder.address_lookup(everywhere);
    }
    if let Some(proxy) = settings.gate.and_then(|gate| gate.url().ok()) {
        builder = builder.proxy_url(proxy.into());
    }
    if !settings.addresses.is_empty() {
        builder = builder.clear_ip_transports();
        for address in settings.addresses {
            builder = builder.bind_addr(*address)?;
        }
    } else if settings.preset.is_loopback() {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        builder = builder.clear_ip_transports().bind_addr(address)?;
    } else {
        // IPv6 is optional, as in iroh's defaults.
        let optional = BindOpts::default().set_is_required(false);
        builder = builder
            .bind_addr(SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)))?
            .bind_addr_with_opts(SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)), optional)?;
    }
    for address in settings.external {
        builder = builder.external_addr(*address);
    }
    let bound = builder.bind().await;
    if let Err(BindError::Sockets { source, .. }) = &bound
        && port == settings.port.unwrap_or(0)
    {
        // Log the address and the cause, because the error's text names neither and is part of the
        // API.
        error!(addresses = ?settings.addresses, port = settings.port, "cannot listen: {source}");
    }
    Ok(bound?)
}

fn portmapper(preset: Preset) -> PortmapperConfig {
    match preset {
        Preset::Internet => PortmapperConfig::default(),
        _ => PortmapperConfig::Disabled,
    }
}

/// Returns a random interval slightly below iroh's maximum of 5 s. With equal intervals, both ends
/// would send keep-alives.
fn keep_alive_interval() -> Duration {
    Duration::from_millis(5_000 - u64::from(mosaik_primitives::Digest::random().as_bytes()[0]))
}

/// Configures MTU discovery to probe up to the largest packet size that iroh can receive.
fn mtu_discovery() -> MtuDiscoveryConfig {
    let mut config = MtuDiscoveryConfig::default();
    config.upper_bound(1472);
    config
}

/// Builds the QUIC configuration, which bounds the resources that a peer can use.
///
/// Asking peers to send fewer ACKs would reduce latency, but noq 1.6.0 (iroh's QUIC library) panics
/// if the frame with that request does not fit into its packet.
pub(super) fn quic(limits: &Limits, preset: Preset) -> QuicTransportConfig {
    let window = VarInt::from_u32(limits.substream_window_bytes);
    // Set QUIC's stream limit above our per-peer quota, so that an excess stream gets a refusal
    // from us instead of being blocked by QUIC. The margin is needed because QUIC lets the peer
    // open new streams only in batches, once an eighth of the limit have ended.
    let substreams = limits.substreams_per_peer;
    let substreams = substreams.saturating_add(substreams / 4 + 16);
    QuicTransportConfig::builder()
        .stream_receive_window(window)
        // Limit the data buffered for sub-streams that are not yet accepted. This window grows with
        // each opened or accepted sub-stream, so that a stalled reader does not block the others.
        .receive_window(VarInt::from_u64(UNREAD_BYTES).unwrap_or(VarInt::MAX))
        .datagram_receive_buffer_size(Some(UNREAD_DATAGRAM_BYTES))
        .send_window(SEND_WINDOW_BYTES + u64::from(limits.bulk_window_bytes))
        .congestion_controller_factory(Arc::new(congestion::Factory))
        .max_concurrent_bidi_streams(VarInt::from_u32(substreams))
        .max_concurrent_uni_streams(VarInt::from_u32(UNI_STREAMS))
        .initial_rtt(initial_rtt(preset))
        .default_path_keep_alive_interval(keep_alive_interval())
        .packet_threshold(LOST_AFTER_PACKETS)
        .time_threshold(LOST_AFTER_ROUND_TRIPS)
        .mtu_discovery_config(Some(mtu_discovery()))
        .max_idle_timeout(IdleTimeout::try_from(IDLE_TIMEOUT).ok())
        .build()
}
