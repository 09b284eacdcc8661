//! Writes the configuration file, with comments for its readers.

use {
    super::syntax::MESSAGE_TYPE,
    crate::{Role, Untyped},
    mosaik::UniqueId,
};

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('\\', "\\\\").replace('"', "\\\""))
}

pub(super) fn render(Untyped { config, datum }: &Untyped, network: &str) -> String {
    let (settings, window) = (&config.settings, config.settings.window);
    let [servers, aggregators, clients, readers] =
        [Role::Server, Role::Aggregator, Role::Client, Role::Reader].map(|role| {
            config
                .keys(role)
                .iter()
                .map(hex::encode)
                .collect::<Vec<_>>()
        });
    let committee_size = if servers.is_empty() {
        format!("\ncommittee_size = {}", settings.committee_size)
    } else {
        String::new()
    };
    let servers = servers
        .iter()
        .zip(1..)
        .map(|(key, number)| format!("    {key:?}, # server-{number}.key\n"))
        .collect::<Vec<_>>()
        .concat();
    let operator = match config.instance.operator() {
        Some(key) => format!("operator = {:?}", hex::encode(key)),
        None => "# operator = \"KEY\"".to_owned(),
    };
    let min_servers = match settings.min_servers {
        Some(count) => format!("min_servers = {count}"),
        None => format!("# min_servers = {}", settings.committee_size / 2 + 1),
    };
    let message_type = if datum.message_type == UniqueId::from(MESSAGE_TYPE) {
        MESSAGE_TYPE.to_owned()
    } else {
        hex::encode(datum.message_type.as_bytes())
    };
    format!(
        "# This file is public. Everything above [network] identifies the deployment: parties whose
# values differ do not meet. To change a running deployment, see `zipnet succeed`.
name = {name}
epoch = {epoch}
# The key that can replace the deployment with a successor.
{operator}
init = \"{init}\"

# With any other type than \"{text}\", `submit` and `read` use hexadecimal digits.
message_type = \"{message_type}\"
message_size = {size}
# The number of rounds whose records the servers keep.
retention = {retention}
# Clients send a message again only if nobody can have read it. Without this, they send each
# message only once.
{unless_safe}safe_resends = true

servers = [
{servers}]{committee_size}
# Rounds need all servers. With min_servers = k of n, they need only k, but anonymity then needs
# n - k + 1 honest servers instead of one.
{min_servers}
aggregators = {aggregators:?}
# The keys that issue tickets. An empty list admits everybody.
client_issuers = {clients:?}
reader_issuers = {readers:?}
# Revoked tickets, in lines such as `peer KEY`. This setting alone can change at any time.
# revocations = \"revoked.txt\"

[window]
round_period_ms = {period}
min_participants = {min}
max_participants = {max}
fold_deadline_ms = {fold}
round_deadline_ms = {deadline}

[network]
name = {network}
# How far nodes look for each other: \"local\" (this machine), \"lan\", \"internet\", or \"isolated\"
# (only through peers). The default is MOSAIK_PRESET, or else \"local\", or \"internet\" with a key.
# To reach other machines, every node needs --network-key-file or --open.
# preset = \"lan\"
# Nodes through which to join, as ID@HOST:PORT. A server prints its own when it starts.
peers = []
relays = []
",
        name = quoted(config.name()),
        epoch = config.instance.epoch(),
        init = hex::encode(settings.init),
        text = MESSAGE_TYPE,
        size = datum.message_size,
        retention = settings.retention,
        unless_safe = if config.has_safe_resends() { "" } else { "# " },
        period = window.round_period.as_millis(),
        min = window.min_participants,
        max = window.max_participants,
        fold = window.fold_deadline.as_millis(),
        deadline = window.round_deadline.as_millis(),
        network = quoted(network),
    )
}
