//! `mosaik grant`, `revoke`, `grants` and `limit`.

use {
    super::{
        objects::{Client, aligned},
        topic::parse::size,
    },
    crate::{
        failure::Failure,
        io::{shown::escape_controls, units},
        names::parse_service,
        session::say,
        terminal::text::safe,
    },
    clap::{ArgGroup, Args},
    mosaik::keepers::{Grant, Grants, Right},
    std::{
        collections::BTreeSet,
        io::{self, Write},
    },
};

pub(crate) const HELP: &str = "\
Each option takes a name, or a prefix followed by *, and is repeatable. Dead letters follow their topic.

  mosaik grant -n shop --credentials admin.creds billing --work orders --write 'invoices/*'

Changes apply within 5 s. To shut a file out of the network, see `mosaik credentials revoke`.";

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("rights").required(true).multiple(true))]
pub(crate) struct GrantArgs {
    /// The name in the service's credentials.
    #[arg(value_parser = parse_service)]
    service: String,
    /// To read, watch, replicate and export, and to consume a stream.
    #[arg(long, group = "rights", value_name = "NAME")]
    read: Vec<String>,
    /// To publish to a topic, to read and change a collection, to take a lock, to produce a stream and to call a function.
    #[arg(long, group = "rights", value_name = "NAME")]
    write: Vec<String>,
    /// To work in a topic's consumer group, to read a queue and claim its jobs, and to serve a function.
    #[arg(long, group = "rights", value_name = "NAME")]
    work: Vec<String>,
    /// To read a machine's history, and to export its state.
    #[arg(long, group = "rights", value_name = "NAME")]
    audit: Vec<String>,
    /// All other rights, and to configure, reset, migrate, import and drop.
    #[arg(long, group = "rights", value_name = "NAME")]
    manage: Vec<String>,
    /// The consumer group for --work [default: the service's name to grant, and all to revoke]
    #[arg(long, value_name = "NAME", requires = "work")]
    group: Vec<String>,
    #[command(flatten)]
    client: Client,
}

#[derive(Debug, Args)]
pub(crate) struct RevokeArgs {
    /// All of the service's grants.
    #[arg(long, group = "rights", conflicts_with_all = ["read", "write", "work", "audit", "manage"])]
    all: bool,
    #[command(flatten)]
    grants: GrantArgs,
}

#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// Only the grants of this service.
    #[arg(value_parser = parse_service)]
    service: Option<String>,
    /// Only the grants and limits that cover this name, or a part of this prefix.
    #[arg(long, value_name = "NAME")]
    on: Option<String>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    /// After a restore or recovery, state that no revocation is missing. The servers then accept older files again.
    #[arg(long, conflicts_with_all = ["service", "on"])]
    confirm: bool,
    #[command(flatten)]
    client: Client,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("limits").required(true).multiple(true))]
pub(crate) struct LimitArgs {
    /// A prefix followed by *, such as 'invoices/*', or one name.
    prefix: String,
    /// Refuse new objects beyond this number, or `none`.
    #[arg(long, group = "limits", value_name = "N", value_parser = |text: &str| or_none(text, |it| it.trim().parse().map_err(|_| "expected a number or `none`")))]
    max_objects: Option<u64>,
    /// Refuse writes that add data at this total size, such as 500MB, or `none`.
    #[arg(long, group = "limits", value_name = "SIZE", value_parser = |text: &str| or_none(text, size))]
    max_bytes: Option<u64>,
    #[command(flatten)]
    client: Client,
}

