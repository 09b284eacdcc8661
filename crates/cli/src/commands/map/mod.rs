//! `mosaik map`: a shared map, for shell scripts and for the operators of programs.

mod read;
mod write;

use {
    crate::{
        args::parse_time,
        collection::{
            Collection, CollectionArgs, Node, Role, TypeArgs, forward_to_handle,
            keeper::{self, DeleteArgs, KeepArgs, LeaveArgs, fail_on_signal, or_unread},
            migrate::{self, MigrateArgs},
            values::FormatArgs,
        },
        failure::Failure,
        session::say,
    },
    clap::{Args, Subcommand},
    core::time::Duration,
    mosaik::{
        Network,
        collections::{
            CollectionConfig,
            dynamic::{CollectionType, DynamicMap, DynamicMapClient, Kind},
        },
    },
};

pub(crate) const HELP: &str = "\
A map exists while a keeper or a program hosts it. Run a keeper in a terminal or as a service:
  mosaik map keep --network shop prices
Anywhere else:
  mosaik map set --network shop prices apple 45
  mosaik map set --network shop prices apple 50 --if-value 45
  mosaik map add --network shop prices apple -5
  mosaik map get --network shop prices apple
A write whose --if-value or --if-absent does not hold exits with code 4.

Programs open the same map as `Map::<String, serde_json::Value>`. If a program has opened the name
with other types, the commands use that map, and refuse JSON that does not fit its types.

A new keeper copies the content from the keepers and watchers that it can reach, and never starts an
empty map beside them. With --data-dir, a keeper also has the content after a restart. Stop keepers
with Ctrl-C, SIGTERM or SIGHUP, so that they hand the map over.

  1 keeper   The map waits while it is down. Without --data-dir, only watchers still have the content.
  2 keepers  Either can stop, but if only one has --data-dir, the map waits for that one. If the
             follower crashes, the leader continues. If the leader crashes, the other continues only
             if the leader had no --data-dir and ran on the same machine.
  3 keepers  Any one can fail. Use this for failover between machines. Keepers with --data-dir keep
             their vote while stopped: retire one with `mosaik map leave`.

If the map cannot continue, every command says within 10 s which keepers are missing and what to do.

Keepers that start apart create separate maps, which merge when they meet. With three
keepers, `--role keeper:3` prevents that, and keeps existing data. See also `mosaik server`.";

