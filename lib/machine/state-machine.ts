import type { ByteWriter } from '../../protocol/byte-writer.ts';
import type { Effects } from './effects.ts';
import type { ReadViews } from './read-views.ts';
import type { Topics } from './topics.ts';
import type { WriteHolds } from './write-holds.ts';

/** Metadata about the command that is being applied. It is the same on every node. */
export interface ApplyMeta {
  /** Index of the log entry that contains the command. Many commands can share one entry. */
  readonly index: number;
  /**
   * The cluster time in milliseconds since 1970, assigned by the leader. It never decreases and is the same on
   * every node. It advances with elapsed time, and does not follow adjustments of the wall clock.
   */
  readonly timeMs: number;
  /**
   * The revision of this change, which only increases and is the same on every node. Each command and each call of
   * `tick` has its own revision. 0 until the cluster has activated revisions (docs/internals/parts.md, "Levels").
   * Absent only if the machine is called by code other than a node.
   */
  readonly revision?: number;
}

/** Metadata about a change in a cluster that has activated revisions. */
export interface ChangeMeta extends ApplyMeta {
  readonly revision: number;
  /** @internal In a transaction: the parts whose timers wait. What they would have removed by now is still there. */
  readonly heldTimers?: readonly string[];
  /** @internal In a transaction: whether it has a ticket, with which it may hold timers. */
  readonly hasTicket?: boolean;
}

/** Metadata about a query. */
export interface QueryMeta extends ChangeMeta {
  /** @internal If the query has waited: the revision up to which there was nothing new for it. */
  readonly checked?: number;
  /** @internal The views of the node. */
  readonly views?: ReadViews;
  /** @internal Whether a transaction asks, through its view. */
  readonly isOfView?: boolean;
  /** @internal Has the node discard the answer and send `busy`, after which clients repeat the query. */
  refuseAsBusy?(message: string): void;
  /** @internal Returns what the query was wrapped in, if it begins at `start` for a part: see `ReadView.scope`. */
  scopeOf?(bytes: Uint8Array, start: number): Uint8Array;
}

/** @internal The facts for a query whose caller is not a node, and passes none. */
export const NO_CHANGE: ChangeMeta = { index: 0, timeMs: 0, revision: 0 };

/** Metadata about a call of `tick`. */
export interface TickMeta extends ChangeMeta {
  /**
   * Whether a new leader has just taken over. Clients could not renew leases while the cluster had no leader, so if
   * this is true, extend overdue leases instead of expiring them.
   */
  readonly newLeader: boolean;
}

/** The availability of items for a command that takes them, such as a pop. See `StateMachine.stock`. */
export interface Stock {
  /** The number of such commands that could each take an item now. */
  readonly ready: number;
  /**
   * A running total of the items that such commands have taken on this node. Only differences between readings
   * matter.
   */
  readonly taken: number;
  /** @internal Whether only so many things may be taken at a time, so that finishing one can make another ready. */
  readonly isLimited?: boolean;
  /** @internal Whether all that the command takes comes back if its sender has died, so that the leader may hold it longer. */
  readonly mayWaitLong?: boolean;
  /**
   * @internal Names what the command takes from. Within a namespace, commands with the same `sourceName` wait in one line, so
   * they must report the same stock and topic. Without it, only identical commands share a line.
   */
  readonly sourceName?: string;
}

/**
 * Validates the steps of one transaction: see `StateMachine.dryRun`. Each method returns `ok`, or writes an error
 * to `out` and returns its status. It returns null for an operation that is not valid as that kind of step.
 */
export interface DryRun {
  /** Checks a condition. All conditions come before the first change. */
  condition(bytes: Uint8Array, start: number, end: number, out: ByteWriter): number | null;
  /**
   * Checks that `apply` would accept this command after the commands that were already checked. If the check passes
   * but `apply` rejects the command, the transaction is left partially applied. When in doubt, reject the command
   * here.
   */
  change(bytes: Uint8Array, start: number, end: number, out: ByteWriter): number | null;
}

/**
 * Schedules a machine's commands by wall-clock time. Nodes cannot compute such times deterministically, because
 * their clocks and time zone data differ. Therefore only the leader consults the calendar, and replicates the
 * resulting commands. A calendar must not modify the state. While it throws, it counts as empty.
 */
