import type { ByteWriter } from '../../protocol/byte-writer.ts';
import type { Effects } from './effects.ts';
import type { ReadViews } from './read-views.ts';
import type { Topics } from './topics.ts';
import type { WriteHolds } from './write-holds.ts';

/** Facts about the command that is being applied. They are the same on every replica. */
export interface ApplyMeta {
  /** Index of the log entry that contains the command. Many commands can share one entry. */
  readonly index: number;
  /**
   * The cluster's clock in milliseconds since 1970, stamped by the leader. It never decreases and is equal on every
   * replica. It runs by elapsed time, so it does not follow wall clocks that are set.
   */
  readonly timeMs: number;
  /**
   * Number of this change: it only increases, and is the same on every replica. Each command and each call of `tick`
   * has its own. 0 until the cluster numbers its changes (docs/internals/parts.md, "Levels"). Absent only if the
   * machine is called by code other than a node.
   */
  readonly revision?: number;
}

/** Facts about a change in a cluster that numbers its changes. */
export interface ChangeMeta extends ApplyMeta {
  readonly revision: number;
  /** @internal In a transaction: the parts whose timers wait. What they would have removed by now is still there. */
  readonly heldTimers?: readonly string[];
}

/** Facts about a query. */
export interface QueryMeta extends ChangeMeta {
  /** @internal If the query has waited: the revision up to which there was nothing new for it. */
  readonly checked?: number;
  /** @internal The views of the node. */
  readonly views?: ReadViews;
  /** @internal Returns what the query was wrapped in, if it begins at `start` for a part: see `ReadView.scope`. */
  scopeOf?(bytes: Uint8Array, start: number): Uint8Array;
}

/** @internal The facts for a query whose caller is not a node, and passes none. */
export const NO_CHANGE: ChangeMeta = { index: 0, timeMs: 0, revision: 0 };

/** Facts about a call of `tick`. */
export interface TickMeta extends ChangeMeta {
  /**
   * Whether a new leader has just taken over. The cluster may have been without a leader for some time, when clients
   * could not renew anything. So prolong what has expired by now instead of ending it.
   */
  readonly newLeader: boolean;
}

/** How much is available for one command, see `StateMachine.stock`. */
export interface Stock {
  /** The number of such commands that could each take something now. */
  readonly ready: number;
  /** How much such commands have taken on this node so far. Only differences matter. */
  readonly taken: number;
  /** @internal Whether only so many things may be taken at a time, so that finishing one can make another ready. */
  readonly isLimited?: boolean;
  /** @internal Whether all that the command takes comes back if its sender has died, so that the leader may hold it longer. */
  readonly mayWaitLong?: boolean;
}

/**
 * Tries the steps of one transaction, see `StateMachine.dryRun`. Both methods return `ok` or write a refusal and return
 * its status. They return null for an operation that cannot be such a step.
 */
export interface DryRun {
  /** Checks a condition. All conditions come before the first change. */
  condition(bytes: Uint8Array, start: number, end: number, out: ByteWriter): number | null;
  /**
   * Checks that `apply` would carry out this command after those that were tried before it. If `apply` then refuses it,
   * half of a transaction remains. When in doubt, refuse.
   */
  change(bytes: Uint8Array, start: number, end: number, out: ByteWriter): number | null;
}

/**
 * What a machine does at times of the day. Replicas cannot compute such times: their wall clocks differ, and so does
 * their data about time zones. So only the leader asks the calendar, and sends what it has computed as commands. A
 * calendar changes nothing in the state, and must not throw.
 */
export interface Calendar {
  /** Whether there is nothing to ask for. Read in each turn of the leader, so it must be cheap. */
  readonly isEmpty: boolean;
  /** When `commandsAt` may have commands again, in milliseconds since 1970. */
  readonly nextMs: number;
  /**
   * Returns the commands that are due at `wallMs`, the time that most nodes agree on. A command may run twice, or on a
   * later state than this one, so it must name what it expects. Must be cheap if nothing is due.
   * `clusterMs` is the cluster's clock at the same moment.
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
  /** @internal Whether the entry that is being applied should do without values that cannot be read. Its effects must be the same. */
  readonly skipsLostValues?: boolean;
  /** @internal Then called by a command whose answer might have such a value. Its client gets `DATA_LOST` instead. */
  withholdAnswer?(): void;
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

/** Optional members with which a machine acts when no client does. */
export interface MachineTimers {
  /**
   * Returns when `tick` is due, on the cluster's clock in milliseconds since 1970; null if nothing is due. Called after
   * each entry, so it must be cheap. A machine must have both methods or neither.
   */
  dueMs?(): number | null;

  /**
   * Called on every replica at the same place in the log, once the cluster's clock has passed `dueMs`: before the
   * commands of the next entry, or by itself if no command comes. It is also called once for each new leader, whether
   * or not anything is due. It follows the rules of `apply`. Handle a limited number of items in each call: if more is
   * due, the next call follows soon.
   */
  tick?(meta: TickMeta): void;

