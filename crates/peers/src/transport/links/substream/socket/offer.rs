//! Offering a socket, and accepting the offer.

use {
    super::{reader::SocketReader, writer::SocketWriter},
    crate::transport::links::substream::{load::Demand, record::Keys, routes::Routes},
    core::{
        net::{IpAddr, SocketAddr},
        task::{Context, Poll},
        time::Duration,
    },
    futures::{FutureExt, future::BoxFuture},
    iroh::endpoint::StreamId,
    std::{io, time::Instant},
    tokio::{net::TcpListener, sync::oneshot, time::timeout},
};

/// How long the sender listens, and the receiver tries to connect.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause between two offers. It doubles while they fail, as they do behind a firewall.
const MIN_PAUSE: Duration = Duration::from_millis(250);
const MAX_PAUSE: Duration = Duration::from_mins(2);

/// The offers of one sub-stream's sender.
#[derive(Default)]
pub(in crate::transport::links::substream) struct Offers {
    made: u64,
    /// The offered port, and the wait for the receiver.
    pending: Option<(u16, BoxFuture<'static, io::Result<SocketWriter>>)>,
    pause: Duration,
    not_before: Option<Instant>,
}

impl Offers {
    /// Returns the port of the offer that is open, if any.
    pub(crate) fn port(&self) -> Option<u16> {
        self.pending.as_ref().map(|(port, _)| *port)
    }

    /// Starts to listen at `ip`, unless it is too early or a limit is reached. Returns the port, which
    /// the caller must offer to the receiver.
    pub(crate) fn make(
        &mut self,
        routes: &Routes,
        stream: StreamId,
        ip: IpAddr,
        demand: Demand,
    ) -> Option<u16> {
        if self.pending.is_some() || self.not_before.is_some_and(|at| Instant::now() < at) {
            return None;
        }
        let permit = routes.sockets.for_sending(stream, demand)?;
        let connection = &routes.connection;
        let keys = Keys::derive(connection, stream, connection.side(), self.made)?;
        let (listener, port) = listen(ip).inspect_err(|error| self.failed(error)).ok()?;
        self.made += 1;
        // The first connection uses up the offer. A stranger who is quicker than the peer can thus
        // keep the sub-stream on QUIC for a while, but nothing more.
        let accepted = async move {
            let (socket, _) = TcpListener::from_std(listener)?.accept().await?;
            SocketWriter::accept(socket, keys, permit).await
        };
        let accepted = async { timeout(CONNECT_TIMEOUT, accepted).await? };
        self.pending = Some((port, accepted.boxed()));
        Some(port)
    }

    /// Returns the socket once the receiver has connected.
    pub(crate) fn poll_accepted(&mut self, cx: &mut Context<'_>) -> Option<SocketWriter> {
        let Poll::Ready(accepted) = self.pending.as_mut()?.1.poll_unpin(cx) else {
            return None;
        };
        self.pending = None;
        accepted.inspect_err(|error| self.failed(error)).ok()
    }

    pub(crate) fn withdraw(&mut self) {
        self.pending = None;
    }

    /// Notes that a socket has ended after the receiver acknowledged `acked` bytes.
    pub(crate) fn ended(&mut self, acked: u64) {
        let pause = if acked > 0 { MIN_PAUSE } else { self.pause * 2 };
        self.pause = pause.clamp(MIN_PAUSE, MAX_PAUSE);
        self.not_before = Some(Instant::now() + self.pause);
    }

    fn failed(&mut self, error: &io::Error) {
        debug!(%error, "no TCP connection with a nearby peer, staying on QUIC");
        self.ended(0);
    }
}

fn listen(ip: IpAddr) -> io::Result<(std::net::TcpListener, u16)> {
    let listener = std::net::TcpListener::bind(SocketAddr::new(ip, 0))?;
    listener.set_nonblocking(true)?;
    let port = listener.local_addr()?.port();
    Ok((listener, port))
}

/// Connects to the port that the peer has offered on `stream` after `earlier` other offers. Returns
/// `None` to decline, which the sender notices by its timeout.
pub(in crate::transport::links::substream) fn accept_offer(
    routes: &Routes,
    stream: StreamId,
    earlier: u64,
    port: u16,
) -> Option<oneshot::Receiver<SocketReader>> {
    let mut address = routes.peer_address()?;
    address.set_port(port);
    let permit = routes.sockets.for_receiving()?;
    let connection = &routes.connection;
    let keys = Keys::derive(connection, stream, !connection.side(), earlier)?;
    let (done, connected) = oneshot::channel();
    routes.tasks.spawn(async move {
        let connect = SocketReader::connect(address, keys, permit);
        let reader = timeout(CONNECT_TIMEOUT, connect).await;
        match reader.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            // The sub-stream may have ended meanwhile.
            Ok(reader) => drop(done.send(reader)),
            Err(error) => debug!(%address, %error, "cannot connect to an offered port"),
        }
    });
    Some(connected)
}