export interface Calendar {
  /** Whether nothing is scheduled. The leader reads this in every iteration of its loop, so it must be cheap. */
  readonly isEmpty: boolean;
  /** When `commandsAt` may have commands again, in milliseconds since 1970. */
  readonly nextMs: number;
  /**
   * Returns the commands that are due at `wallMs`, the wall-clock time on which most nodes agree. A command may be
   * applied twice, or to a later state, so it must include its preconditions. This method must be cheap if nothing
   * is due. `clusterMs` is the cluster time at the same moment.
   */
  commandsAt(wallMs: number, clusterMs?: number): readonly Uint8Array[];
}

/** The version of a defined machine, which is its level. */
export interface MachineVersion {
  /** What its features begin with: nothing, or the name of the part and a dot. */
  readonly prefix: string;
  readonly version: number;
  /** The names of its commands, if they have names. */
  readonly commands?: readonly string[] | undefined;
  /** The names of its queries, if they have names. */
  readonly queries?: readonly string[] | undefined;
  /** Whether it has `tick`. */
  readonly hasTimers?: boolean | undefined;
  /** Whether it writes snapshots that the version in force can read, while that is an earlier one. */
  readonly savesEarlier: boolean;
}

/** @internal What machines need of `TimerPauses`. */
export interface PartPauses {
  readonly parts: ReadonlyMap<object, number> | null;
  readonly listeners: Set<() => void>;
  /** Call this when a part is gone: one that takes its name must not inherit its pause. */
  review(): void;
}

/** What a node shares with defined machines. Its members follow the log. */
export interface MachineContext {
  /** @internal Called by the command that drops a namespace, so that its idempotency keys go with it. */
  readonly onNamespaceDropped?: (namespace: string) => void;
  readonly engineLevel: number;
  /** All active features. It is another list after each change. */
  readonly features: readonly string[];
  /** Null if the machine `isStable`. */
  readonly effects: Effects | null;
  /** @internal See `TOPIC_OF`. */
  readonly topics: Topics;
  /** @internal */
  readonly holds: WriteHolds;
  /** @internal */
  readonly pauses?: PartPauses;
  /** @internal The session of the command that is being applied; 0 if it has none. Only for monitoring. */
  readonly sessionId: number;
  /** @internal The time of the last entry that this process has applied. Only for forecasts (`LossHandling.reads`). */
  readonly lastEntryMs?: number;
  /** @internal The time of the entry before the one that is being applied. It is the same on all replicas. */
  readonly previousEntryMs?: number;
  /** @internal Ids that a part counts itself must be higher than this: the cluster has lost its record of some below. */
  readonly idFloor: number;
  /** @internal Changes before this revision may have been lost in a restore. 0 if there was none. */
  readonly restoredRevision: number;
  /** @internal The revisions that imports have skipped. Replicas may differ in this, so only queries may use it. */
  readonly skippedRevisions?: { has(revision: number): boolean };
  /** @internal Whether the entry that is being applied should do without values that cannot be read. Its effects must be the same. */
  readonly skipsLostValues?: boolean;
  /** @internal Then called by a command whose answer might have such a value. Its client gets `DATA_LOST` instead. */
  withholdAnswer?(): void;
  /**
   * @internal Makes later revisions higher than `revision`, and later job IDs in the namespace of `part` higher than `id`. Returns
   * false, and changes nothing, if a number is too high for `timeMs`.
   */
  advanceIds?(part: object, revision: number, id: number, timeMs: number): boolean;
}

/**
 * What every state machine has. Every replica applies the same commands in the same order and must reach the same state,
 * so `apply` uses no clock, no randomness and no I/O.
 *
 * The `bytes` and `out` arguments are borrowed: the node reuses them after the call. Do not modify `bytes`, and copy what you
 * keep (in `apply` and `query`, `slice` copies and `subarray` does not). State outside the process, such as a database file, must start empty: the node
 * rebuilds it from the snapshot and the log.
 */
export interface MachineCore {
  /**
   * Stored with the machine's data. A node refuses the data of a machine with another name, so never change it. 1 to
   * 255 bytes.
   */
  readonly name: string;

  /**
   * Format of the machine's snapshots, from 0 to 2^32 − 1. Raise it when the format changes. What a command does must
   * never change, because newer code runs old log entries again (docs/embedding.md, "Changing a machine").
   */
  readonly version: number;