fn or_none(text: &str, parse: fn(&str) -> Result<u64, &'static str>) -> Result<u64, &'static str> {
    if text.trim().eq_ignore_ascii_case("none") {
        Ok(u64::MAX)
    } else {
        parse(text)
    }
}

/// Returns whether some name matches both.
fn overlap(one: &str, other: &str) -> bool {
    let covers = |pattern: &str, name: &str| {
        pattern
            .strip_suffix('*')
            .is_some_and(|prefix| name.starts_with(prefix))
    };
    one == other || covers(one, other) || covers(other, one)
}

fn warn_of_mistake(pattern: &str) {
    if pattern.ends_with('/') {
        say!("warning: {pattern:?} is one name; a prefix ends in *");
    } else if pattern.contains(',') {
        say!("warning: {pattern:?} is one name; repeat the option for several");
    } else if let Some(topic) = pattern.strip_suffix(".dead") {
        say!("warning: dead letters count as their topic, {topic:?}");
    }
}

impl GrantArgs {
    fn grants(&self) -> Vec<Grant> {
        let rights = [
            (Right::Read, &self.read),
            (Right::Write, &self.write),
            (Right::Work, &self.work),
            (Right::Audit, &self.audit),
            (Right::Manage, &self.manage),
        ];
        let groups = if self.group.is_empty() {
            core::slice::from_ref(&self.service)
        } else {
            &self.group
        };
        let mut all = BTreeSet::new();
        for (right, names) in rights {
            for name in names {
                all.extend(
                    groups
                        .iter()
                        .map(|group| Grant::new(&self.service, right, name).with_group(group)),
                );
            }
        }
        all.into_iter().collect()
    }
}

pub(crate) async fn grant(args: GrantArgs) -> Result<(), Failure> {
    let grants = args.grants();
    args.client
        .run_secured(async |cluster| Ok(cluster.grant(&grants).await?))
        .await?;
    for grant in grants {
        say!("granted {}", safe(&grant.to_string()));
        warn_of_mistake(&grant.objects);
    }
    Ok(())
}

pub(crate) async fn revoke(RevokeArgs { all, grants: args }: RevokeArgs) -> Result<(), Failure> {
    let named = args.grants();
    let means = |named: &Grant, held: &Grant| {
        (named.right, &named.objects) == (held.right, &held.objects)
            && (args.group.is_empty() || named.group == held.group)
    };
    Box::pin(args.client.run_secured(async |cluster| {
        let held = cluster
            .grants()
            .await?
            .grants
            .into_iter()
            .filter(|it| it.service == args.service);
        let (gone, kept): (Vec<_>, Vec<_>) =
            held.partition(|held| all || named.iter().any(|it| means(it, held)));
        cluster.revoke(&gone).await?;
        for grant in &gone {
            say!("revoked {}", safe(&grant.to_string()));
        }
        for grant in kept
            .iter()
            .filter(|kept| named.iter().any(|it| overlap(&it.objects, &kept.objects)))
        {
            say!("still granted: {}", safe(&grant.to_string()));
        }
        // A typing mistake must not look like a revocation.
        match named
            .iter()
            .find(|it| !gone.iter().any(|held| means(it, held)))
        {
            Some(missing) => Err(Failure::new(format!(
                "there is no grant {}; see `mosaik grants`",
                safe(&missing.to_string())
            ))),
            None if gone.is_empty() => Err(Failure::new(format!(
                "service {:?} has no grants",
                args.service
            ))),
            None => Ok(()),
        }
    }))
    .await
}

pub(crate) async fn limit(args: LimitArgs) -> Result<(), Failure> {
    args.client
        .run_secured(async |cluster| {
            let before = cluster
                .grants()
                .await?
                .limits
                .into_iter()
                .find(|it| it.prefix == args.prefix);
            let (objects, bytes) =
                before.map_or_default(|limit| (limit.max_objects, limit.max_bytes));
            Ok(cluster
                .limit(
                    &args.prefix,
                    args.max_objects.or(objects),
                    args.max_bytes.or(bytes),
                )
                .await?)
        })
        .await?;
    say!("changed the limit of {:?}", args.prefix);
    warn_of_mistake(&args.prefix);
    Ok(())
}

fn tables(listed: &Grants) -> Vec<String> {
    let mut grants = vec![["SERVICE", "RIGHT", "OBJECTS", "GROUP"].map(str::to_owned)];
    grants.extend(listed.grants.iter().map(|it| {
        [&it.service, &it.right.to_string(), &it.objects, &it.group].map(|it| safe(it).into_owned())
    }));
    let mut limits =
        vec![["PREFIX", "OBJECTS", "MAX OBJECTS", "SIZE", "MAX SIZE"].map(str::to_owned)];
    let size = |bytes: u64| units::bytes(bytes as f64);
    limits.extend(listed.limits.iter().map(|it| {
        [
            safe(&it.prefix).into_owned(),
            it.objects.to_string(),
            it.max_objects.map_or("-".to_owned(), |max| max.to_string()),
            size(it.bytes),
            it.max_bytes.map_or("-".to_owned(), size),
        ]
    }));
    let mut tables = vec![aligned(&grants).join("\n")];
    tables.extend((limits.len() > 1).then(|| aligned(&limits).join("\n")));
    tables.extend(
        (!listed.revoked.is_empty())
            .then(|| format!("revoked credentials: {}", safe(&listed.revoked.join(" ")))),
    );
    tables
}

impl ListArgs {
    fn select(&self, listed: &mut Grants) {
        let covers = |pattern: &str| {
            self.on.as_ref().is_none_or(|name| {
                overlap(name, pattern) || overlap(name.trim_end_matches(".dead"), pattern)
            })
        };
        listed.grants.retain(|it| {
            self.service.as_ref().is_none_or(|only| *only == it.service) && covers(&it.objects)
        });
        listed.limits.retain(|it| covers(&it.prefix));
    }

    fn print(&self, mut listed: Grants) -> Result<(), Failure> {
        self.select(&mut listed);
        let text = if self.json {
            escape_controls(&serde_json::json!(listed))
        } else {
            tables(&listed).join("\n\n")
        };
        writeln!(io::stdout(), "{text}")?;
        if !listed.are_enforced {
            say!(
                "warning: the server does not enforce the grants, because its file has the line `report-only`"
            );
        }
        if listed.may_be_rolled_back {
            say!(
                "warning: the cluster has been restored or recovered, which may have rolled back grants and revocations. \
                 The servers refuse older files of services and admins. Repeat all missing revocations, and then run `mosaik grants --confirm`"
            );
        }
        Ok(())
    }
}

pub(crate) async fn list(args: ListArgs) -> Result<(), Failure> {
    args.client
        .run_secured(async |cluster| {
            if args.confirm {
                cluster.confirm_grants().await?;
                say!("confirmed the grants");
            }
            args.print(cluster.grants().await?)
        })
        .await
}
