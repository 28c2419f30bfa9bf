import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { namespacePrefix } from '../../../protocol/namespaces.ts';
import { writeNil, writeText } from '../../bytes/msgpack-in-place.ts';
import {
  PAUSE_NOTES_LEVEL,
  REASON_LEVEL,
  REFUSALS_LEVEL,
  SKIPPED_REVISIONS_LEVEL,
  UNORDERED_DIGESTS_LEVEL,
} from '../engine-levels.ts';
import { attach } from '../lookups.ts';
import { IDS, PAUSE_COMMANDS, LOSS } from '../abilities.ts';
import { Effects } from '../effects.ts';
import {
  covers,
  engineLevelIn,
  isVersion,
  isLevel,
  isOfEngine,
  isShared,
  needsShared,
  REVISIONS,
  TIMERS,
} from '../features.ts';
import {
  type ApplyMeta,
  type MachineContext,
  type StateMachine,
  thrownText,
  type TickMeta,
} from '../state-machine.ts';
import { endsOf, route } from '../router.ts';
import { TimerPauses } from '../timer-pauses.ts';
import { Topics } from '../topics.ts';
import {
  importLimits,
  NEVER_RESTORED,
  pausesNeedUpgrade,
  Restoration,
  type Restored,
  skippedAhead,
} from './restoration.ts';
import { SkippedRevisions } from './skipped-revisions.ts';
import { WriteHolds } from '../write-holds.ts';
import {
  checksumOf,
  isMachineStatus,
  reasonIn,
  unorderedChecksumOf,
  refuseLost,
  writeLostAnswer,
} from './response-frame.ts';
import { pagedPartsOf } from '../paged-parts.ts';
import { poolsOf } from '../../bytes/slab-pool.ts';
import { type Discard, rangesIn } from './discard-frame.ts';
import { UnreadablePage } from '../../bytes/paging/bad-pages.ts';
import {
  announceException,
  blameOf,
  isExhaustion,
  isLocalFault,
  noteMistake,
} from '../faults/callback-faults.ts';
import { type Timer, timerOf } from '../faults/guarded-timer.ts';

/** Is told of each change of a machine. If it throws, the node stops as if the machine had. */
export interface ChangeObserver {
  /** Called once, before any change. */
  onStart?(context: MachineContext): void;
  onCommand(command: Uint8Array, status: number, answer: Uint8Array, meta: ApplyMeta): void;
  onTick(meta: TickMeta): void;
  /** The state has been replaced by that of a snapshot. */
  onRestore(): void;
}

/** Is told of a command whose status is neither `ok` nor `empty`. Its bytes are valid during the call. */
export type FailureListener = (status: number, bytes: Uint8Array, start: number, end: number) => void;

/** Makes all calls that change the machine. Numbers the changes once the cluster has activated that feature. */
export class MachineChanges implements MachineContext {
  /** Number of the last change; 0 until changes are numbered. */
  revision = 0;
  /** The engine's level in force, see `Level.inForce`. */
  engineLevel = 1;
  /** Index of the last entry at which a new version of a defined machine began; 0 if none has been applied here. */
  versionIndex = 0;
  sessionId = 0;
  /** Whether the present command is refused for lost data. */
  refuses = false;
  skipsLostValues = false;
  lastEntryMs = 0;
  previousEntryMs = 0;
  onFailed: FailureListener = () => undefined;
  /** How often lost values have been parked or restored since this process started. */
  setAside = 0;
  readonly pauses: TimerPauses;
  idFloor = 0;
  restoredRevision = 0;
  readonly skippedRevisions: SkippedRevisions = new SkippedRevisions();
  /** See `Restored.pending`. */
  pendingRestoration = 0;
  onNamespaceDropped: (namespace: string) => void = () => undefined;
  readonly effects: Effects | null;
  readonly topics: Topics = new Topics();
  readonly holds: WriteHolds = new WriteHolds();
  readonly #machine: StateMachine;
  readonly #timer: Timer;
  readonly #failure: StateFailure;
  #observer: ChangeObserver | null = null;
  #features: readonly string[] = [];
  #countsChanges = false;
  #isWithheld = false;
  #hasTimers = false;
  /** What the machine's `dueMs` returned, when an entry should be proposed for that, and after which change. */
  #dueMs: number | null = null;
  #pacedMs: number | null = null;
  #dueRevision = -1;
  /** Whether the machine has operations that must still be refused, because other replicas may not have them. */
  #hasEarlyOps: boolean;

