//! `mosaik-bench links`: a lossless stream over QUIC on awkward links, beside the kernel's TCP.

use {
    crate::{
        child::Child,
        end::job::{BEGUN, ENDED, Job, Measured, READY, Result, Role},
    },
    std::{
        env, fs,
        io::{self, Read},
        net::{TcpListener, TcpStream},
        thread::sleep,
        time::{Duration, Instant},
    },
    testkit::{Bandwidth, LinkSettings, LongLink},
};

/// The commands whose processes are the ends of a flow.
const MOSAIK: &str = "end";
const TCP: &str = "tcp-end";
const PORT: u16 = 7_000;
const ITEM_BYTES: usize = 4_096;
const WARM_UP: Duration = Duration::from_secs(8);
const WINDOW: Duration = Duration::from_secs(22);
const TIMEOUT: Duration = Duration::from_mins(1);

pub(crate) fn run() -> Result<()> {
    print!(
        "TCP uses {}",
        fs::read_to_string("/proc/sys/net/ipv4/tcp_congestion_control")?
    );
    let link = |millis, bytes_per_second, queue_bytes| LinkSettings {
        round_trip: Duration::from_millis(millis),
        bandwidth: Some(Bandwidth {
            bytes_per_second,
            queue_bytes,
        }),
        ..LinkSettings::default()
    };
    for (name, settings) in [
        (
            "reordering",
            LinkSettings {
                jitter: Duration::from_millis(20),
                ..link(40, 2_500_000, 200_000)
            },
        ),
        (
            "growing round trip",
            LinkSettings {
                short_for: Duration::from_secs(4),
                loss: 0.01,
                ..link(80, 5_000_000, 400_000)
            },
        ),
        (
            "policer",
            LinkSettings {
                is_policed: true,
                ..link(20, 1_000_000, 30_000)
            },
        ),
    ] {
        let (([ours], our_loss), ([theirs], their_loss)) =
            (measure(settings, [MOSAIK])?, measure(settings, [TCP])?);
        println!(
            "{name}: mosaik {ours:.2} MB/s with {our_loss:.1} % loss, TCP {theirs:.2} MB/s with {their_loss:.1} % loss"
        );
    }
    for queue in [500_000, 200_000, 100_000, 50_000] {
        let ([ours, theirs], _) = measure(link(40, 2_500_000, queue), [MOSAIK, TCP])?;
        println!(
            "share beside TCP, with a queue of {queue} bytes: {:.0} %",
            100.0 * ours / (ours + theirs)
        );
    }
    Ok(())
}

/// Runs the flows together. Returns their rates in MB/s, and the percentage of packets that were lost.
fn measure<const N: usize>(settings: LinkSettings, flows: [&str; N]) -> Result<([f64; N], f64)> {
    let link = LongLink::new(settings)?;
    // Keeps mosaik from moving the stream to TCP while the link is short.
    let firewall = format!(
        "table ip t {{ chain c {{ type filter hook input priority 0; tcp dport != {PORT} drop; }}; }}"
    );
    link.namespace(0).nft(&firewall)?;
    let start = |flow: &str, end: usize, role: &str| -> Result<Child> {
        let options = format!(
            "{flow} {role} --bind {}:{PORT} --bytes {ITEM_BYTES} --warm-up {} --seconds {}",
            LongLink::address(end),
            WARM_UP.as_secs(),
            WINDOW.as_secs()
        );
        let mut command = link.enter(end);
        command.arg(env::current_exe()?).args(options.split(' '));
        Ok(Child::start(&mut command))
    };
    let subscribe = format!("subscribe --peer {}:{PORT}", LongLink::address(0));
    let mut ends = Vec::new();
    for flow in flows {
        let publisher = start(flow, 0, "publish")?;
        publisher.line(TIMEOUT)?;
        ends.push((publisher, start(flow, 1, &subscribe)?));
    }
    let count_after = |time| -> Result<_> {
        sleep(time);
        Ok((link.packets(0)?.1 as f64, link.packets(1)?.0 as f64))
    };
    let (before, after) = (count_after(WARM_UP)?, count_after(WINDOW)?);
    let mut rates = [0.0; N];
    for (rate, (_, subscriber)) in rates.iter_mut().zip(&ends) {
        let mut line = subscriber.line(TIMEOUT)?;
        while line == BEGUN || line == ENDED {
            line = subscriber.line(TIMEOUT)?;
        }
        let measured: Measured = serde_json::from_str(&line)?;
        *rate = measured.value * ITEM_BYTES as f64 / 1e6;
    }
    Ok((
        rates,
        100.0 * (1.0 - (after.1 - before.1) / (after.0 - before.0)).max(0.0),
    ))
}

pub(crate) fn tcp_end(job: &Job) -> Result<()> {
    if job.role == Role::Publish {
        let listener = TcpListener::bind(job.bind)?;
        println!("{READY}");
        // The flow ends with an error when the receiver exits.
        drop(io::copy(&mut io::repeat(0), &mut listener.accept()?.0));
        return Ok(());
    }
    let (mut socket, mut item) = (TcpStream::connect(&*job.peers)?, vec![0; job.bytes]);
    let mut rate = |time| -> Result<f64> {
        let (started, mut items) = (Instant::now(), 0.0);
        while started.elapsed() < time {
            socket.read_exact(&mut item)?;
            items += 1.0;
        }
        Ok(items / started.elapsed().as_secs_f64())
    };
    rate(job.warm_up)?;
    println!(
        "{}",
        serde_json::to_string(&Measured::new(rate(job.window)?))?
    );
    Ok(())
}