  /**
   * Applies the command in `bytes[start, end)`, writes the result's body to `out` and returns the status (`Status.ok`
   * or another below 64). Invalid commands get a result too (`Status.badCommand`). This method must not throw, whatever
   * the bytes are: if it does, the node stops. `out` also contains other answers: only append to it. Never take or
   * clear its contents, or move back before its initial position.
   */
  apply(bytes: Uint8Array, start: number, end: number, out: ByteWriter, meta: ApplyMeta): number;

  /**
   * Answers a query about the state, and must not change anything. It follows the conventions of `apply`, but an error
   * does not stop the node: it is sent to the client that asked (`Status.badCommand` with the error's text).
   *
   * Nodes also pass a fifth argument, the `ChangeMeta` of the queried state: a machine can declare it as an optional
   * parameter.
   */
  query(bytes: Uint8Array, start: number, end: number, out: ByteWriter): number;

  /**
   * Returns an immutable view of the current state, if possible in a time that does not depend on the state's size. The
   * node reads the view piece by piece, and continues to call `apply` meanwhile.
   */
  snapshot(): SnapshotView;

  /**
   * Replaces the state with that of a snapshot made by a machine of `version`. The checksums of the snapshot have been
   * verified. If this method throws, the node stops with `MACHINE_FAILED`.
   *
   * The machine owns each chunk, and may keep or modify it. Chunk boundaries are arbitrary: they need not match those that
   * `snapshot` produced.
   */
  restore(chunks: AsyncIterable<Uint8Array>, version: number): Promise<void>;
}

/** Optional members for time-driven changes, which need no client request. */
export interface MachineTimers {
  /**
   * Returns when `tick` is due, on the cluster's clock in milliseconds since 1970; null if nothing is due. Called after
   * each entry, so it must be cheap. A machine must have both methods or neither. While this method throws, the
   * machine's timers are suspended, and the node reports `CALLBACK_FAILED`.
   */
  dueMs?(): number | null;

  /**
   * Called on every node at the same log position once the cluster time has passed `dueMs`: before the commands of
   * the next entry, or separately if no command arrives. Also called once for each new leader, whether or not
   * anything is due. The rules of `apply` hold here too. Handle a limited number of items per call: if more are
   * due, the next call follows soon.
   */
  tick?(meta: TickMeta): void;

  /** Schedules commands by wall-clock time, for example for cron jobs. */
  readonly calendar?: Calendar | undefined;
}

/** Optional members with which clients wait instead of polling. */
export interface MachineWaiting {
  /**
   * Returns how many milliseconds the query in `bytes[start, end)` should wait for new data, or 0 to answer
   * immediately. This lets clients watch for changes without polling. Called for queries at read level `local`, and
   * again after changes. `checked` is the revision at the previous call, or 0 on the first call. A thrown error is
   * treated as 0.
   */
  waitMs?(bytes: Uint8Array, start: number, end: number, checked: number): number;

  /**
   * Returns how many items are available to the command in `bytes[start, end)`; null if the command does not
   * support waiting. The leader calls this for clients that are waiting for an item (the call option `waitMs`), so
   * it must be cheap.
   */
  stock?(bytes: Uint8Array, start: number, end: number): Stock | null;
}

/** Optional members that tell a node about the size and the layout of the data. */
export interface MachineStorage {
  /**
   * For a machine that keeps its data in buffers: an upper bound on the bytes that its state uses in the JavaScript
   * heap, excluding the objects that manage the buffers. The node reserves no memory for the rest of the heap,
   * which belongs to the application. Default: an estimate based on the snapshot size.
   */
  readonly heapBytes?: number | undefined;

  /**
   * The data size used for quotas, excluding data in namespaces. It must decrease when data is removed, and be
   * cheap to read. Command results must not depend on it, because different versions compute it differently.
   */
  readonly storedBytes?: number | undefined;

  /**
   * The memory pools of this package's data types and collections, which the node pages to disk when memory is
   * full. A hand-written wrapper must forward this property with a getter, because `restore` replaces the pools.
   * The wrapper must also restore into the same inner machine, whose snapshots may refer to the node's files.
   */
  readonly pools?: readonly object[] | undefined;

  /** An upper bound on the bytes of state in buffers other than `pools`. Default: 0 with pools, otherwise unknown. */
  readonly unpagedBytes?: number | undefined;

