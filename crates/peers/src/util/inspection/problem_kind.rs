//! The table of the kinds of problem: the values of `Problem::kind`, and the manual's list of them.
//!
//! Scripts and other versions compare kinds as text, so a released kind never changes. The code that
//! raises a problem sets its severity, and words a remedy for the case at hand.
//!
//! After changing the table, regenerate the end of `docs/problems.md`:
//!
//! ```sh
//! UPDATE_MANUAL=1 cargo test -p mosaik-peers --lib problem_kind
//! ```

/// Declares a constant for each kind, and the manual's sections in Markdown.
macro_rules! kinds {
    ($($title:literal: $introduction:literal {
        $($name:ident = $kind:literal {
            severity: $severity:literal,
            meaning: $meaning:literal,
            remedy: $remedy:literal,
        })*
    })*) => {
        $($(
            #[doc = concat!("The problem `", $kind, "`.")]
            pub const $name: &str = $kind;
        )*)*

        #[cfg(test)]
        const SECTIONS: &str = concat!($(
            "\n## ", $title, "\n\n", $introduction, "\n\n",
            "| problem | severity | meaning | remedy |\n|---|---|---|---|\n",
            $("| ", $kind, " | ", $severity, " | ", $meaning, " | ", $remedy, " |\n",)*
        )*);
    };
}

