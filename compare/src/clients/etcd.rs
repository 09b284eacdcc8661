//! Durable writes to etcd, over one connection without encryption.

use {
    super::eventually,
    crate::{
        job::{Job, Measured, Result, Role},
        method,
    },
    etcd_client::Client,
};

pub(super) async fn run(job: &Job) -> Result<Measured> {
    let Role::Write { at_leader } = job.role else {
        return Err("etcd is measured only with writes".into());
    };
    let mut members = Vec::new();
    for server in &job.peers {
        let member = eventually(async || {
            let mut client = Client::connect([server.to_string()], None).await?;
            // A write succeeds only once the member has a leader.
            client.put("first", "", None).await?;
            let status = client.status().await?;
            let id = status.header().ok_or("no header")?.member_id();
            Ok((client, id, status.leader()))
        });
        members.push(member.await);
    }
    let mut members = members.into_iter();
    let member = members.find(|(_, id, leader)| (id == leader) == at_leader);
    let (mut client, _, leader) = member.ok_or("no server has that role")?;
    let keys = client.kv_client();
    let measured = method::writes(job, move |key, value| {
        let mut keys = keys.clone();
        async move {
            keys.put(key, value, None).await?;
            Ok(())
        }
    })
    .await?;
    if client.status().await?.leader() != leader {
        return Err("the leader changed during the measurement".into());
    }
    Ok(measured)
}