#[derive(Debug, Subcommand)]
pub(crate) enum MapCommand {
    /// Run a keeper, which hosts a copy of the map for other processes, until interrupted.
    Keep {
        #[command(flatten)]
        map: MapArgs,
        #[command(flatten)]
        keep: KeepArgs,
    },
    /// Print the value of a key as JSON.
    Get {
        #[command(flatten)]
        map: MapArgs,
        /// The key to look up.
        #[arg(allow_negative_numbers = true)]
        key: String,
        /// Print a text value without quotes or escapes.
        #[arg(long)]
        raw: bool,
    },
    /// Set the value of a key.
    Set {
        #[command(flatten)]
        map: MapArgs,
        #[command(flatten)]
        set: SetArgs,
    },
    /// Add to a number atomically, and print the sum. An absent key counts as 0.
    Add {
        #[command(flatten)]
        map: MapArgs,
        /// The key of the number.
        #[arg(allow_negative_numbers = true)]
        key: String,
        /// The number to add, which may be negative.
        #[arg(default_value = "1", allow_negative_numbers = true, value_parser = parse_number)]
        number: String,
        /// If this creates the key, remove it after this time [default: never]
        #[arg(long, value_name = "TIME", value_parser = parse_ttl)]
        ttl: Option<Duration>,
        /// The write's id. A repeat within two minutes or the map's last 100,000 ids succeeds without effect. Needs servers, and a map of integers, as with --type i64.
        #[arg(long, conflicts_with = "ttl", value_parser = crate::names::parse_id)]
        id: Option<String>,
    },
    /// Remove a key. Fails if it is not there.
    Rm {
        #[command(flatten)]
        map: MapArgs,
        /// The key to remove.
        #[arg(required_unless_present = "prefix", allow_negative_numbers = true)]
        key: Option<String>,
        /// Remove all keys that start with this text instead, and print their number.
        #[arg(long, value_name = "TEXT", conflicts_with = "key", value_parser = parse_prefix)]
        prefix: Option<String>,
        /// Remove the key only if it has this value. Otherwise exit with code 4.
        #[arg(
            long,
            value_name = "VALUE",
            conflicts_with = "prefix",
            allow_hyphen_values = true
        )]
        if_value: Option<String>,
        #[command(flatten)]
        format: FormatArgs,
        /// The write's id. A repeat within two minutes or the map's last 100,000 ids succeeds without effect. Needs servers.
        #[arg(long, conflicts_with_all = ["prefix", "if_value"], value_parser = crate::names::parse_id)]
        id: Option<String>,
    },
    /// Print all entries, one per line, as a tab-separated key and value.
    Ls {
        #[command(flatten)]
        map: MapArgs,
        /// Only the keys that start with this text.
        #[arg(long, value_name = "TEXT")]
        prefix: Option<String>,
    },
    /// Set the entries on standard input, in the format that `ls` prints.
    ///
    /// Nothing is written unless every line is valid. Each 2 MiB of input is written atomically.
    Load {
        #[command(flatten)]
        map: MapArgs,
        #[command(flatten)]
        format: FormatArgs,
        /// Remove the keys after this time, unless they are set again [default: never]
        #[arg(long, value_name = "TIME", value_parser = parse_ttl)]
        ttl: Option<Duration>,
    },
    /// Print all entries and then every change (`set`, `rm` or `clear`), as tab-separated fields.
    ///
    /// With --timeout, fails once the map has been unavailable for that long. A lack of changes
    /// does not count as a timeout.
    Watch {
        #[command(flatten)]
        map: MapArgs,
        /// Only the keys that start with this text.
        #[arg(long, value_name = "TEXT")]
        prefix: Option<String>,
    },
    /// Give a map on servers other types, rules, another secret or a higher version, and keep its content.
    #[command(after_help = migrate::HELP)]
    Migrate {
        #[command(flatten)]
        map: MapArgs,
        #[command(flatten)]
        change: MigrateArgs,
    },
    /// Retire a stopped keeper: remove it from the voters and erase its copy of the map. The
    /// other keepers must be running.
    Leave {
        #[command(flatten)]
        map: MapArgs,
        #[command(flatten)]
        leave: LeaveArgs,
    },
    /// Remove all entries on every node. Running keepers go on with an empty map.
    Delete {
        #[command(flatten)]
        map: MapArgs,
        #[command(flatten)]
        delete: DeleteArgs,
    },
}

#[derive(Debug, Args)]
pub(crate) struct MapArgs {
    #[command(flatten)]
    args: CollectionArgs<DynamicMap>,
    #[command(flatten)]
    types: TypeArgs,
}

#[derive(Debug, Args)]
pub(crate) struct SetArgs {
    /// The key to set.
    #[arg(allow_negative_numbers = true)]
    key: String,
    /// The value: JSON, or any other text [default: standard input, without its last line ending]
    #[arg(allow_hyphen_values = true)]
    value: Option<String>,
    #[command(flatten)]
    format: FormatArgs,
    /// Remove the key after this time, unless it is set again: `30s`, `500ms`, `2m`. Time in which
    /// no keeper leads does not count [default: never, or with --if-value as before]
    #[arg(long, value_name = "TIME", value_parser = parse_ttl)]
    ttl: Option<Duration>,
    /// Set the key only if it has this value. Otherwise exit with code 4.
    #[arg(long, value_name = "VALUE", allow_hyphen_values = true)]
    if_value: Option<String>,
    /// Set the key only if it is absent. Otherwise exit with code 4.
    #[arg(long, conflicts_with = "if_value")]
    if_absent: bool,
    /// The write's id. A repeat within two minutes or the map's last 100,000 ids succeeds without effect. Needs servers.
    #[arg(long, conflicts_with_all = ["if_value", "if_absent"], value_parser = crate::names::parse_id)]
    id: Option<String>,
}