  constructor(machine: StateMachine, failure: StateFailure) {
    this.#machine = machine;
    this.#timer = timerOf(machine);
    this.#failure = failure;
    this.#hasEarlyOps = this.#lacksShared([]);
    this.effects = machine.isStable === true ? null : new Effects();
    this.pauses = new TimerPauses(machine);
    this.pauses.listeners.add(() => (this.#dueRevision = -1));
    attach(machine, this, '');
  }

  get observer(): ChangeObserver | null {
    return this.#observer;
  }

  set observer(observer: ChangeObserver | null) {
    this.#observer = observer;
    observer?.onStart?.(this);
  }

  /** Active features, in the order of their activation. */
  get features(): readonly string[] {
    return this.#features;
  }

  /** When the machine needs an entry that calls its `tick`, on the cluster's clock; null if it does not. */
  get pacedMs(): number | null {
    if (!this.#hasTimers) return null;
    if (this.pauses.allUntilMs > 0) return this.pauses.allUntilMs;
    // Each turn asks several times, and the machine asks each of its parts.
    if (this.#dueRevision !== this.revision) this.#askTimer();
    return this.#pacedMs;
  }

  #askTimer(): void {
    try {
      const dueMs = this.#timer.dueMs();
      const pacedMs = this.#timer.pace(dueMs);
      // The end of a pause is a deadline too, because the paused timers may be the only ones.
      const endMs = this.pauses.list[0]?.untilMs;
      this.#dueMs = endMs === undefined ? dueMs : Math.min(endMs, dueMs ?? Infinity);
      this.#pacedMs = endMs === undefined ? pacedMs : Math.min(endMs, pacedMs ?? Infinity);
      this.#dueRevision = this.revision;
    } catch (error) {
      // Between two entries, a page that cannot be read leaves the state intact.
      throw error instanceof UnreadablePage ? error : this.#threw('dueMs', error);
    }
  }

  /** Continues from a snapshot. */
  restore(revision: number, features: readonly string[], restored: Restored = NEVER_RESTORED): void {
    this.revision = revision;
    this.skipsLostValues = this.#isWithheld = false;
    this.idFloor = restored.idFloor;
    this.restoredRevision = restored.restoredRevision;
    this.pendingRestoration = restored.pending;
    this.effects?.forget();
    this.#observer?.onRestore();
    this.#follow(features);
    // No machine records levels in its snapshots. A part leaves its flags to the snapshots of `combine`, too, but a program
    // may run one alone.
    const isPart = Array.isArray(Reflect.get(this.#machine, 'ops'));
    for (const feature of features)
      if (!isOfEngine(feature) && (isPart || isShared(feature) || isLevel(feature)))
        this.#tellMachine(feature);
  }

  /** Runs one command and returns the status of its answer. */
  apply(bytes: Uint8Array, start: number, end: number, out: ByteWriter, meta: ApplyMeta): number {
    // A new object for each change, because a machine may keep it.
    const change = this.#countsChanges
      ? { index: meta.index, timeMs: meta.timeMs, revision: ++this.revision }
      : meta;
    if (this.#hasEarlyOps && this.#isEarly(bytes, start, end)) return unknownOperation(out);
    if (this.refuses) {
      if (this.engineLevel >= REFUSALS_LEVEL) this.pendingRestoration |= Restoration.afterLoss;
      this.#failed(Status.refused, bytes, start, end, meta);
      return refuseLost(out);
    }
    const { effects } = this;
    const body = out.position;
    effects?.beginChange();
    let status: number;
    try {
      status = this.#machine.apply(bytes, start, end, out, change);
      if (this.#isWithheld) return this.#withhold(out, body);
      this.#observer?.onCommand(
        bytes.subarray(start, end),
        status,
        out.buffer.subarray(body, out.position),
        change,
      );
    } catch (error) {
      throw this.#threw('apply', error, bytes.subarray(start, end));
    }
    if (!isMachineStatus(status)) throw this.#badStatus(status);
    if (status > Status.empty) this.#failed(status, bytes, start, end, meta);
    if (status === Status.badCommand && effects !== null && this.engineLevel >= REASON_LEVEL) {
      const reason = reasonIn(out.buffer, body, out.position);
      if (reason !== null) effects.refuse(reason);
    }
    effects?.endCommand(
      (effects.ignoresOrder ? unorderedChecksumOf : checksumOf)(status, out.buffer, body, out.position),
      status === Status.ok,
    );
    return status;
  }

  /** See `Restoration`. */
  beginRestoration(flags: number, timeMs: number): void {
    this.pendingRestoration |= flags | Restoration.lostEntries;
    if (flags !== Restoration.afterLoss) this.pendingRestoration &= ~Restoration.lostEntries;
    else for (const { machine } of endsOf(this.#machine, IDS, true)) machine[IDS]?.skip?.(Infinity, timeMs);
  }

  /** See `SKIPS_IDS`. */
  skipIds(timeMs: number): void {
    this.idFloor = skippedAhead(this.idFloor, this.revision, timeMs).idFloor;
  }

  advanceIds(part: object, revision: number, id: number, timeMs: number): boolean {
    const ends = [...endsOf(this.#machine, IDS, true)];
    const namespace = ends.find(({ machine }) => machine === part)?.namespace;
    const counted = ends.flatMap((end) => (end.namespace === namespace ? (end.machine[IDS] ?? []) : []));
    const behind = counted.filter((ids) => ids.advance !== undefined && ids.last() < id);
    const limits = importLimits(timeMs);
    if (revision > Math.max(this.revision, limits.revision) || (behind.length > 0 && id > limits.id))
      return false;
    if (revision > this.revision) {
      // No client learns this command's own revision, so the range includes it.
      const range = { first: this.revision, end: revision };
      this.skippedRevisions.add(range, this.engineLevel >= SKIPPED_REVISIONS_LEVEL);
      this.revision = revision;
      // A watch from such a revision may already be waiting at a node that was behind.
      this.topics.touchAll();
    }
    for (const ids of behind) ids.advance!(id, timeMs);
    return true;
  }

  withholdAnswer(): void {
    this.#isWithheld = true;
  }

  /** Gives up lost keys. The answer is nil, and `conflict` if the part is gone or objects. */
  discard(discard: Discard, out: ByteWriter, timeMs: number): number {
    const { namespace, part: name, onlyPauses, parking } = discard;
    const revision = this.#countsChanges ? ++this.revision : 0;
    if (this.refuses) return refuseLost(out);
    writeNil(out);
    const part = [...pagedPartsOf(this.#machine)].find(
      (each) => each.namespace === namespace && each.machine.name === name,
    );
    const loss = part?.machine[LOSS];
    if (part === undefined || loss?.discard === undefined) return Status.conflict;
    const ranges = rangesIn(discard, poolsOf(part.machine)[0]?.content?.names);
    if (onlyPauses === true && parking === undefined) {
      this.pauses.narrow(part, ranges, timeMs);
      return Status.ok;
    }
    try {
      if (parking !== undefined)
        loss.parking?.().move(
          ranges.map(({ key }) => key),
          parking === 'back',
          timeMs,
        );
      else if (loss.discard(ranges, revision) !== null) return Status.conflict;
    } catch (error) {
      throw this.#threw('discard', error);
    }
    if (parking === undefined) this.pauses.end(part);
    else this.setAside++;
    this.topics.touchAll();
    return Status.ok;
  }

  /** See `StateMachine.isAttempt`. */
  isAttempt(bytes: Uint8Array, start: number, end: number): boolean {
    try {
      return this.#machine.isAttempt?.(bytes, start, end) === true;
    } catch (error) {
      if (isLocalFault(this.#machine, error)) throw this.#threw('isAttempt', error);
      noteMistake(this.#machine, 'isAttempt', error);
      return false;
    }
  }

  /**
   * Calls `tick` if something is due at `timeMs`, the cluster's clock. The first entry of a new leader always calls it.
   */
  tick(index: number, timeMs: number, newLeader: boolean): void {
    this.lastEntryMs = timeMs;
    if (this.pendingRestoration !== 0) {
      // Timers wait, too, or a schedule would add a job with an old id.
      if (newLeader) this.#endRestoration({ index, timeMs, revision: 0 });
      else if ((this.pendingRestoration & (Restoration.skipsIds | Restoration.pauses)) !== 0) return;
    }
    this.pauses.expire(timeMs);
    if (!this.#hasTimers || this.pauses.allUntilMs > 0) return;
    try {
      if (this.#dueRevision !== this.revision) this.#askTimer();
      const dueMs = this.#dueMs;
      if (!newLeader && (dueMs === null || dueMs > timeMs)) return;
      this.effects?.beginChange();
      const meta = { index, timeMs, revision: ++this.revision, newLeader };
      this.#timer.tick(meta, dueMs);
      this.#observer?.onTick(meta);
    } catch (error) {
      this.#failure.check();
      throw this.#threw('tick', error);
    }
    this.effects?.endTick();
  }

  /** Follows the configuration at `index`: activates those of its `features` that are not active yet, in order. */
  activate(index: number, features: readonly string[]): void {
    const added = features.filter((feature) => !this.#features.includes(feature));
    const kept = this.#features.filter((feature) => features.includes(feature) || !covers(features, feature));
    if (added.length === 0 && kept.length === this.#features.length) return;
    this.#follow([...kept, ...added]);
    if (added.some(isVersion)) this.versionIndex = index;
    for (const feature of added) if (!isOfEngine(feature)) this.#tellMachine(feature);
  }

  /**
   * Keeps job IDs aligned during a replay after a loss. A push that succeeded originally and fails now must
   * not leave its ID to the next job: a later `cancel` would remove the wrong job. If it is unknown whether
   * the push took an ID, all IDs that the log may name are skipped.
   */
  #failed(status: number, bytes: Uint8Array, start: number, end: number, { timeMs }: ApplyMeta): void {
    this.onFailed(status, bytes, start, end);
    if ((this.pendingRestoration & Restoration.afterLoss) === 0) return;
    // The command failed for the same reason originally, and so took no ID.
    if (status === Status.badCommand || status === Status.limit) return;
    const to = route(this.#machine, LOSS, bytes, start, end, true);
    if (to === null) return;
    const { namespace } = to;
    const needed = to.machine[LOSS].newIds?.(bytes, to.start, end) ?? 0;
    if (needed === 0) return;
    // A command that fails for its own reasons, such as a transaction with a late ack, may or may not have
    // failed originally.
    const count = status === Status.refused ? needed : Infinity;
    for (const part of endsOf(this.#machine, IDS, true))
      if (part.namespace === namespace) part.machine[IDS]?.skip?.(count, timeMs);
  }

  #withhold(out: ByteWriter, body: number): number {
    this.#isWithheld = false;
    out.position = body;
    const status = writeLostAnswer(out);
    this.effects?.endCommand(checksumOf(status, out.buffer, body, out.position), true);
    return status;
  }

  #endRestoration(meta: ApplyMeta): void {
    const flags = this.pendingRestoration;
    this.pendingRestoration &= Restoration.lostEntries | Restoration.afterUpgrade;
    if ((flags & Restoration.skipsIds) !== 0) {
      ({ idFloor: this.idFloor, revision: this.revision } = skippedAhead(
        this.idFloor,
        this.revision,
        meta.timeMs,
      ));
      this.restoredRevision = this.revision;
      this.topics.touchAll();
    }
    if ((flags & (Restoration.pauses | Restoration.afterUpgrade)) === Restoration.pauses)
      this.#pauseQueues(meta);
  }

  /** Whether the restoration has ended but for its pauses, and the levels now allow them. See `Restoration.afterUpgrade`. */
  get owesPauses(): boolean {
    const flags = this.pendingRestoration & (Restoration.pauses | Restoration.afterUpgrade);
    return flags === Restoration.afterUpgrade && !pausesNeedUpgrade(this.#features);
  }

  pauseAfterUpgrade(index: number, timeMs: number): void {
    this.pendingRestoration &= ~Restoration.afterUpgrade;
    this.#pauseQueues({ index, timeMs, revision: 0 });
  }

  #pauseQueues(meta: ApplyMeta): void {
    const commands = [...endsOf(this.#machine, PAUSE_COMMANDS, true)].flatMap(({ machine, namespace }) =>
      (machine[PAUSE_COMMANDS]?.(this.engineLevel >= PAUSE_NOTES_LEVEL) ?? []).map((command) =>
        namespace === undefined ? command : Buffer.concat([namespacePrefix(namespace), command]),
      ),
    );
    const unread = new ByteWriter();
    for (const command of commands) this.apply(command, 0, command.length, unread, meta);
  }

  #lacksShared(active: readonly string[]): boolean {
    return this.#machine.features?.some((feature) => isShared(feature) && !active.includes(feature)) === true;
  }

  #tellMachine(feature: string): void {
    try {
      this.#machine.activate?.(feature);
    } catch (error) {
      throw this.#threw('activate', error);
    }
  }

  #threw(method: string, error: unknown, call?: Uint8Array): CordwoodError {
    const { machine, callback } = blameOf(error) ?? { machine: this.#machine, callback: method };
    if (!isLocalFault(machine, error)) announceException({ machine, callback, error, call, stopsNode: true });
    const why = isExhaustion(error)
      ? 'Stack and memory differ between nodes, so the other nodes may have had no error. '
      : '';
    const what = `machine "${machine.name}" threw in ${callback}: ${thrownText(error)}`;
    return this.#failure.record(`${what}. ${why}${wayOut(callback)}`, error);
  }

  #badStatus(status: unknown): CordwoodError {
    if (!(status instanceof Promise))
      return this.#fail(`answered with status ${String(status)} in apply. ${wayOut('apply')}`);
    // The promise is discarded, and its rejection must not end the process.
    status.catch(() => undefined);
    return this.#failure.record(
      `machine "${this.#machine.name}" returned a promise from apply, which must be synchronous. ` +
        'No data is lost. Make apply return its status without async or await, and restart the nodes',
    );
  }

  #fail(what: string): CordwoodError {
    return this.#failure.record(`machine "${this.#machine.name}" ${what}`);
  }

  /**
   * Whether a command needs the shared feature, which is not active. A log without `release-2` may have such commands. They were
   * refused, and must be on replay.
   */
  #isEarly(bytes: Uint8Array, start: number, end: number): boolean {
    try {
      return needsShared(this.#machine.featureOf?.(bytes, start, end) ?? null);
    } catch {
      // The machine refuses what it cannot read.
      return false;
    }
  }

  #follow(features: readonly string[]): void {
    this.#features = features;
    this.topics.touchAll();
    this.#dueRevision = -1;
    this.#countsChanges = features.includes(REVISIONS);
    this.#hasTimers = features.includes(TIMERS) && this.#machine.tick !== undefined;
    this.#hasEarlyOps = this.#lacksShared(features);
    this.engineLevel = engineLevelIn(features);
    if (this.effects !== null) this.effects.ignoresOrder = this.engineLevel >= UNORDERED_DIGESTS_LEVEL;
  }
}

/**
 * Returns advice for the operator. At its next start, the node applies the same entry again, after verifying
 * that earlier entries have the same effects as before.
 */
function wayOut(callback: string): string {
  return (
    `No data is lost. Correct ${callback} so that it handles or refuses this case, and restart the nodes. ` +
    'Do not change what earlier commands have answered or written, even if they caused this: the nodes replay them first'
  );
}

function unknownOperation(out: ByteWriter): number {
  writeText(out, 'Unknown operation.');
  return Status.badCommand;
}

/** Remembers why a replicated state has become unusable. After a failure, only a restore makes it usable again. */
export class StateFailure {
  #error: CordwoodError | null = null;

  get isSet(): boolean {
    return this.#error !== null;
  }

  /** @throws the error of an earlier failure */
  check(): void {
    if (this.#error !== null) throw this.#error;
  }

  /** Returns the error to throw. */
  record(reason: string, cause?: unknown): CordwoodError {
    this.#error = new CordwoodError('MACHINE_FAILED', `The state machine cannot continue: ${reason}.`, {
      cause,
    });
    return this.#error;
  }

  /** Refuses a log that this version might replay incorrectly. Returns the error to throw. */
  recordOldLog(message: string): CordwoodError {
    this.#error = new CordwoodError('INCOMPATIBLE_VERSION', message);
    return this.#error;
  }

  clear(): void {
    this.#error = null;
  }
}
