//! Durable writes and linearizable reads of etcd, over one connection without encryption.

use {
    super::eventually,
    crate::{
        job::{Job, Measured, Result, Role, Task},
        method,
    },
    etcd_client::Client,
};

pub(super) async fn run(job: &Job) -> Result<Measured> {
    let (at_leader, reads) = match job.role {
        Role::Write { at_leader } => (at_leader, false),
        Role::Client(task @ (Task::Write | Task::Read)) => (true, task == Task::Read),
        _ => return Err("etcd is measured only with writes and reads".into()),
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
    for key in method::read_keys(job) {
        client.put(key, method::payload(job.bytes), None).await?;
    }
    let keys = client.kv_client();
    let measured = method::writes(job, move |_, key, value| {
        let mut keys = keys.clone();
        async move {
            if reads {
                keys.get(method::read_key(&key), None)
                    .await?
                    .kvs()
                    .first()
                    .ok_or("no value")?;
            } else {
                keys.put(key, value, None).await?;
            }
            Ok(())
        }
    })
    .await?;
    if client.status().await?.leader() != leader {
        return Err("the leader changed during the measurement".into());
    }
    Ok(measured)
}
