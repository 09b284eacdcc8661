//! [`Cluster`]: three servers with one of the machines, and what they have used.

use {
    crate::{
        end::job::Result,
        fleet::{Fleet, Program},
        measure::memory_kib,
        servers::cycles::disk_bytes,
    },
    mosaik::Network,
    std::env,
};

/// The variable that makes this program a server, and names the server's machine.
pub(super) const MACHINE: &str = "LEDGER_BENCH_MACHINE";

pub(super) struct Cluster {
    pub(super) client: Network,
    pub(super) fleet: Fleet,
}

pub(super) fn mebibytes(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1_u32 << 20)
}

impl Cluster {
    /// Starts the servers of a machine that [`super::server`] knows, and waits until they are ready.
    pub(super) async fn start(machine: &str) -> Result<Self> {
        let path = env::current_exe()?;
        let mut program = Program::tool(path.to_str().ok_or("the program's path is not UTF-8")?)?;
        program.variables.push((MACHINE, machine.to_owned()));
        let (client, fleet) = Fleet::with_client(program, 3).await?;
        Ok(Self { client, fleet })
    }

    /// Describes each server's memory and disk. A peak is that since the server's last start.
    pub(super) fn usage(&self) -> Result<String> {
        let (mut peaks, mut disks) = (Vec::new(), Vec::new());
        for server in &self.fleet.servers {
            peaks.push(memory_kib(server.process.id(), "VmHWM")? / 1_024.0);
            disks.push(mebibytes(disk_bytes(&server.data)));
        }
        let resident = self.fleet.resident_mib()?;
        Ok(format!(
            "MiB at the peak {peaks:.0?}, resident now {resident:.0?}, on disk {disks:.0?}"
        ))
    }

    /// Kills the servers, and erases their data.
    pub(super) async fn close(self) {
        self.client.close().await;
    }
}
