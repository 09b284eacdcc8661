// The JSON form of `Overview`. Its fields are documented in `inspection/overview.rs`.

export interface Overview {
  time_ms: number;
  networks: string[];
  problems: Problem[];
  nodes: Peer[];
  links: Link[];
  streams: Stream[];
  functions: RemoteFunction[];
  groups: Group[];
  tickets: Ticket[];
  refusals: Refusal[];
  waits: Wait[];
  plans: Plan[];
}

export interface Plan {
  network: string;
  state: string;
  summary: string;
  servers: Server[];
  steps: { at_ms: number; text: string }[];
  tags: Record<string, string>;
}

export interface Server {
  node: string;
  id: string;
  standing: string;
  is_running: boolean;
  may_stop: boolean;
  groups: number;
  copied: number;
  location: string | null;
  bytes: number | null;
  leaving: number;
  note: string | null;
}

export interface Problem {
  severity: "error" | "warning";
  kind: string;
  subject: string;
  nodes: string[];
  detail: string;
  remedy: string;
}

/** `Node` in Rust. The DOM has taken that name. */
export interface Peer {
  name: string;
  id: string;
  network: string;
  state: "up" | "silent" | "dead" | "stopped" | "uninspected";
  note: string | null;
  is_local: boolean;
  process: number | null;
  version: string | null;
  commit: string | null;
  uptime_s: number | null;
  admits: string | null;
  location: string | null;
  tags: string[];
  addresses: string[];
  peers: number;
}

export interface Link {
  from: string;
  to: string;
  is_relayed: boolean;
  path: string;
  rtt_ms: number;
}

export interface Stream {
  name: string;
  network: string;
  item_type: string;
  producers: string[];
  consumers: string[];
  items_per_s: number | null;
  bytes_per_s: number | null;
  lag: number;
  lost: number;
  flows: Flow[];
}

export interface Flow {
  from: string;
  to: string;
  items_per_s: number | null;
  lag: number;
  lost: number;
}

export interface RemoteFunction {
  name: string;
  network: string;
  handlers: string[];
  callers: string[];
  calls: number;
  errors: number;
  calls_per_s: number | null;
  errors_per_s: number | null;
  p50_ms: number | null;
  p99_ms: number | null;
  running: number;
  oldest_ms: number | null;
}

export interface Group {
  name: string;
  id: string;
  network: string;
  kind: string;
  version?: number;
  machine?: Machine;
  leader: string | null;
  voters: number;
  can_lose: number | null;
  committed: number;
  commits_per_s: number | null;
  lag: number;
  members: Member[];
  failed_writes: number;
  queue: { depth: number; claimed: number; dead_letters: number; oldest_ms: number | null } | null;
  locks: { held: number; holders: string[] } | null;
  topic: Topic | null;
  access: string;
  /** The command that lists unfinished work, by consumer group. A queue's has an empty name. */
  pending: Record<string, string>;
}

/** The fields of `MachineReport` that the page shows. */
export interface Machine {
  bytes: number | null;
  timers: number;
  unconfirmed_commands: number;
  unstored_outputs: number;
  skips: number;
  longest_apply_us: number;
  longest_query_us: number;
  gauges: { name: string; value: number | null }[];
}

/** The fields of `TopicReport` that the page shows. */
export interface Topic {
  item_type: string;
  first: number;
  next: number;
  bytes: number;
  max_bytes: number;
  delayed: number;
  groups: ConsumerGroup[];
}

export interface ConsumerGroup {
  name: string;
  lag: number;
  leased: number;
  failing: number;
  dead_letters: number;
  missed: number;
}

export interface Member {
  node: string;
  standing: string;
  is_missing: boolean;
  lag: number | null;
  versions?: { oldest: number; newest: number };
}

export interface Ticket {
  node: string;
  name: string;
  expires_in_s: number | null;
}

export interface Refusal {
  node: string;
  peer: string;
  subject: string;
  reason: string;
  count: number;
  ago_s: number;
}

export interface Wait {
  node: string;
  subject: string;
  detail: string;
  for_s: number;
}

/** Everything that the page is drawn from. */
export interface View {
  overview: Overview;
  /** The name of the node by which the tables are filtered. */
  selected: string | null;
  /** The keys of the lists that the user has expanded. */
  expanded: Set<string>;
}
