// Written by ./x reference from the descriptions in src/admin. Do not edit.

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

export interface PlanLimits {
  moves: number;
  moves_per_group: number;
  member_changes: number;
}

export interface ClusterNode {
  id: number;
  name: string;
  peer_address: string;
  resp_address: string;
  http_address: string;
  wire_address: string;
  grpc_address: string;
  state: "active" | "draining" | "removed";
  silent: boolean;
  lost: boolean;
  cores: number;
  replicas: number;
  leaders: number;
  role: "voter" | "standby" | "reader";
  region: string;
  zone: string;
}

export interface Group {
  id: number;
  state: "creating" | "serving" | "draining" | "gone";
  weight: number;
  voters: number[];
  learners: number[];
  leader: number;
  shards: number;
  settled: number;
  changed: number;
}

export interface FeedLimits {
  bytes_max: number;
  age_max_ms: number;
  old_values: boolean;
}

export interface Keyspace {
  id: number;
  name: string;
  kind: "hash" | "range";
  replication: number;
  shards: number;
  feed?: FeedLimits;
  eviction?:
    | "noeviction"
    | "allkeys-lru"
    | "allkeys-lfu"
    | "allkeys-random"
    | "volatile-lru"
    | "volatile-lfu"
    | "volatile-random"
    | "volatile-ttl";
}

export interface Shard {
  id: number;
  keyspace: string;
  start: string;
  end: string;
  slots?: number[];
  group: number;
  pinned: boolean;
  state: string;
  keys: number;
  bytes: number;
  operations_per_second: number;
}

export interface Step {
  what: string;
  shard: number;
  group: number;
  phase: string;
  bytes_done: number;
  bytes_total: number;
  keys_done: number;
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
  balance: "off" | "shards" | "load";
  groups_by_cores: boolean;
  limits: PlanLimits;
  mode: "async" | "semi" | "full";
  fence_after_ms: number;
  standby_copies: number;
  leader_regions: string[];
  nodes: ClusterNode[];
  groups: Group[];
  keyspaces: Keyspace[];
  shards: Shard[];
  plans: Plan[];
}

export interface Diagnosis {
  state: "well" | "degraded" | "unavailable";
  summary: string;
  findings: Finding[];
  now_ms: number;
  node_id: number;
  nodes: Vitals[];
  cluster: Cluster;
}

export interface NodeSamples {
  id: number;
  name: string;
  at_ms: number[];
  requests_per_second: number[];
  request_p50_us: number[];
  request_p99_us: number[];
  sync_p99_us: number[];
  memory_bytes: number[];
  disk_free_bytes: number[];
  lag_us: number[];
}

export interface Samples {
  interval_ms: number;
  nodes: NodeSamples[];
}

export interface LoadRow {
  first_shard: number;
  last_shard: number;
  shards: number;
  keyspace: string;
  group: number;
}

export interface LoadColumn {
  at_ms: number;
  operations_per_second: number[];
}

export interface Load {
  interval_ms: number;
  rows: LoadRow[];
  columns: LoadColumn[];
}

export interface SlowRequest {
  id: number;
  at_ms: number;
  door: string;
  command: string;
  key: string;
  client: string;
  outcome: string;
  took_us: number;
  queued_us: number;
  synced_us: number;
  replicated_us: number;
  answered_us: number;
  wait?: string;
  wait_us?: number;
  node?: string;
}

export interface SlowRequests {
  requests: SlowRequest[];
}

export interface NodeSite {
  id: number;
  name: string;
  role: "voter" | "standby" | "reader";
  region: string;
  zone: string;
}

export interface Lag {
  entries: number;
  bytes: number;
  age_us: number;
}

export interface Copy {
  node: number;
  state: "snapshot" | "catching_up" | "streaming" | "silent";
  counts: boolean;
  synced_lag: Lag;
  applied_lag: Lag;
}

export interface GroupReplication {
  id: number;
  leader: number;
  mode: "async" | "semi" | "full" | null;
  fence_after_ms: number;
  mode_revision: number;
  lacks_standbys: boolean;
  copies: Copy[];
}

export interface Replication {
  mode: "async" | "semi" | "full";
  fence_after_ms: number;
  mode_revision: number;
  standby_copies: number;
  nodes: NodeSite[];
  groups: GroupReplication[];
}

export interface Backup {
  repository: string;
  place: string;
  continuous: boolean;
  timeline: string;
  complete_at_ms: number;
  age_ms: number;
  reported_at_ms: number;
}

export interface Backups {
  backups: Backup[];
  restoring: string | null;
}

export interface AuditEvent {
  time: string;
  time_ms: number;
  node: string;
  user: string;
  address: string;
  door: string;
  action: string;
  details: string;
  outcome: string;
  count: number;
}

export interface AuditStream {
  events: AuditEvent[];
  missing_nodes: string[];
}

export interface SettingState {
  name: string;
  value: string;
  source: string;
  changes: string;
  note: string;
  nodes: string[];
  differs: boolean;
}

export interface SettingList {
  settings: SettingState[];
  missing_nodes: string[];
}

export interface QuotaUse {
  keyspace: string;
  bytes: number;
  bytes_max: number;
  keys: number;
  keys_max: number;
  rate: number;
  rate_max: number;
  complete: boolean;
  evicts: boolean;
  full: boolean;
}

export interface QuotaList {
  quotas: QuotaUse[];
}

export interface BusyKey {
  keyspace: string;
  key: string;
  requests_per_second: number;
}

export interface BusyKeyList {
  keys: BusyKey[];
  missing_nodes: string[];
}

export interface StopAnswer {
  can_stop: boolean;
  waits_for: string[];
  pauses: string[];
}

export interface EtcdDoor {
  node: string;
  connections: number;
  watchers: number;
}

export interface EtcdStore {
  keyspace: string;
  revision: number;
  compacted: number;
  keys: number;
  leases: number;
  bytes: number;
  importing: boolean;
  problem: string;
  doors: EtcdDoor[];
}

export interface EtcdStoreList {
  stores: EtcdStore[];
  missing_nodes: string[];
}

export interface EtcdKey {
  key: string;
  revision: number;
  version: number;
  bytes: number;
  lease: string;
}

export interface EtcdLease {
  id: string;
  seconds: number;
  seconds_left: number;
}

export interface EtcdContents {
  keys: EtcdKey[];
  next: string;
  leases: EtcdLease[];
}