kinds! {
    "Nodes, streams, functions and groups":
    "These problems concern a node, its handles, or the ability of a group to \
    commit." {
        SLOW_CONSUMER = "slow consumer" {
            severity: "error or warning",
            meaning: "A consumer takes items more slowly than the producer sends them, or not at \
                all. Error: an item has been unread for 5 s. Warning: the consumer's buffer \
                is full and it has not caught up for 5 s; on the producer, a send has waited \
                for 5 s, or the consumer was disconnected.",
            remedy: "Move slow work out of the loop that calls `recv`, drop consumers that you do \
                not read, or [select fewer items](streams.md#selecting-items).",
        }
        HUNG_HANDLER = "hung handler" {
            severity: "error or warning",
            meaning: "The handler is slow, blocks its thread, or is deadlocked. Error: two calls \
                in a row were abandoned, the last after about a second or more; or a long \
                call has run for 10 s and a third of its timeout. Warning: a call was \
                abandoned, or a call is long. A call is *long* after 5 s, unless the \
                function has earlier returned after half that call's age or more. It is \
                *abandoned* if it is cancelled at its deadline or after more than a second, \
                and no call has returned after a longer time. Streaming calls are not timed. \
                Logs and errors say `call timed out`.",
            remedy: "`mosaik inspect functions` shows the oldest running call. Move blocking work \
                to `spawn_blocking`.",
        }
        TYPE_MISMATCH = "type mismatch" {
            severity: "error or warning",
            meaning: "The two programs' item, request, key or value types are incompatible. For a \
                stream, the message names the field. Error: a consumer has no other \
                producer, a caller's calls fail, or a collection has no other member. \
                Warning: otherwise, and on the producer or handler. Logs and errors say \
                `this consumer's type cannot read the producer's` or `the caller's types do \
                not match this handler's`.",
            remedy: "See the rules for [streams, functions](migrations.md#streams-and-functions) \
                and [collections](migrations.md#collections).",
        }
        NO_PRODUCERS = "no producers" {
            severity: "warning",
            meaning: "A consumer has waited for 10 s. The stream ids differ, or the producer is on \
                the consumer's own node. Logs and errors say `waiting for producers of …: … \
                none of which produces it`.",
            remedy: "Give both sides [the same id](streams.md#producing-and-consuming), on \
                different nodes.",
        }
        NO_HANDLERS = "no handlers" {
            severity: "warning",
            meaning: "A caller has waited for 10 s. No other node serves the function. Logs and \
                errors say `no eligible handler available`.",
            remedy: "Check the id, and keep the handler in a variable: `let _ =` drops it. To \
                call the same node, set \
                [`include_local`](functions.md#the-handler-on-the-callers-own-node).",
        }
        LOST_MAJORITY = "lost majority" {
            severity: "error",
            meaning: "Too many voters are down or cut off to commit. Logs and errors say `the \
                group cannot continue: 2 of 3 voters missing`.",
            remedy: "Start them with their data directories. Only if they are gone for good, \
                [recover](operating.md#recovering-without-a-majority).",
        }
        NO_LEADER = "no leader" {
            severity: "error",
            meaning: "A group has not formed 10 s after it should have, as when fewer than \
                `min_voters` nodes have joined. Logs and errors say `waiting for members of a \
                group that needs 3 to form`.",
            remedy: "Start the others with the same settings.",
        }
        FULL_DISK = "full disk" {
            severity: "error",
            meaning: "The data directory's disk is full. Logs and errors say `the disk is full, so \
                this node's groups refuse writes`.",
            remedy: "[Free space](operating.md#full-disk); do not restart.",
        }
        STALLED_GROUP = "stalled group" {
            severity: "error",
            meaning: "The group has a majority but [refuses writes](operating.md), as when a \
                [restored backup](backups.md#single-backups) runs beside the original.",
            remedy: "Follow the remedy in the message.",
        }
        HALTED_GROUP = "halted group" {
            severity: "error",
            meaning: "The group refuses writes, because the state machine panicked or the store \
                failed. In a Byzantine group, the replica has diverged, or its disk has failed or \
                is full. Logs and errors say `group has stopped on this node`.",
            remedy: "Fix the cause, and restart the node. A Byzantine replica then catches up.",
        }
        MISSING_VOTER = "missing voter" {
            severity: "warning",
            meaning: "The leader has not heard from a voter for 2 s. The group still works, but \
                survives fewer failures.",
            remedy: "Start or reconnect the voter. If it is gone for good, [remove \
                it](operating.md#removing-a-member).",
        }
        FAILING_WRITES = "failing writes" {
            severity: "warning",
            meaning: "The node's last two writes to a group failed, the latest within 30 s. The \
                problem names the cause of the last failure.",
            remedy: "Look at the errors that the program receives.",
        }
        STUCK_STATE_MACHINE = "stuck state machine" {
            severity: "error",
            meaning: "One call of a [machine](machines.md) or of a group's `StateMachine` has run \
                for 10 s. Until the call returns, the member hands over its leadership, and its \
                server is not ready. Loading a snapshot does not count.",
            remedy: "Deploy a build in which the call returns sooner. To give up a machine's \
                command, restart the servers with `--skip` and the position in the message.",
        }
        PAUSED_SHARD = "paused shard" {
            severity: "error",
            meaning: "A command of a [machine](machines.md) has panicked, and has not been skipped \
                within 3 s: a member has not reported the panic, or the command has no caller. \
                The shard serves nobody, and its server is not ready.",
            remedy: "Start the members that the message names, or deploy a fix. To give up the \
                command, restart the servers with `--skip` and the position in the message.",
        }
        SKIPPED_COMMAND = "skipped command" {
            severity: "warning",
            meaning: "A [machine](machines.md) has skipped a command within the last hour, \
                because the command panicked or an operator ordered the skip.",
            remedy: "Fix the code at the location in the message.",
        }
        RESTORED_MACHINE = "restored machine" {
            severity: "error",
            meaning: "A [machine](machines.md) has been restored or recovered, so its timers and \
                its leader's tasks wait: they could repeat an effect. Clients are served, and \
                the servers are ready.",
            remedy: "Check which effects have happened since the backup, and run \
                `mosaik machine resume`.",
        }
        DIFFERING_CLOCKS = "differing clocks" {
            severity: "warning",
            meaning: "This server's clock differs from those of a [machine's](machines.md) other \
                members by more than 1 s, so timers may fire late.",
            remedy: "Synchronise the servers' clocks.",
        }
        UNSTORED_OUTPUTS = "unstored outputs" {
            severity: "warning",
            meaning: "A machine's leader cannot publish its [outputs](machines.md#outputs). The \
                machine refuses commands once its outbox is full.",
            remedy: "Run a `Server` in the members' program. If the topic is full or has other \
                rules, the message says so.",
        }
        REWOUND_OUTPUTS = "rewound outputs" {
            severity: "warning",
            meaning: "A machine or the [topic of its named outputs](topics.md#a-machines-named-outputs) \
                has gone back, so the topic lacks outputs, or has some of commands that were undone.",
            remedy: "Compare what the workers have done with the machine's state. New outputs are \
                published as usual, and the warning ends after an hour.",
        }
        UNDELIVERED_COMMANDS = "undelivered commands" {
            severity: "warning",
            meaning: "For 10 s, a [shard](machines.md#shards) has applied none of the commands that \
                another has sent it. The sender refuses clients once its outbox is full.",
            remedy: "Look at the receiver's problems. If only some shards have a new version, \
                activate it again.",
        }
        LOST_COMMANDS = "lost commands" {
            severity: "error",
            meaning: "A shard has [gone back](operating-machines.md#when-a-shard-goes-back) to an earlier \
                state, so a command between two shards has taken effect on only one side.",
            remedy: "Restore all shards from one backup, or run `mosaik machine accept-loss`.",
        }
        SETTINGS_MISMATCH = "settings mismatch" {
            severity: "warning",
            meaning: "A peer has a group's key but other settings, so the nodes have opened \
                separate groups. Logs and errors say `a peer uses this group's key with different \
                settings`.",
            remedy: "Use the same [settings](operating.md#changing-settings) on every node, and \
                in the tool.",
        }
        EXPIRED_TICKET = "expired ticket" {
            severity: "error or warning",
            meaning: "Error: the node's ticket has expired, and it has no later one from that \
                issuer. Warning: a peer was refused for an expired ticket.",
            remedy: "Add a new ticket, and [renew it \
                automatically](tickets.md#expiry-and-renewal).",
        }
        EXPIRING_TICKET = "expiring ticket" {
            severity: "warning",
            meaning: "The node's ticket is in the last tenth of its lifetime, or its last day, \
                whichever is shorter.",
            remedy: "Add a new ticket, and [renew it \
                automatically](tickets.md#expiry-and-renewal).",
        }
        NOT_ADMITTED = "not admitted" {
            severity: "error or warning",
            meaning: "The peer accepts none of this node's tickets. Error: a group refuses the \
                node, or its ticket for the network is invalid. Warning: the node has no \
                ticket of the kind that it requires. Logs and errors say `NotAllowed`.",
            remedy: "Only [the refusing node](tickets.md#why-a-peer-is-refused) knows why. Run \
                `mosaik inspect refusals` there.",
        }
        OTHER_KEY = "other key" {
            severity: "error or warning",
            meaning: "A node is refused, because it has another network key, only one of the two has a key, or it is \
                another user's. Error: the refusing node has no other peer, or does not create a group that the refused node may hold.",
            remedy: "Give all nodes [the same key](finding-peers.md#who-is-admitted). If they are meant to stay apart, \
                give their networks different names.",
        }
        OTHER_RELEASE = "other release" {
            severity: "error or warning",
            meaning: "A node runs a release of mosaik that cannot work with this one, and is refused. Error: the \
                refusing node has no other peer, or does not create a group that the refused node may hold.",
            remedy: "Stop every node of the network, clients and tools included, and [start them all with one \
                release](upgrading.md).",
        }
        DUPLICATE_IDENTITY = "duplicate identity" {
            severity: "error",
            meaning: "Another process has used the node's key in the last 75 s, as when a data \
                directory is used twice. Logs and errors say `another process has started with \
                this node's key`.",
            remedy: "Give each node its own.",
        }
        UNREACHABLE_SEED = "unreachable seed" {
            severity: "error or warning",
            meaning: "Error: 10 s after its start, the node knows no peer, and no address of a \
                [seed](finding-peers.md#seeds) answers. Warning: the seed's name does not \
                resolve, or one of its addresses does not answer; a seed with an id and an \
                IP address is not checked.",
            remedy: "Check the name, that its nodes run, and that their UDP port is open.",
        }
        SECOND_COPY = "second copy" {
            severity: "error",
            meaning: "Without servers, a data directory on this machine holds a separately created \
                copy of the group, as when a writer on another machine started empty while the one with the data was \
                down.",
            remedy: "Start the old one, so that the copies [merge](merging.md), or remove its \
                directory.",
        }
        STORED_ELSEWHERE = "stored elsewhere" {
            severity: "error",
            meaning: "Another data directory on this machine holds the name, so the node [founds no empty copy](without-servers.md#founding).",
            remedy: "Start the node that has the directory. If its data is obsolete, remove it, or run `mosaik keeper forget`.",
        }
        SILENT_SEEDS = "silent seeds" {
            severity: "error",
            meaning: "No majority of the node's seeds has answered for 15 s, so the node [founds nothing](without-servers.md#founding).",
            remedy: "Start or reconnect the seeds, or remove those that are gone for good.",
        }
        NO_FOUNDER = "no founder" {
            severity: "error",
            meaning: "A lock has not appeared for 15 s, and this node does not found it, because it reaches other machines.",
            remedy: "Use servers, or [data directories and `min_voters`](locks.md#across-machines).",
        }
        NO_RELAY = "no relay" {
            severity: "warning",
            meaning: "All of the node's relays are down, or refuse it. Logs and errors say `cannot \
                use the relay`.",
            remedy: "See [using a relay](relays.md#using-a-relay).",
        }
        UNRESPONSIVE_NODE = "unresponsive node" {
            severity: "error or warning",
            meaning: "The process is suspended or overloaded, or blocks the threads of its \
                runtime. Error: a node has not answered for 1.4 s, or 3 s over the network. \
                Warning: discovery has dropped a silent node on another machine.",
            remedy: "Check its state with `ps`. Move blocking work to `spawn_blocking`.",
        }
        DEAD_NODE = "dead node" {
            severity: "warning",
            meaning: "A process has ended without closing its network; shown while other nodes \
                miss it, and for a minute by a view that saw it run.",
            remedy: "Read its log, and restart it. If it was stopped on purpose, let it [shut \
                down cleanly](production.md#shutting-down). If it is gone for good, move its \
                data directory away.",
        }
        UNSERVED_DATA = "unserved data" {
            severity: "error or warning",
            meaning: "The node of a data directory on this machine has stopped or died, and no server or durable voter answers for its data. Warning: the network has servers that were not inspected, which may have them.",
            remedy: "Start a node with that directory. If the data is gone for good, run `mosaik keeper forget`.",
        }
        UNINSPECTED_SERVERS = "uninspected servers" {
            severity: "warning",
            meaning: "The network has servers, but none of them has answered the tool.",
            remedy: "Inspect on a server's machine, or with `--remote` and the right to inspect them.",
        }
        MISSING_NODE = "missing node" {
            severity: "error",
            meaning: "A node that `--expect` names does not answer.",
            remedy: "Start it, or compare the name with `mosaik inspect nodes`.",
        }
    }

    "Stored data, servers and topics":
    "A group may have these problems while it commits. They also appear in \
    `GroupStatus::problems`, in `mosaik group status` and in the log, and the \
    gauge `mosaik.groups.errors` counts the errors among them." {
        DAMAGED_LOG = "damaged log" {
            severity: "error",
            meaning: "The node dropped a damaged end of its journal, and does not vote until it \
                has caught up.",
            remedy: "Start the other voters, so that it can catch up. Check its disk, unless the \
                power failed.",
        }
        CONFLICTING_LOG = "conflicting log" {
            severity: "error",
            meaning: "The leader lacks an entry that this node had committed, so another voter's \
                disk has lost acknowledged writes; shown until the node restarts.",
            remedy: "Check the disks, repeat the writes from the data that was set aside, and \
                restart the node.",
        }
        DIVERGED_REPLICA = "diverged replica" {
            severity: "error",
            meaning: "Members have different states after the same commands. A member's state is \
                damaged, or the state machine is not \
                [deterministic](operating-machines.md#digests).",
            remedy: "Follow the remedy in the message.",
        }
        DAMAGED_TABLE = "damaged table" {
            severity: "error",
            meaning: "A file of a machine's [tables](tables.md#damaged-files) cannot be read. The \
                member serves nothing until it has copied another member's state.",
            remedy: "Check the disk, and start the other members. If none has an intact state, \
                restore a backup.",
        }
        NO_ROOM_FOR_ROWS = "no room for rows" {
            severity: "error",
            meaning: "A member cannot write the files of a machine's \
                [tables](tables.md#full-disks), and refuses commands.",
            remedy: "Free space, or repair the disk. The member keeps trying.",
        }
        FORKED_GROUP = "forked group" {
            severity: "error",
            meaning: "Two sides accept writes, and do not [merge](merging.md).",
            remedy: "Choose one; see [merging](merging.md).",
        }
        MERGED_FORK = "merged fork" {
            severity: "error",
            meaning: "This node's side of a fork had accepted writes, and gave way; shown for 10 \
                minutes. Logs and errors say `a merge displaced writes`.",
            remedy: "See [merging](merging.md), and use [servers](keepers.md).",
        }
        STALLED_DISK = "stalled disk" {
            severity: "error",
            meaning: "The node's disk has stopped completing writes, because its volume is frozen \
                or overloaded.",
            remedy: "Check that volume. Stop no other voter meanwhile.",
        }
        VOTER_NOT_STORING = "voter not storing" {
            severity: "warning",
            meaning: "A connected voter stores no entries, and does not count towards `can lose`. \
                Its volume is frozen or overloaded.",
            remedy: "Check that volume. Stop no other voter meanwhile.",
        }
        NO_DURABLE_VOTER = "no durable voter" {
            severity: "error",
            meaning: "A leader without a data directory has outlived the last writer that had one, \
                so new writes are only in memory.",
            remedy: "Start a voting writer with a data directory.",
        }
        WAITING_FOR_KEEPERS = "waiting for keepers" {
            severity: "error or warning",
            meaning: "A node with a [role](keepers.md) has waited 4 s for the servers or for a \
                group; a warning while its groups work without them.",
            remedy: "Start the missing servers, or correct their number, as the message says; see \
                [servers and roles](keepers.md).",
        }
        NOT_KEPT = "not kept" {
            severity: "error",
            meaning: "The servers [refuse the group](keepers.md#what-servers-refuse), or a server \
                cannot open a recorded collection.",
            remedy: "Follow the message; see [servers and roles](keepers.md).",
        }
        KEPT_BY_SERVERS = "kept by servers" {
            severity: "error",
            meaning: "A writer without a role [creates no private copy](without-servers.md#founding), because servers keep the name or refuse the node.",
            remedy: "Start the servers, or give the node credentials. If they are gone for good, run `mosaik keeper forget`.",
        }
        SECOND_CLUSTER = "second cluster" {
            severity: "error",
            meaning: "Servers of another cluster are in the network, and the younger cluster refuses \
                new clients. Or this cluster runs from both before and after a recovery or restore, and \
                both sides refuse. The earlier side stays superseded.",
            remedy: "Stop the servers that do not belong; see [one cluster](keepers.md#one-cluster).",
        }
        NOT_ERASED = "not erased" {
            severity: "warning",
            meaning: "A server cannot rewrite its files after `mosaik drop` or `mosaik purge`.",
            remedy: "Make room for a copy of its store. The server keeps trying.",
        }
        UNQUALIFIED_KEEPER = "unqualified keeper" {
            severity: "error",
            meaning: "The server fails its own or the other servers' rule for servers.",
            remedy: "Follow the message; see [servers and roles](keepers.md).",
        }
        UNREADY_SERVER = "unready server" {
            severity: "error",
            meaning: "A server is starting, or one with the role `server:N` is copying, stopping or [not ready](keepers.md#health) for another reason.",
            remedy: "Stop no other server. The message names the cause.",
        }
        UNFIT_SPARE = "unfit spare" {
            severity: "error",
            meaning: "The spare cannot replace a server, for example because it states another number of copies, or lacks room.",
            remedy: "Follow the message; see [servers and roles](keepers.md).",
        }
        REPAIR_WAITS = "repair waits" {
            severity: "warning",
            meaning: "A server needs replacing and cannot be replaced yet, or the servers have the role `server:N` but do not repair themselves.",
            remedy: "Follow the message. `mosaik keeper list` shows the plan.",
        }
        MISPLACED_DATA = "misplaced data" {
            severity: "error",
            meaning: "Objects lack a majority, or cannot get the servers that they need: too few have the room or the required tag, or a whole location is lost. Other objects keep working.",
            remedy: "Follow the message; see [more servers](placement.md#problems).",
        }
        FURTHER_KEEPER = "further keeper" {
            severity: "error",
            meaning: "The node has the role of a server, but the registry does not list it.",
            remedy: "Follow the message; see [servers and roles](keepers.md).",
        }
        MISSING_KEEPER = "missing keeper" {
            severity: "warning",
            meaning: "A server is disconnected, or does not vote in the group.",
            remedy: "Start or reconnect that server, and stop no other. If it is gone for good, \
                or was left out of a recovery, use `mosaik keeper replace`.",
        }
        NUMBER_OF_KEEPERS = "number of keepers" {
            severity: "warning",
            meaning: "The node's role declares another number than the registry lists.",
            remedy: "Correct the role. After a loss of disks, too low a number could create a \
                second registry.",
        }
        WRITER_WITHOUT_A_ROLE = "writer without a role" {
            severity: "warning",
            meaning: "A member could create the group again when cut off from the servers.",
            remedy: "Restart that node with the role `client`.",
        }
        DIFFERENT_SECRET = "different secret" {
            severity: "error or warning",
            meaning: "A voter or the data directory has the collection with another \
                [secret](collections.md#secrets), or none; only a warning on an established \
                member that has a secret. The nodes have opened separate collections under \
                one name.",
            remedy: "Give every node the same [secret](collections.md#secrets).",
        }
        STRANDED_DATA = "stranded data" {
            severity: "error",
            meaning: "The data directory holds the group under [other types or \
                settings](operating.md#changing-settings), and the program has not opened that \
                one. Logs and errors say `the data directory holds this group or collection with \
                other settings`.",
            remedy: "See [changing settings](operating.md#changing-settings).",
        }
        INCOMPATIBLE_VALUES = "incompatible values" {
            severity: "error",
            meaning: "The collection has values of a type that the program's cannot read.",
            remedy: "See [changing types and settings](migrations.md).",
        }
        INCOMPATIBLE_COMMANDS = "incompatible commands" {
            severity: "error",
            meaning: "Two members of a group do not connect, because a variant or field of their \
                commands has moved or has another type, or only one of them has a field.",
            remedy: "See [a group's commands](migrations.md#a-groups-commands).",
        }
        MIGRATED_COLLECTION = "migrated collection" {
            severity: "error",
            meaning: "The program uses a collection that a [migration](migrations.md) has sealed.",
            remedy: "See [changing types and settings](migrations.md).",
        }
        FAILED_MIGRATION = "failed migration" {
            severity: "error",
            meaning: "The program's migration has failed; its log has the reason.",
            remedy: "See [changing types and settings](migrations.md).",
        }
        UNFINISHED_MIGRATION = "unfinished migration" {
            severity: "error",
            meaning: "A migration has committed nothing for 15 s, or has blocked writes for that \
                long.",
            remedy: "See [changing types and settings](migrations.md).",
        }
        SPLIT_NAME = "split name" {
            severity: "error",
            meaning: "Servers have content under two ids of one name.",
            remedy: "Stop the programs that use one of the two, copy what you need from it, and \
                remove it with `mosaik drop NAME --id ID`.",
        }
        STRAY_PREDECESSOR = "stray predecessor" {
            severity: "error",
            meaning: "Servers have content in a predecessor that its successor was not copied \
                from.",
            remedy: "Compare the two, copy what is missing, and `delete` the old collection.",
        }
        FULL_SERVER = "full server" {
            severity: "error",
            meaning: "The collections exceed `--max-bytes`.",
            remedy: "Remove entries, or raise `--max-bytes` on all servers. Until then, writes \
                that add data fail.",
        }
        FULL_PREFIX = "full prefix" {
            severity: "warning",
            meaning: "The objects of a prefix have reached its [limit](credentials.md#limits) on bytes.",
            remedy: "Remove entries, lower a topic's retention, or raise the limit with `mosaik limit`.",
        }
        CREDENTIALS_NOT_ENFORCED = "credentials not enforced" {
            severity: "warning",
            meaning: "The node's credentials file has the line `report-only`, so the node refuses nothing.",
            remedy: "Finish [adopting credentials](credentials.md#securing-a-running-installation).",
        }
        WOULD_REFUSE = "would refuse" {
            severity: "warning",
            meaning: "A node that only reports has allowed something in the last ten minutes that it would otherwise refuse.",
            remedy: "Run the command in the message, or give the named node credentials.",
        }
        OVERDUE_BACKUP = "overdue backup" {
            severity: "warning",
            meaning: "A [scheduled backup](backups.md#problems) is late or has failed, or its location is unreachable, read-only, damaged or another cluster's.",
            remedy: "Remove the cause that the message names. The servers keep serving and trying.",
        }
        RESTORED_GRANTS = "restored grants" {
            severity: "error",
            meaning: "A restore or recovery may have undone revocations, so the servers refuse older files of services and admins.",
            remedy: "With a server's file, repeat the missing revocations, and run `mosaik grants --confirm`.",
        }
        CONTESTED_FUNCTION = "contested function" {
            severity: "warning",
            meaning: "Several services serve a function that was called over HTTP in the last ten minutes, and neither the caller nor the gateway named one.",
            remedy: "Start the gateway with `--require-service`, or call with `require_service`.",
        }
        UNUSABLE_CREDENTIALS = "unusable credentials" {
            severity: "warning",
            meaning: "The credentials file has changed, but the node cannot use it. It keeps the previous credentials until it stops.",
            remedy: "Replace the file before the node restarts. If it is meant to have another root or holder, restart the node.",
        }
        FULL_TOPIC = "full topic" {
            severity: "error",
            meaning: "A [topic](topics.md#retention) refuses items, because a consumer group lags \
                or there is none.",
            remedy: "Start workers, change the topic's retention, or reset or delete the group.",
        }
        NO_ROOM_FOR_ITEMS = "no room for items" {
            severity: "error",
            meaning: "A server has less than 128 MiB of disk space, or cannot write a topic's \
                files.",
            remedy: "Free space, for example by lowering a topic's `max_bytes`, or repair the \
                disk.",
        }
        MISSING_ITEMS = "missing items" {
            severity: "error",
            meaning: "No running server has an intact copy of some items.",
            remedy: "See [lost items](operating.md#lost-items).",
        }
        FAILED_DISK = "failed disk" {
            severity: "error",
            meaning: "A sync of a topic's file has failed, so the server needs a restart. `/livez` \
                answers 503.",
            remedy: "Check the disk, and restart the server.",
        }
        CLOCK_AHEAD = "clock ahead" {
            severity: "warning",
            meaning: "A topic's [time](operating.md#times) is more than a minute ahead of its \
                leader's clock.",
            remedy: "Correct the servers' clocks. The difference shrinks by only 3 hours a day, \
                so start readers by offset meanwhile.",
        }
        UNREADABLE_JOB = "unreadable job" {
            severity: "warning",
            meaning: "Workers have skipped a queue's job for 20 s; or a topic's worker has made an \
                item a dead letter in the last 75 s, because it could not decode it.",
            remedy: "For a queue, start a worker with the producer's type, or remove the job. For \
                a topic, upgrade the workers, and publish the dead letters again.",
        }
        INCOMPLETE_COPY = "incomplete copy" {
            severity: "warning",
            meaning: "A server is still fetching a topic's items.",
            remedy: "Stop no other server, including a retired one, until the items have been \
                fetched.",
        }
        STALLED_CONSUMER_GROUP = "stalled consumer group" {
            severity: "warning",
            meaning: "A group has items, and has finished none for a minute.",
            remedy: "Start or repair its workers, or delete the group if it is no longer used.",
        }
        STUCK_DEAD_LETTERS = "stuck dead letters" {
            severity: "warning",
            meaning: "Dead letters cannot be moved to their topic.",
            remedy: "Remove the cause that the message names. Until then, they count as \
                unacknowledged.",
        }
        UNFINISHED_MOVE = "unfinished move" {
            severity: "error",
            meaning: "A topic takes no requests, because it cannot finish its move to the shared log.",
            remedy: "Start or reconnect the servers, and check their disks. The move continues by \
                itself.",
        }
        FAILING_DISK = "failing disk" {
            severity: "warning",
            meaning: "A topic's files cannot be sealed or removed.",
            remedy: "Free space, or repair the disk.",
        }
        NO_SERVER = "no server" {
            severity: "error",
            meaning: "A [handle without a replica](clients.md), or one of a topic, has for 4 s \
                found no server that can do its work; has the servers' reasons. The tool also reports a network whose clients know of no server; that is a warning in their first 4 s.",
            remedy: "Start or reconnect a majority of the servers.",
        }
    }

    "Byzantine groups":
    "A [Byzantine group](byzantine.md) also shows these problems in \
    `Group::status`, and may be a **halted group**." {
        EMPTY_REPLICA = "empty replica" {
            severity: "error",
            meaning: "The group has no key yet, or this node has not received its state.",
            remedy: "Start the missing validators. If none is missing, too many have lost their \
                data.",
        }
        STALE_REPLICA = "stale replica" {
            severity: "error",
            meaning: "The replica's clock is more than 10 s off: the group has stalled, the node \
                lags, or its own clock is wrong; or the replica has yet to reach the current \
                epoch.",
            remedy: "Start any missing validators, and check this machine's clock. If the \
                message says that the group's clock is ahead, see [clocks](byzantine.md#clocks).",
        }
        DIFFERING_RESULTS = "differing results" {
            severity: "error or warning",
            meaning: "The state machine is not deterministic. Error: validators have computed \
                different results or states, and the group cannot certify the block. \
                Warning: their answers to a query differed within the last minute.",
            remedy: "Fix the state machine, for example by replacing `HashMap` with `BTreeMap`, \
                and restart the validators.",
        }
        FAST_CLOCK = "fast clock" {
            severity: "warning",
            meaning: "A validator's clock is more than 10 s ahead of this node's, so this node \
                does not vote for its blocks.",
            remedy: "Correct the wrong [clock](byzantine.md#clocks).",
        }
        PENDING_UPGRADE = "pending upgrade" {
            severity: "warning",
            meaning: "This validator's program has other variants or newer rules than the group, \
                and some validators do not run that program yet.",
            remedy: "[Upgrade](byzantine.md#upgrading) the validators that the message names, or \
                vote them out.",
        }
        LOST_QUORUM = "lost quorum" {
            severity: "error",
            meaning: "The node reaches too few validators.",
            remedy: "Start the missing validators, all with the same charter.",
        }
        LOST_SHARE = "lost share" {
            severity: "error",
            meaning: "The validator has lost its data, and with it its share of the key; it counts \
                as faulty until the next [change](byzantine.md#changing-the-validators).",
            remedy: "Have the validators vote for their current list, which renews all shares.",
        }
        NOT_DURABLE = "not durable" {
            severity: "error",
            meaning: "The node has been voted in, but has no data directory.",
            remedy: "Restart the node with a data directory.",
        }
        PENDING_CHANGE = "pending change" {
            severity: "warning",
            meaning: "The elected validators have not taken over, because too few of them run.",
            remedy: "Start the new validators with data directories, or vote for another list.",
        }
        MISSING_VALIDATOR = "missing validator" {
            severity: "warning",
            meaning: "There is no connection to a validator, or it has another charter.",
            remedy: "Start the validator, with the same charter.",
        }
        FAULTY_VALIDATOR = "faulty validator" {
            severity: "warning",
            meaning: "A validator has voted twice or sent a forgery; shown until this node \
                restarts.",
            remedy: "Ask its operator whether it runs twice or has lost data.",
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{env, fs};

    /// The line of the page after which everything is generated.
    const MARKER: &str = "<!-- The rest is generated from \
        crates/peers/src/util/inspection/problem_kind.rs, which says how. -->";

    #[test]
    fn the_manual_lists_the_kinds_of_the_table() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/problems.md");
        let page = fs::read_to_string(path).unwrap();
        let (prose, _) = page.split_once(MARKER).expect(MARKER);
        let expected = [prose, MARKER, "\n", super::SECTIONS].concat();
        if env::var_os("UPDATE_MANUAL").is_some() {
            fs::write(path, expected).unwrap();
        } else {
            assert!(
                page.lines().eq(expected.lines()),
                "docs/problems.md differs from the table; run this test with UPDATE_MANUAL=1"
            );
        }
    }
}