fn parse_ttl(text: &str) -> Result<Duration, &'static str> {
    match parse_time(text)? {
        Duration::ZERO => Err("the time to live must be positive"),
        time => Ok(time),
    }
}

fn parse_prefix(text: &str) -> Result<String, &'static str> {
    match text {
        "" => Err("an empty prefix would remove all keys; `mosaik map delete` does that"),
        text => Ok(text.to_owned()),
    }
}

/// Checks that `text` is a JSON number, apart from spaces and a plus sign.
fn parse_number(text: &str) -> Result<String, &'static str> {
    let text = text.trim();
    let text = text.strip_prefix('+').unwrap_or(text);
    let number = text.parse::<serde_json::Number>();
    let number = number.map(|_| text.to_owned());
    number.map_err(|_| "expected a number such as 1, -5 or 0.25")
}

impl Collection for DynamicMap {
    const KIND: Kind = Kind::Map;
    const NOUN: &'static str = "map";
    const PLACEHOLDER: &'static str = "MAP";

    forward_to_handle!();

    fn new_type(types: &TypeArgs) -> CollectionType {
        let (key, value) = types.or::<serde_json::Value>();
        CollectionType::map(&key, &value)
    }

    fn open(
        network: &Network,
        name: &str,
        of: &CollectionType,
        config: CollectionConfig,
    ) -> Result<Self, Failure> {
        Ok(Self::open(network, name, of, config)?)
    }

    fn report_displaced(&self, reported: &mut u64) {
        for write in self.displaced() {
            if write.version.as_u64() <= *reported {
                continue;
            }
            *reported = write.version.as_u64();
            for (key, value) in &write.written {
                say!("not applied: set {} {}", key.to_json(), value.to_json());
            }
            for (key, _) in &write.removed {
                say!("not applied: rm {}", key.to_json());
            }
        }
    }
}

impl MapArgs {
    async fn read(
        &self,
        read: impl AsyncFnOnce(&DynamicMapClient, &CollectionType) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let node = Node::start(&self.args, &self.types, Role::Client).await?;
        node.run_client(or_unread(fail_on_signal()), read).await
    }

    /// Unlike a read, a write must go on if nobody reads the command's output.
    async fn write(
        &self,
        write: impl AsyncFnOnce(&DynamicMapClient, &CollectionType) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let node = Node::start(&self.args, &self.types, Role::Client).await?;
        node.run_client(fail_on_signal(), write).await
    }
}

pub(crate) async fn run(command: MapCommand) -> Result<(), Failure> {
    match &command {
        MapCommand::Keep { map, keep } => keeper::keep(&map.args, &map.types, keep).await,
        MapCommand::Migrate { map, change } => {
            Box::pin(migrate::run(&map.args, &map.types, change)).await
        }
        MapCommand::Leave { map, leave } => keeper::leave(&map.args, &map.types, leave).await,
        MapCommand::Delete { map, delete } => {
            keeper::delete(&map.args, &map.types, delete, DynamicMap::delete).await
        }
        MapCommand::Get { map, key, raw } => read::get(map, key, *raw).await,
        MapCommand::Ls { map, prefix } => read::list(map, prefix.as_deref()).await,
        MapCommand::Watch { map, prefix } => read::watch(map, prefix.as_deref()).await,
        MapCommand::Set { map, set } => write::set(map, set).await,
        MapCommand::Load { map, format, ttl } => write::load(map, *format, *ttl).await,
        MapCommand::Add {
            map,
            key,
            number,
            ttl,
            id,
        } => write::add(map, key, number, *ttl, id.as_deref()).await,
        MapCommand::Rm {
            map,
            key: Some(key),
            if_value,
            format,
            id,
            ..
        } => write::remove(map, key, if_value.as_deref(), *format, id.as_deref()).await,
        MapCommand::Rm { map, prefix, .. } => {
            let prefix = prefix.as_deref().expect("clap requires a key or a prefix");
            write::remove_prefix(map, prefix).await
        }
    }
}
