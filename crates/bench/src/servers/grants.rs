//! Compares an open cluster with one that has 10,000 grants, and times how soon a change ends open handles.

use {
    super::{Options, Result},
    crate::{
        fleet::{Fleet, client},
        load,
        measure::percentile,
        nodes,
    },
    core::time::Duration,
    mosaik::{
        Bytes, Network,
        collections::{Lock, Map},
        credentials::{Holder, Root},
        futures::{FutureExt, StreamExt, future::try_join_all, stream::FuturesUnordered},
        keepers::{self, Cluster, Grant, Right, Role},
        network::NetworkBuilder,
        topics::{Config, Start, Topic, WhenFull},
    },
    std::{fs, path::PathBuf, time::Instant},
    tempfile::TempDir,
};

const GRANTS: usize = 10_000;
const NAME: &str = "tenant-5000/invoices";
const LEASE: Duration = Duration::from_mins(10);
/// The clusters take short turns, so that both meet the same disturbances.
const TURN: Duration = Duration::from_millis(250);

/// A cluster's root, and the files of credentials that it has issued.
pub(super) struct Issuer {
    root: Root,
    directory: TempDir,
}

impl Issuer {
    pub(super) fn new() -> Result<Self> {
        Ok(Self {
            root: Root::generate(),
            directory: tempfile::tempdir()?,
        })
    }

    /// Writes a private file of credentials, and returns its path and its id.
    pub(super) fn issue(&self, holder: &Holder) -> Result<(PathBuf, String)> {
        let issued = self.root.issue(holder, Duration::from_hours(24))?;
        let file = tempfile::NamedTempFile::new_in(&self.directory)?;
        fs::write(&file, issued.to_text().as_bytes())?;
        Ok((file.keep()?.1, issued.id()))
    }

    /// Starts an administrator's client, and the cluster's servers.
    pub(super) async fn start(&self, options: &Options) -> Result<(Network, Fleet)> {
        let (file, _) = self.issue(&Holder::Admin("admin".into()))?;
        let admin = client().with_credentials_file(file).build().await?;
        let (file, _) = self.issue(&Holder::Server)?;
        let mut keeper = options.keeper()?;
        keeper
            .arguments
            .push(format!("--credentials={}", file.display()));
        let fleet = Fleet::start(&admin, keeper, options.servers)?;
        Ok((admin, fleet))
    }
}

pub(super) async fn run(options: &Options) -> Result<()> {
    let (open, _open_fleet) = Fleet::with_client(options.keeper()?, options.servers).await?;
    let issuer = Issuer::new()?;
    let (admin, _secured_fleet) = issuer.start(options).await?;
    // The worst case for a lookup: all grants are the measured service's.
    let grants: Vec<_> = (0..GRANTS)
        .map(|tenant| Grant::new("billing", Right::Manage, &format!("tenant-{tenant}/*")))
        .collect();
    let (file, id) = issuer.issue(&Holder::Service("billing".into()))?;
    let cluster = Cluster::new(&admin);
    cluster.grant(&grants).await?;
    cluster
        .limit("tenant-5000/*", Some(100), Some(1 << 40))
        .await?;
    let builders = || {
        [
            nodes::builder(Some(&open)).with_role(Role::Client),
            nodes::builder(Some(&admin)).with_credentials_file(&file),
        ]
    };
    let nodes = try_join_all(builders().map(NetworkBuilder::build)).await?;
    Box::pin(rates(&nodes, options)).await?;

    let mut starts = [Vec::new(), Vec::new()];
    for _ in 0..41 {
        for (builder, times) in builders().into_iter().zip(&mut starts) {
            let (started, node) = (Instant::now(), builder.build().await?);
            Map::<u64, Bytes>::client(&node, NAME).get(&0).await?;
            times.push(started.elapsed());
            node.close().await;
        }
    }
    let [without, with] = starts.map(|mut times| percentile(&mut times, 50));
    println!(
        "from a node's start to its first read, median: {without:.1?} open, {with:.1?} with credentials (goal: 20 ms more)"
    );
    Box::pin(ending(&nodes[1], "grant", cluster.revoke(&grants))).await?;
    cluster.grant(&grants).await?;
    Box::pin(ending(&nodes[1], "file", cluster.revoke_credentials(&id))).await
}

async fn rates(nodes: &[Network], options: &Options) -> Result<()> {
    let open = |node| {
        let config = Config::default().when_full(WhenFull::DropOldest);
        let topic = Topic::<Bytes>::with_config(node, NAME, config);
        (Map::<u64, Bytes>::client(node, NAME), topic.publisher())
    };
    let handles: Vec<_> = nodes.iter().map(open).collect();
    let value = &Bytes::from(vec![7; 256]);
    for (operation, callers) in ["writes", "reads", "publishes"]
        .into_iter()
        .flat_map(|operation| [(operation, 1), (operation, 64)])
    {
        let mut totals = [(0, Duration::ZERO); 2];
        for round in 0..=options.seconds * 4 {
            for side in [round % 2, 1 - round % 2] {
                let (map, publisher) = &handles[side];
                let caller = |key| {
                    async move || match operation {
                        "writes" => Ok(map.insert(key, value.clone()).await.map(drop)?),
                        "reads" => Ok(map.get(&key).await.map(drop)?),
                        _ => Ok(publisher.publish(value.clone()).await.map(drop)?),
                    }
                };
                let started = Instant::now();
                let count = load::count(TURN, (0..callers).map(caller)).await?;
                // The first round creates the objects.
                if round > 0 {
                    totals[side].0 += count;
                    totals[side].1 += started.elapsed();
                }
            }
        }
        let [open, secured] = totals.map(|(count, time)| count as f64 / time.as_secs_f64());
        println!(
            "{operation}, {callers} at once: {open:.0}/s open, {secured:.0}/s with grants, ratio {:.3} (goal: 0.95)",
            secured / open
        );
    }
    Ok(())
}

async fn ending(
    node: &Network,
    what: &str,
    change: impl Future<Output = core::result::Result<(), keepers::Error>>,
) -> Result<()> {
    let name = &*format!("{NAME}-{what}");
    let (mut watch, mut reader) = (
        Map::<u64, Bytes>::client(node, NAME).changes(),
        Topic::<Bytes>::new(node, NAME).reader(Start::Now),
    );
    let (guard, replica) = (
        Lock::client(node, name).with_lease(LEASE).acquire().await?,
        Map::<u8, u8>::reader(node, name),
    );
    replica.refreshed().await?;
    reader.online().await?;
    watch.next().await.ok_or("no content")??;
    let started = Instant::now();
    let mut ends = FuturesUnordered::from_iter([
        change
            .map(|changed| ("the change", changed.is_ok()))
            .boxed_local(),
        watch
            .next()
            .map(|update| ("a quiet watch", matches!(update, Some(Err(_)))))
            .boxed_local(),
        reader
            .next()
            .map(|item| ("a waiting reader", item.is_err()))
            .boxed_local(),
        guard.lost().map(|()| ("a lock", true)).boxed_local(),
        replica
            .when()
            .unusable()
            .map(|_| ("a replica", true))
            .boxed_local(),
    ]);
    while let Some((handle, is_expected)) = ends.next().await {
        is_expected
            .then_some(())
            .ok_or_else(|| format!("{handle} has ended wrongly"))?;
        println!(
            "revoking the {what}: {handle} ends after {:.2?} (goal: 5 s)",
            started.elapsed()
        );
    }
    Ok(())
}
