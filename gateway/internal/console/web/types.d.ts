// The fields of the admin API that the console uses. Each interface has the name of its schema in
// /v1/openapi.json, and a test compares the two.

export interface Identity {
  principal: string;
  scope: string;
  token_required: boolean;
}
export interface Health {
  reasons: string[];
}
export interface Cluster {
  cluster_id: string;
  node_id: number;
  version: string;
  nodes: Node[];
  bucket: string;
  disk: Disk;
}
export interface Status extends Cluster {
  conditions: Condition[];
}
export interface Condition {
  code: string;
  severity: string;
  node?: number;
  cause: string;
  next: Step[];
}
export interface Step {
  text: string;
  command: string;
  accepts_loss: boolean;
}
export interface Node {
  id: number;
  status: string;
  drained: boolean;
  unfit: boolean;
  controller: boolean;
  rack: string;
  kafka: string;
  leaders: number;
  replicas: number;
  in_sync: number;
}
export interface Disk {
  free_bytes: number;
  total_bytes: number;
}
export interface Cost {
  since: string;
  prices: Prices;
  topics: CostLine[];
  cluster: CostLine;
  deleted_topics: CostLine;
  trash: CostLine;
  total: CostLine;
}
export interface Prices {
  currency: string;
}
export interface CostLine {
  topic: string;
  writes: number;
  reads: number;
  stored_bytes: number;
  requests_cost: number;
  egress_cost: number;
  storage_cost_30d: number;
  projected_30d: number | null;
}
export interface Topics {
  topics: Topic[];
}
export interface PolicyDeadline {
  applied_until?: string;
  next_pass?: string;
  overdue: boolean;
  delay?: string;
}
export interface Topic {
  deadline?: PolicyDeadline;
  id: string;
  name: string;
  partitions: number;
  configs: { [name: string]: string };
  size?: TopicSize;
  offsets?: number;
  cleanup?: TopicCleanup;
}
export interface TopicCleanup {
  policy: string;
  retention_ms: number;
  retention_bytes: number;
  retention_policy?: string;
  compaction_policy?: string;
  rules?: boolean;
  rewritten?: boolean;
  paused_by?: string;
}
export interface TopicSize {
  unavailable_partitions: number;
  end_offsets: number;
  total_bytes: number;
  local_bytes: number;
  remote_bytes: number;
  disk_only_bytes: number;
}
export interface Configs {
  configs: ConfigEntry[];
}
export interface ConfigEntry {
  name: string;
  value: string;
  source: string;
  default: string;
  doc: string;
}
export interface TierMap {
  leader: number;
  phase: string;
  log_start: number;
  remote_end: number;
  last_stable: number;
  high_watermark: number;
  log_end: number;
  seal: number;
  wal_start: number;
  wal_bytes: number;
  wal_error: string;
  local_bytes: number;
  remote_bytes: number;
  disk_only_bytes: number;
  epochs: EpochStart[];
  lost: OffsetRange[];
  spans: SegmentSpan[];
  retention: string[];
}
export interface EpochStart {
  epoch: number;
  start: number;
}
export interface OffsetRange {
  start: number;
  end: number;
}
export interface SegmentSpan {
  base: number;
  next: number;
  count: number;
  tier: string;
  state: string;
  bytes: number;
  max_timestamp: number;
  epochs: EpochStart[];
  key: string;
  why: string;
}
export interface ConsumerList {
  consumers: ConsumerPosition[];
}
export interface ConsumerPosition {
  group: string;
  partition: number;
  committed: number;
  lag?: number;
}
export interface SwitchStatus {
  done: boolean;
  partitions: SwitchPartition[];
  waiting?: SwitchWaiting;
}
export interface SwitchWaiting {
  cause: string;
  remedy: string;
}
export interface SwitchPartition {
  partition: number;
  phase: string;
  seal: number;
  log_start: number;
  remote_end: number;
  log_end: number;
  cause?: string;
  remedy?: string;
}
export interface Groups {
  groups: Group[];
}
export interface Group {
  id: string;
  type: string;
  state: string;
  members: number;
  lag?: number;
}
export interface GroupDetail {
  id: string;
  state: string;
  type: string;
  member_detail: GroupMember[];
  offsets: GroupOffset[];
}
export interface GroupMember {
  id: string;
  client_id: string;
  host: string;
  partitions: string[];
}
export interface GroupOffset {
  topic: string;
  partition: number;
  committed: number;
  end: number;
  lag: number;
  committed_at?: string;
  member: string;
}
export interface PolicyList {
  policies: PolicyModule[];
}
export interface PolicyModule {
  name: string;
  version: string;
  digest: string;
  bytes: number;
  kinds: string[];
  capabilities: string[];
  topics: string[];
  replaced: boolean;
  error: string;
}
export interface DataSetList {
  datasets: DataSet[];
}
export interface DataSet {
  name: string;
  version: number;
  keys: number;
  bytes: number;
  pushed_at: string;
  topics: string[];
  values?: boolean;
}
export interface TopicPolicy {
  dataset?: string;
  topic: string;
  previous: string;
  previous_settings?: string;
  previous_dataset?: string;
  digest: string;
  name: string;
  settings: string;
  shadow_name: string;
  reverted: string;
  partitions: PartitionPolicy[];
  compaction?: CompactionPolicy;
}
export interface CompactionPolicy {
  deadline?: PolicyDeadline;
  name: string;
  digest: string;
  settings: string;
  dataset?: string;
  previous: string;
  previous_settings?: string;
  previous_dataset?: string;
  rules?: string;
  previous_rules?: string;
  previous_format?: string;
  reverted?: string;
  partitions: PartitionCompaction[];
}
export interface PartitionCompaction {
  partition: number;
  error: string;
  probation_end?: string;
  last_pass: CompactionPass | null;
}
export interface PartitionPolicy {
  partition: number;
  state: string;
  error: string;
  last_pass: string | null;
  trash_bytes: number;
}
export interface ProposalList {
  segments: Proposal[];
}
export interface Proposal {
  base: number;
  next: number;
  bytes: number;
  action: string;
  reason: string;
  rule: string;
  because: string;
}
export interface DecisionList {
  decisions: PolicyDecision[];
}
export interface PolicyDecision {
  at: string;
  topic: string;
  partition: number;
  policy: string;
  expired: number;
  freed: number;
  cuts: PolicyCut[];
  shadow: boolean;
  error: string;
  compaction?: CompactionCounts;
}
export interface PolicyCut {
  action: string;
}
export interface CompactionCounts {
  kept: number;
  superseded: number;
  tombstones: number;
  keyless: number;
  policy_dropped: number;
  policy_replaced?: number;
  superseded_kept?: number;
  would_fail?: string;
  shadow_differences: number;
  probation?: boolean;
  rule_report?: Report;
}
export interface Report {
  rules: Count[];
  undecoded: number;
  undecoded_offset?: number;
  undecoded_cause?: string;
  redacted_paths?: { [name: string]: boolean };
}
export interface Count {
  line: number;
  rule: string;
  matched: number;
  skipped: number;
  too_costly?: number;
}
export interface Decoded {
  schema_id: string;
  format?: string;
  json?: string;
  error?: string;
}
export interface Unexamined {
  inapplicable?: number;
  records: number;
  offset: number;
  cause: string;
}
export interface Polled {
  history_gen: number;
  records: Record[];
}
export interface KeyValue {
  key?: string | null;
  key_base64?: string;
  value?: string | null;
  value_base64?: string;
}
export interface Record extends KeyValue {
  offset: number;
  timestamp: number | null;
  headers: KeyValue[];
}
export interface Searched {
  matches: Match[];
  from: number;
  to: number;
  history_gen: number;
  reached: number;
  bytes: number;
  bucket_bytes: number;
  unexamined?: Unexamined;
}
export interface Match {
  record: Record;
  truncated: boolean;
  key_bytes: number;
  value_bytes: number;
  header_count: number;
  decoded?: Decoded;
  decoded_bytes?: number;
}
export interface Produced {
  records: Written[];
}
export interface Written {
  partition: number;
  offset: number;
}
export interface TopicDetail {
  id: string;
  partition_detail: Partition[];
}
export interface Partition {
  index: number;
  state: string;
  reason: string;
  history_gen: number;
  log_start: number;
  last_stable: number;
  log_end: number;
  local_bytes: number;
  remote_bytes: number;
}
export interface PolicyPreview {
  compaction?: CompactionPass;
  warnings?: string[];
}
export interface ConfigCheck {
  policy_effects?: Effect[];
  effects: Effect[];
  compaction?: CompactionEffect[];
  warnings?: string[];
}
export interface Effect {
  partition: number;
  log_start: number;
  new_log_start: number;
  segments: number;
  local_bytes: number;
  remote_bytes: number;
  unknown: string;
}
export interface CompactionEffect extends CompactionCounts {
  partition: number;
  unknown: string;
}
export interface CompactionPass extends CompactionCounts {
  end: number;
  log_end: number;
  error: string;
  records: RecordDecision[];
}
export interface RecordDecision {
  offset: number;
  drop: boolean;
  reason: string;
  before?: RecordContent;
  after?: RecordContent;
}
export interface RecordContent {
  value_base64?: string;
  headers: ContentHeader[];
  decoded?: Decoded;
}
export interface ContentHeader {
  key: string;
  value_base64?: string;
}
export interface EraseBy {
  fields?: string[];
  headers?: string[];
}
export interface Erases {
  requests: Erase[];
}
export interface Erase {
  id: string;
  state: string;
  requested_at: string;
  keys: number;
  unmatched_keys?: number;
  prefix: boolean;
  records: number;
  interrupted: boolean;
  incomplete?: boolean;
  by?: EraseBy;
  topic: string;
  warnings?: string[];
  findings?: EraseFinding[];
  suggested?: string[];
  partitions: ErasePartition[];
  waiting: string[];
  blocked: string[];
  remaining: string[];
}
export interface EraseFinding {
  text: string;
  records: number;
  dismissed: boolean;
}
export interface EraseReceipts {
  requests: EraseReceipt[];
}
export interface EraseReceipt {
  id: string;
  state: string;
  requested_at: string;
  requested_by: string;
  keys: number;
  unmatched_keys?: number;
  records: number;
  other_records: number;
  undecodable: number;
  interrupted: boolean;
  topics: Erase[];
  waiting: string[];
  blocked: string[];
  remaining: string[];
}
export interface ErasePartition {
  partition: number;
  records: number;
}
export interface ResetDone {
  offsets: MovedOffset[];
}
export interface MovedOffset {
  topic: string;
  partition: number;
  was: number;
  is: number;
}
export interface Transactions {
  transactions: Transaction[];
}
export interface Transaction {
  transactional_id: string;
  state: string;
  started_at?: string;
  partitions: string[];
}
export interface Users {
  users: User[];
}
export interface User {
  name: string;
  created_at: string;
  changed_at: string;
}
export interface ACLStatus {
  enforced: boolean;
  acls: ACL[];
}
export interface ACL {
  resource_type: string;
  pattern_type: string;
  name: string;
  principal: string;
  host: string;
  operation: string;
  permission: string;
}
export interface Trash {
  entries: TrashEntry[];
  shortened: ShortenedTopic[];
  restoring?: string[];
  restore_refusal?: string;
  ranges?: TrashRange[];
}
export interface TrashRange {
  entry: string;
  partition: number;
  start: number;
  end: number;
  until: string;
  partial: boolean;
}
export interface TrashEntry {
  id: string;
  topic: string;
  topic_id: string;
  cause: string;
  removed_at: string;
  until: string;
  held: boolean;
  offsets: number;
  bytes: number;
  partial: boolean;
  erased: boolean;
  uploading?: boolean;
  obstacle?: string;
}
export interface ShortenedTopic {
  topic: string;
  until: string;
}
export interface TopicRestores {
  restores: TopicRestore[];
}
export interface TopicRestore {
  topic: string;
  as: string;
  state: string;
  error?: string;
  notes: string[];
  partitions?: RestoredPartition[];
  has_gaps?: boolean;
}
export interface RestoredPartition {
  partition: number;
  log_start: number;
  end: number;
  bytes: number;
  groups: number;
}
