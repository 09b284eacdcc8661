//! The parts of `mosaik keeper` for servers that repair themselves.

use {
    super::{Asked, POLL_INTERVAL},
    crate::{
        failure::Failure,
        inspection::{overview::Plan, plans},
        io::units,
        session::say,
        terminal::text::safe,
    },
    core::time::Duration,
    mosaik::{
        Digest,
        keepers::{PlanState, PlannedServer},
        primitives::ShortFmtExt,
    },
    std::{
        io::{self, Write},
        time::{Instant, SystemTime},
    },
    tokio::time::sleep,
};

/// The least time between two messages about progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// Prints the plan in the columns of `keeper list`.
pub(super) fn print(plan: &Plan, out: &mut impl Write) -> io::Result<()> {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    for step in plan.steps.iter().rev() {
        let ago = units::span(now.saturating_sub(Duration::from_millis(step.at_ms))) + " ago";
        writeln!(out, "step    {:10}  {ago:11}  {}", "-", step.text)?;
    }
    for (objects, tag) in &plan.tags {
        writeln!(
            out,
            "rule    {:10}  {:11}  {objects:?} requires the tag {tag:?}",
            "-", "-"
        )?;
    }
    for server in plan.servers.iter().filter(|server| server.is_running) {
        let progress = (server.copied < server.groups)
            .then(|| format!("has copied {} of {} groups", server.copied, server.groups));
        let leave = server.may_stop.then(|| "may be stopped".to_owned());
        let data = server
            .bytes
            .map(|bytes| format!("holds {}", units::bytes(bytes as f64)));
        let leaving = (server.leaving > 0).then(|| {
            format!(
                "hands over {}",
                units::counted(server.leaving as usize, "group")
            )
        });
        let notes: Vec<_> = [data, progress, leaving, server.note.clone(), leave]
            .into_iter()
            .flatten()
            .collect();
        if !notes.is_empty() {
            writeln!(
                out,
                "note    {:.10}  {:11}  {}: {}",
                server.id,
                server.standing,
                server.node,
                notes.join("; ")
            )?;
        }
    }
    writeln!(
        out,
        "plan    {:10}  {:11}  {}",
        "-", plan.state, plan.summary
    )
}

impl Asked {
    pub(super) fn planned_servers(&self) -> impl Iterator<Item = &PlannedServer> {
        self.registry.plan.iter().flat_map(|plan| &plan.servers)
    }

    pub(super) fn plan(&self) -> Option<Plan> {
        let network = self.node.network.map(|id| id.short().to_string());
        Some(plans::describe(
            self.registry.plan.as_ref()?,
            network.unwrap_or_default(),
        ))
    }

    /// Returns whether objects are spread over this server, among others.
    pub(super) fn is_holder(&self, id: Digest) -> bool {
        self.planned_servers()
            .any(|server| server.id == id && server.is_holder)
    }

    pub(super) fn is_automatic(&self) -> bool {
        self.registry
            .plan
            .as_ref()
            .is_some_and(|plan| plan.state != PlanState::Manual)
    }

    pub(super) async fn pause(&self, duration: Duration) -> Result<(), Failure> {
        self.check()?;
        self.target.pause(duration).await?;
        if duration.is_zero() {
            say!("repairs are no longer paused");
        } else {
            say!(
                "repairs are paused for {}, or until `mosaik keeper resume`",
                units::span(duration)
            );
        }
        Ok(())
    }

    /// Waits until no group needs a retired server, and says meanwhile what the servers wait for.
    pub(super) async fn await_relief(&self, retired: Digest) -> Result<(), Failure> {
        say!(
            "server {} is retired; waiting until its votes have moved, which goes on if you interrupt this command",
            retired.short()
        );
        let (mut said, mut said_at) = (String::new(), Instant::now());
        loop {
            let plan = self.target.keepers(None, None).await?.plan;
            let plan = plan.filter(|plan| plan.state != PlanState::Manual).ok_or_else(|| {
                Failure::new("the servers no longer repair themselves; see `mosaik keeper list` before you stop one")
            })?;
            let server = plan.servers.iter().find(|server| server.id == retired);
            if server.is_none() && !plan.servers.is_empty() && plan.state != PlanState::Moving {
                say!(
                    "server {} is neither listed nor running; {}",
                    retired.short(),
                    safe(&plan.summary)
                );
                return Ok(());
            }
            if server.is_some_and(|server| server.may_stop) {
                say!("server {} may be stopped now", retired.short());
                return Ok(());
            }
            if plan.summary != said && said_at.elapsed() >= PROGRESS_INTERVAL {
                say!("{}", safe(&plan.summary));
                (said, said_at) = (plan.summary, Instant::now());
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
