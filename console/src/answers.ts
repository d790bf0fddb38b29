// The answers of a node, as far as the console reads them (docs/protocols/http.md).

export interface ClusterNode {
  id: number;
  name: string;
  http_address: string;
  state: "active" | "draining" | "removed";
  role: "voter" | "standby" | "reader";
  region: string;
  zone: string;
}

export interface Group {
  id: number;
  state: "creating" | "serving" | "draining" | "gone";
  voters: number[];
  learners: number[];
  leader: number;
  shards: number;
}

export interface Keyspace {
  name: string;
  kind: "hash" | "range";
  shards: number;
  feed?: { old_values: boolean };
}

export interface Shard {
  id: number;
  keyspace: string;
  start: string;
  end: string;
  slots?: [number, number];
  group: number;
  pinned: boolean;
  state: string;
  keys: number;
  bytes: number;
  operations_per_second: number;
}

export interface Step {
  what: string;
  phase: string;
  bytes_done: number;
  bytes_total: number;
  reason?: string;
}

export interface Plan {
  id: number;
  kind: string;
  state: "running" | "paused" | "cancelling" | "cancelled" | "done" | "failed";
  steps: Step[];
}

export interface Cluster {
  config_num: number;
  mode: string;
  nodes: ClusterNode[];
  groups: Group[];
  keyspaces: Keyspace[];
  shards: Shard[];
  plans: Plan[];
}

export interface Finding {
  kind: string;
  severity: "critical" | "warning" | "notice";
  title: string;
  cause: string;
  command: string;
}

export interface Vitals {
  id: number;
  name: string;
  answers: boolean;
  release?: string;
  uptime_seconds?: number;
  memory_used_bytes?: number;
  memory_max_bytes?: number;
  disk_free_bytes?: number;
}

/** GET /cluster/findings */
export interface Diagnosis {
  state: "well" | "degraded" | "unavailable";
  summary: string;
  findings: Finding[];
  now_ms: number;
  node_id: number;
  nodes: Vitals[];
  cluster: Cluster;
}

export type Series =
  "requests_per_second" | "request_p99_us" | "sync_p99_us" | "memory_bytes" | "disk_free_bytes" | "lag_us";

export interface Samples {
  interval_ms: number;
  nodes: ({ id: number; name: string; at_ms: number[] } & Record<Series, number[]>)[];
}

export interface LoadRow {
  first_shard: number;
  last_shard: number;
  shards: number;
  keyspace: string;
  group: number;
}

export interface Load {
  interval_ms: number;
  rows: LoadRow[];
  columns: { at_ms: number; operations_per_second: number[] }[];
}

export interface SlowRequest {
  id: number;
  node: string;
  at_ms: number;
  door: string;
  command: string;
  key: string;
  outcome: string;
  took_us: number;
  queued_us: number;
  synced_us: number;
  replicated_us: number;
  answered_us: number;
}

export interface Lag {
  entries: number;
  bytes: number;
  age_us: number;
}

export interface Replication {
  groups: { id: number; copies: { node: number; state: string; counts: boolean; synced_lag: Lag }[] }[];
}

export interface Backup {
  repository: string;
  place: string;
  continuous: boolean;
  complete_at_ms: number;
  age_ms: number;
}

/** Bytes come as text under their name, or in Base64 under NAME_base64. */
export type WithBytes<Name extends string> = Partial<Record<Name | `${Name}_base64`, string>>;

export type User = WithBytes<"name" | "rules"> & { on: boolean; needs_password: boolean; passwords: number };

export interface KeyPage {
  items: (WithBytes<"key" | "value"> & { type?: string })[];
  cursor: string | null;
  progress_percent?: number;
}

export interface FieldPage {
  count: number;
  fields: (WithBytes<"name" | "value"> & { value_bytes?: number })[];
  cursor: string | null;
}

/** docs/formats/feed.md */
export type Change = WithBytes<"key" | "value" | "old"> & {
  op: "set" | "del" | "expire" | "clear";
  cause?: string;
  type?: string;
  fields?: WithBytes<"name" | "value">[];
  elements?: { op: string }[];
  version: string;
  prev?: string;
  time: string;
  value_bytes?: number;
  old_bytes?: number;
};

export interface IndexDefinition {
  name: string;
  fields: { name: string; kind: "tag" | "numeric" }[];
}

export type Match = WithBytes<"key"> & { fields: (WithBytes<"name"> & WithBytes<"value">)[] };

export interface SearchPage {
  total: number;
  matches: Match[];
  cursor?: string;
}
