//! An HTTP proxy that asks for a password, allows only listed targets, and answers slowly.

use std::{
    io::{self, BufRead, BufReader, Write},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::{Arc, Mutex},
    thread,
    time::Duration,
};

/// The user and password as they are written in a URL, and as they are sent.
pub(crate) const CREDENTIALS: &str = "CORP%5Cann:hunter2%40@";
pub(crate) const BASIC: &str = "Q09SUFxhbm46aHVudGVyMkBA";
/// The part of the password that every encoding in a URL preserves.
pub(crate) const SECRET: &str = "hunter2";

/// The allowed targets, each with the loopback port to which the proxy resolves it.
type Routes = &'static [(&'static str, u16)];

/// A proxy on loopback. It runs until the process exits.
pub(crate) struct Proxy {
    pub(crate) address: SocketAddr,
    targets: Arc<Mutex<Vec<String>>>,
}

impl Proxy {
    pub(crate) fn start(routes: Routes) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let proxy = Self {
            address: listener.local_addr().expect("an address"),
            targets: Arc::default(),
        };
        let targets = Arc::clone(&proxy.targets);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let targets = Arc::clone(&targets);
                // An error means that the client has disconnected.
                thread::spawn(move || serve(client, routes, &targets));
            }
        });
        proxy
    }

    /// Returns the targets of all requests so far.
    pub(crate) fn targets(&self) -> Vec<String> {
        self.targets.lock().expect("targets").clone()
    }
}

fn serve(mut client: TcpStream, routes: Routes, targets: &Mutex<Vec<String>>) -> io::Result<()> {
    client.set_nodelay(true)?;
    let mut input = BufReader::new(client.try_clone()?);
    let lines = (&mut input).lines().map_while(Result::ok);
    let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
    let target = head.first().and_then(|line| line.split(' ').nth(1));
    let target = target.ok_or(io::ErrorKind::UnexpectedEof)?;
    targets.lock().expect("targets").push(target.to_owned());
    if !head.contains(&format!("Proxy-Authorization: Basic {BASIC}")) {
        let status =
            "407 Proxy Authentication Required\r\nProxy-Authenticate: Basic realm=\"corp\"";
        return refuse(client, input, status, &head);
    }
    let route = routes.iter().find(|(name, _)| *name == target);
    let Some((_, port)) = route.filter(|_| head[0].starts_with("CONNECT ")) else {
        return refuse(client, input, "403 Forbidden", &head);
    };
    let mut server = TcpStream::connect(("127.0.0.1", *port))?;
    trickle(
        &mut client,
        "HTTP/1.0 200 Connection established\r\nProxy-Agent: corp\r\n\r\n",
    )?;
    let mut from_server = server.try_clone()?;
    thread::spawn(move || {
        io::copy(&mut from_server, &mut client).and(client.shutdown(Shutdown::Both))
    });
    io::copy(&mut input, &mut server).and(server.shutdown(Shutdown::Both))
}

/// Sends an error page that quotes the request, as Squid's does, and keeps the connection open.
fn refuse(
    mut client: TcpStream,
    mut input: impl BufRead,
    status: &str,
    head: &[String],
) -> io::Result<()> {
    let page = format!("<html><pre>{}</pre></html>", head.join("\n"));
    let len = page.len();
    trickle(
        &mut client,
        &format!("HTTP/1.1 {status}\r\nContent-Length: {len}\r\n\r\n{page}"),
    )?;
    io::copy(&mut input, &mut io::sink()).map(drop)
}

fn trickle(client: &mut TcpStream, text: &str) -> io::Result<()> {
    text.as_bytes().chunks(7).try_for_each(|piece| {
        thread::sleep(Duration::from_millis(20));
        client.write_all(piece)
    })
}