  /** Lets things happen by the wall clock, such as cron jobs. */
  readonly calendar?: Calendar | undefined;
}

/** Optional members with which clients wait instead of polling. */
export interface MachineWaiting {
  /**
   * Returns for how long the answer to the query in `bytes[start, end)` should wait for something new, in milliseconds;
   * 0: not at all. Called for queries of the level `local`, and again after changes. `checked` is the revision at the
   * previous call, at first 0. This allows clients to follow changes without polling. An error counts as 0.
   */
  waitMs?(bytes: Uint8Array, start: number, end: number, checked: number): number;

  /**
   * Returns how much is available for the command in `bytes[start, end)`; null if clients cannot wait for it. The
   * leader calls this for clients that wait until there is something to take (`waitMs` of a call), so it must be cheap.
   */
  stock?(bytes: Uint8Array, start: number, end: number): Stock | null;
}

/** Optional members that tell a node about the size and the layout of the data. */
export interface MachineStorage {
  /**
   * For a machine that keeps its data in buffers: at most how many bytes its state takes in the JavaScript heap, apart
   * from the objects that manage those buffers. A node reserves no memory for the rest of the heap, which belongs to the
   * program around it. If it is absent, the node estimates from the size of a snapshot.
   */
  readonly heapBytes?: number | undefined;

  /**
   * The size of the data without that of namespaces, for quotas. It must fall when data is removed, and be cheap. No
   * answer to a command may depend on it: versions count differently.
   */
  readonly storedBytes?: number | undefined;

  /**
   * The memory of this package's data types and collections, which a node moves to disk when it does not fit. A wrapper
   * that is written by hand passes this on with a getter, because `restore` replaces the pools. It must then restore into
   * that same machine, whose snapshots may refer to files of the node.
   */
  readonly pools?: readonly object[] | undefined;

  /** At most how many bytes of its state are in buffers other than `pools`. Default: 0 with pools, otherwise unknown. */
  readonly unpagedBytes?: number | undefined;

  /**
   * Whether the command in `bytes[start, end)` adds no data, but only removes or changes some. When disks or memory
   * are full, a leader still accepts such commands, so that clients can make room. It must not throw.
   *
   * Without this method, each kind of command is accepted until it has been seen to add data. A full disk can see that only
   * for collections, and otherwise refuses all commands.
   */
  makesRoom?(bytes: Uint8Array, start: number, end: number): boolean;

  /**
   * Announces the commands that `apply` will get next: `count` of them, which begin at `starts` in `bytes`. A machine
   * whose state is scattered in memory can read the data for all of them in advance, so that the processor does not
   * wait for each separately. This method must not change anything; errors are ignored. The bytes may be anything, and
   * not every command is announced. Returns whether this is useful: if not, the rest of the batch is not announced.
   */
  lookAhead?(bytes: Uint8Array, starts: Int32Array, count: number): boolean;
}

/** Optional members for transactions and namespaces. */
export interface MachineTransactions {
  /**
   * Lets the machine take part in transactions. Called once for each transaction that has a step for it. What it returns
   * follows the rules of `apply`, and changes nothing.
   */
  dryRun?(meta: ChangeMeta): DryRun;

  /**
   * Whether the command in `bytes[start, end)` is one of several attempts at a request, which differ in their bytes. An
   * idempotency key then remembers only the attempt that succeeded, and answers every later one with its result.
   */
  isAttempt?(bytes: Uint8Array, start: number, end: number): boolean;

  /** Called on an empty machine that replaces a deleted one: who follows changes from before `revision` has missed some. */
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
   * Promises that every later release of the machine does the same with old log entries, as the data types of this
   * package do. Otherwise a node records a digest of each command, checks them when it replays its log, and takes a
   * snapshot when it is closed.
   */
  readonly isStable?: boolean | undefined;
}

/** Optional members that describe a machine to clients and to monitoring. */
export interface MachineDescription {
  /**
   * The kinds of data in this machine for which this package has methods and commands, as plural nouns: `maps`. Empty:
   * every request means something of its own to this machine, so clients refuse to send it those for maps, locks, queues
   * or counters. If it is absent, they send them, because the machine may pass them on to a part of this package.
   */
  readonly keeps?: readonly string[] | undefined;

  /** The commands and queries of the form `[name, input]`, which Redis clients can then call by name. */
  readonly calls?: readonly NamedCall[] | undefined;

  /** The descriptors of the data types in this machine (`defineDataType`). The engine only hands them to the server. */
  readonly dataTypes?: readonly object[] | undefined;

  /**
   * Numbers for monitoring, by name in snake_case. `_total` at the end of a name means that the number only increases.
   * They are not part of the state. The node reads them regularly, so they must be cheap to compute.
   */
  counts?(): Readonly<Record<string, number>>;
}

/**
 * The state machine that a cluster replicates: the six members of `MachineCore`, and any of the optional ones. No later
 * version will give a meaning to another name, so a class is free to have members of its own.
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
    MachineDescription {}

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

/** See `StateMachine.unpagedBytes`. */
export function unpagedBytesOf({
  unpagedBytes,
  pools,
}: Pick<StateMachine, 'unpagedBytes' | 'pools'>): number {
  return unpagedBytes ?? (pools === undefined ? Infinity : 0);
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
   * Size of the part of the snapshot that was written when the view was taken, while the node did nothing else. If it
   * is large, the node's log contains a warning. Default: 0.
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