  /**
   * Returns whether the command in `bytes[start, end)` only removes or modifies data, without adding any. The
   * leader accepts such commands even when disks or memory are full, so that clients can free space. Must not
   * throw.
   *
   * Without this method, the leader accepts each kind of command until it observes that kind adding data. When a
   * disk is full, this detection works only for collections; all commands of other machines are rejected.
   */
  makesRoom?(bytes: Uint8Array, start: number, end: number): boolean;

  /**
   * A prefetch hint: announces the next `count` commands for `apply`, which begin at the offsets `starts` in
   * `bytes`. A machine whose state is scattered in memory can read the data for all these commands in advance, so
   * that CPU cache misses overlap. This method must not modify the state; errors are ignored. The bytes are not
   * validated, and not every command is announced. Return false to receive no hints for the rest of the batch.
   */
  lookAhead?(bytes: Uint8Array, starts: Int32Array, count: number): boolean;
}

/** Optional members for transactions and namespaces. */
export interface MachineTransactions {
  /**
   * Lets the machine take part in transactions. Called once for each transaction that has a step for this machine.
   * The methods of the returned `DryRun` must follow the rules of `apply`, and must not modify the state.
   */
  dryRun?(meta: ChangeMeta): DryRun;

  /**
   * Returns whether the command in `bytes[start, end)` is an attempt at a request whose retries may have different
   * bytes. If so, an idempotency key records only the successful attempt, and later attempts receive that attempt's
   * result.
   */
  isAttempt?(bytes: Uint8Array, start: number, end: number): boolean;

  /**
   * Called on an empty machine that replaces a deleted machine. A watcher that resumes from before `revision` has
   * missed changes.
   */
  beginAt?(revision: number): void;
}

/** Optional members for a machine whose code changes while a cluster runs. */
export interface MachineUpgrades {
  /** The oldest version whose snapshots `restore` accepts. Default: `version`. */
  readonly oldestVersion?: number | undefined;

  /**
   * Names of the features that this machine has in addition to its first version, at most 32 characters each. Nodes
   * announce their features to each other, and a feature is activated once all members have it. It then stays active
   * permanently, and nodes without it are refused.
   */
  readonly features?: readonly string[];

  /**
   * Returns which of `features` the command in `bytes[start, end)` needs; null if none. The leader calls this before a
   * command enters the log, activates the feature if all members have it, and otherwise refuses the command. Without
   * this method, all features are activated as soon as all members have them.
   */
  featureOf?(bytes: Uint8Array, start: number, end: number): string | null;

  /**
   * Called on every replica at the same place in the log when a feature becomes active, before any command that needs
   * it. The machine must record this in its own state, and so in its snapshots.
   */
  activate?(feature: string): void;

  /** Called before `restore`, with the features that are active in the snapshot. */
  restoreFeatures?(features: readonly string[]): void;

  /**
   * Declares that every later release of the machine replays old log entries identically, as this package's data
   * types do. Otherwise the node records a digest of each command, verifies the digests during log replay, and
   * takes a snapshot at shutdown.
   */
  readonly isStable?: boolean | undefined;
}

/** Optional members that describe a machine to clients and to monitoring. */
export interface MachineDescription {
  /**
   * The built-in data types that this machine contains, as plural nouns such as `maps`. An empty list means that
   * the machine has its own request format, so clients refuse to send it map, lock, queue or counter requests. If
   * the property is absent, clients send those requests, because the machine may forward them to a built-in part.
   */
  readonly keeps?: readonly string[] | undefined;

  /** The commands and queries of the form `[name, input]`, which Redis clients can then call by name. */
  readonly calls?: readonly NamedCall[] | undefined;

  /** The descriptors of the data types in this machine (`defineDataType`). The engine only hands them to the server. */
  readonly dataTypes?: readonly object[] | undefined;

  /**
   * Returns metrics by snake_case name. A name that ends in `_total` denotes a counter, which only increases.
   * Metrics are not part of the replicated state. The node reads them regularly, so they must be cheap to compute.
   */
  counts?(): Readonly<Record<string, number>>;
}

/**
 * The state machine that a cluster replicates: the six members of `MachineCore`, and any of the optional members.
 * Later versions will not reserve additional member names, so a class can safely define its own members.
 *
 * `examples/large-state.ts` is an example. This interface is for advanced use: most machines are made with
 * `defineMachine`. To put code around another machine, use `wrapMachine`.
 */
