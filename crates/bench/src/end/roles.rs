//! The roles of a comparison, written as a user would: with the public API and default settings.

use {
    super::{
        job::{Job, Measured, READY, Result, Role, VOTING},
        method::{self, Meter},
    },
    iroh::EndpointAddr,
    mosaik::{
        Bytes, CollectionConfig, Network, SecretKey, collections::Map, futures::SinkExt,
        groups::ConsensusConfig, keepers, primitives::Digest,
    },
    std::{future::pending, net::SocketAddr, sync::Arc, time::Duration},
};

/// How often a member checks whether it is the one to write.
const ROLE_INTERVAL: Duration = Duration::from_millis(500);

pub(super) async fn run(job: &Job) -> Result<Measured> {
    let mut builder = crate::nodes::builder(None)
        .with_addresses([job.bind])
        .with_secret_key(key_at(job.bind));
    if matches!(job.role, Role::Write { .. } | Role::Keep) {
        builder = builder.with_data_dir(job.directory.join(job.bind.port().to_string()));
    }
    builder = match job.role {
        Role::Keep => builder.with_role(keepers::Role::Keeper { of: 3 }),
        Role::Topic(_) | Role::LargeTopic | Role::Client(_) => {
            builder.with_role(keepers::Role::Client)
        }
        _ => builder,
    };
    let network = builder.build().await?;
    for &peer in &job.peers {
        let peer = EndpointAddr::new(key_at(peer).public()).with_ip_addr(peer);
        network.discovery().dial(peer).await;
    }
    match job.role {
        Role::Publish => publish(&network, job).await,
        Role::Subscribe => subscribe(&network, job).await,
        Role::Serve => serve(&network, job).await,
        Role::Keep => {
            #[cfg(unix)]
            if job.counts {
                super::allocations::count(job)?;
            }
            println!("{READY}");
            let announce = async {
                while keepers::Server::check_ready(&network).is_err() {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
                println!("{VOTING}");
                Ok(())
            };
            match tokio::try_join!(keepers::Server::new().run(&network), announce)?.0 {}
        }
        Role::Client(task) => super::clients::run(&network, job, task).await,
        Role::Topic(task) => super::topics::run(&network, job, task).await,
        Role::LargeTopic => super::large_topic::run(&network, job).await,
        Role::Call => call(&network, job).await,
        Role::Write { at_leader } => write(&network, job, at_leader).await,
    }
}

/// Derives a key from an address, so that the address is enough to dial a peer, as it is for the
/// other systems. Anyone can compute these keys.
fn key_at(address: SocketAddr) -> SecretKey {
    SecretKey::from_bytes(Digest::from_parts(&[address.to_string()]).as_bytes())
}

async fn publish(network: &Network, job: &Job) -> Result<Measured> {
    let producer = network.streams().producer::<Bytes>();
    let producer = producer.disconnect_lagging(false).build();
    let mut producer = producer.map_err(|error| error.to_string())?;
    let items = method::items(job);
    println!("{READY}");
    producer.when().subscribed().await;
    loop {
        for item in &items {
            producer.send(item.clone()).await?;
        }
    }
}

async fn subscribe(network: &Network, job: &Job) -> Result<Measured> {
    let mut consumer = network.streams().consume::<Bytes>();
    let meter = Arc::new(Meter::default());
    let receive = async {
        while let Some(item) = consumer.recv().await {
            meter.received(&item);
        }
    };
    meter.rate_of(job, receive).await?.lossless()
}

async fn serve(network: &Network, job: &Job) -> Result<Measured> {
    let answer = method::payload(job.answer_bytes);
    let _handler = network.functions().handler().serve(move |_: Bytes, _| {
        let answer = answer.clone();
        async move { Ok::<_, ()>(answer) }
    })?;
    println!("{READY}");
    pending().await
}

async fn call(network: &Network, job: &Job) -> Result<Measured> {
    let caller = network.functions().caller::<Bytes, Bytes, ()>().build();
    caller.when().online().await;
    let request = method::payload(job.bytes);
    method::calls(job, async || match caller.call(request.clone()).await {
        Ok(_) => Ok(()),
        Err(error) => Err(format!("a call failed: {error:?}").into()),
    })
    .await
}

/// Runs one of three members. Only the leader, or the follower with the lowest id, writes and
/// returns.
async fn write(network: &Network, job: &Job, at_leader: bool) -> Result<Measured> {
    let consensus = ConsensusConfig::builder().with_min_voters(3).build()?;
    let config = CollectionConfig::default().with_consensus(consensus);
    let map = Map::<String, Bytes>::writer_with_config(network, "compare", config);
    let map = Arc::new(map);
    println!("{READY}");
    map.when().online().await;

    let me = network.local().id();
    let leader = loop {
        tokio::time::sleep(ROLE_INTERVAL).await;
        let status = map.status();
        let (Some(leader), Some(1..)) = (status.leader, status.can_lose) else {
            continue;
        };
        let members = status.members.iter().map(|member| member.peer);
        if members.filter(|id| (*id == leader) == at_leader).min() == Some(me) {
            break leader;
        }
    };
    let writer = Arc::clone(&map);
    let measured = method::writes(job, move |_, key, value| {
        let map = Arc::clone(&writer);
        async move {
            map.insert(key, value).await?;
            Ok(())
        }
    })
    .await?;
    if map.status().leader != Some(leader) {
        return Err("the leader changed during the measurement".into());
    }
    Ok(measured)
}