export interface StateMachine
  extends
    MachineCore,
    MachineTimers,
    MachineWaiting,
    MachineStorage,
    MachineTransactions,
    MachineUpgrades,
    MachineDescription {
  /**
   * Releases the machine's resources. The node calls it after the last command and snapshot, before `node.close()`
   * resolves, and also after a failed start. An error is only logged.
   */
  [Symbol.dispose]?(): void;
  /** Like `Symbol.dispose`, and preferred if the machine has both. */
  [Symbol.asyncDispose]?(): PromiseLike<void>;
}

/**
 * Passes a query to a machine, with the facts about its state. `StateMachine.query` does not declare them, because
 * older wrappers pass on only four arguments.
 */
export function askMachine(
  machine: StateMachine,
  bytes: Uint8Array,
  start: number,
  end: number,
  out: ByteWriter,
  meta: ChangeMeta,
): number {
  const asked = machine as { query(...args: [Uint8Array, number, number, ByteWriter, ChangeMeta]): number };
  return asked.query(bytes, start, end, out, meta);
}

/** Returns what a machine has thrown as text. `String` itself throws for some objects, which may come from a client. */
export function thrownText(thrown: unknown): string {
  try {
    return String(thrown);
  } catch {
    return 'an object without a text';
  }
}

/** Returns what is wrong with a machine's name or versions, which must fit into a snapshot; null if nothing is. */
export function faultOfName({
  name,
  version,
  oldestVersion = version,
}: Pick<StateMachine, 'name' | 'version' | 'oldestVersion'>): string | null {
  const nameBytes = typeof name === 'string' ? Buffer.byteLength(name) : 0;
  if (nameBytes < 1 || nameBytes > 255) return 'A machine needs a name of 1 to 255 bytes.';
  const isWhole = (n: number): boolean => Number.isInteger(n) && n >= 0 && n <= 0xffffffff;
  if (!isWhole(version))
    return 'A machine needs a version, a whole number from 0 to 4294967295. Begin with 1.';
  if (isWhole(oldestVersion) && oldestVersion <= version) return null;
  return 'The oldestVersion of a machine must be a whole number, and no larger than its version.';
}

/**
 * The state at one moment. Several views may be open at once (a backup beside a snapshot), and `restore` may be called
 * meanwhile: each view continues to show the state at the moment when it was taken.
 */
export interface SnapshotView {
  /**
   * The number of snapshot bytes that were written synchronously when the view was created, blocking the node. The
   * node logs a warning if this number is large. Default: 0.
   */
  readonly bytesAtOnce?: number;
  /** Format of this snapshot, if it is older than the machine's `version`. Default: that version. */
  readonly version?: number;
  /**
   * Returns the bytes of the snapshot in chunks of any size, as an iterable or an async iterable such as a file stream. The
   * node copies each chunk before it requests the next, so a machine may reuse one buffer. An empty chunk lets the node do
   * other work first.
   *
   * A wrapper owns the chunks that it reads from a machine of this package. It must use `for await` if the inner machine may
   * be asynchronous.
   */
  chunks<IsAsync extends boolean = false>(): SnapshotChunks<IsAsync>;
  // A union return type would break callers that iterate synchronously. With two generic signatures, TypeScript accepts
  // either kind of implementation, while callers still see an `Iterable` by default.
  // eslint-disable-next-line @typescript-eslint/no-unnecessary-type-parameters -- see above
  chunks<Chunks extends Iterable<Uint8Array> = Iterable<Uint8Array>>(): Chunks;
  /**
   * Releases the view. Called exactly once, whether or not all chunks were read. If the snapshot is cancelled, an
   * asynchronous read may still be in progress; its result is ignored.
   *
   * If this method throws, or returns a promise that rejects, the snapshot or backup fails and the node continues. The node
   * waits up to 2 s for the promise, and reports a later rejection as a process warning.
   */
  release(): void;
}

/** The result of `SnapshotView.chunks`. */
export type SnapshotChunks<IsAsync extends boolean> = IsAsync extends true
  ? AsyncIterable<Uint8Array>
  : Iterable<Uint8Array>;

/** A command or query that has a name. */
export interface NamedCall {
  readonly name: string;
  readonly right: 'read' | 'write';
  /** The part that it belongs to. Its form is then `[op, name, input]`. */
  readonly part?: { readonly name: string; readonly op: number };
}
