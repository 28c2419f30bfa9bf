import { CordwoodError } from '../../../protocol/errors.ts';
import { recordBodyBytes, recordBytes } from '../../../protocol/record.ts';
import type { Index, Term } from '../../core/types.ts';
import type { AnswerFiles, AnswerRecord, Divergence } from '../../log/directory/answer-files.ts';
import type { LogStore, Recovery } from '../../log/log-store.ts';
import type { Effects } from '../../machine/effects.ts';
import type { ReplicatedState } from '../../machine/sessions/replicated-state.ts';
import { type Runtime, yieldToIo } from '../../util/runtime.ts';
import { advice } from '../3-apply-writes/answers/divergence.ts';
import type { Unchecked } from '../0-base/opened/answer-recorder.ts';
import { compare, MAX_RECALLED } from '../0-base/opened/answer-records.ts';
import { applyRecord, MAX_TURN_MS } from '../3-apply-writes/apply/applier.ts';
import { refusedBy } from '../7-repair/data/loss/amendments.ts';

const READ_BYTES = 1 << 18;
/** Room for the cleaner, and for what the next entry changes. */
const SPARE_FILES = 1.5;

export interface Replayed {
  /** Bytes of log that were applied. */
  readonly bytes: number;
  /** How long applying them took. */
  readonly busyMs: number;
  /** Set if the state is known to be wrong, so that it must be fetched from another node. */
  readonly divergence: Divergence | null;
  /** Set if entries are left for the running node to check. */
  readonly unchecked?: Unchecked;
}

/**
 * Applies the entries that an earlier process had applied, and checks that each command does what it did then. This
 * happens before the node meets any other: once it has announced a new version, the cluster may put that in force, and
 * the old code could no longer start.
 *
 * If that process had diverged, no code is refused. Either it arrives at what clients were told, or the state is wrong.
 *
 * @throws CordwoodError `INCOMPATIBLE_VERSION`, which names the command; `STATE_DIVERGED` if an operator must choose
 */
export async function replayChecked(
  state: ReplicatedState,
  effects: Effects,
  log: LogStore,
  files: AnswerFiles,
  runtime: Runtime,
  restoresItself = false,
): Promise<Replayed> {
  const divergence = files.readDivergence();
  if (divergence?.isUndecidable === true)
    throw new CordwoodError('STATE_DIVERGED', advice.undecidable(divergence));
  const nextStep = adviceOf(files.path, restoresItself);
  const leaveRest = (): Replayed => {
    let through = 0;
    for (const { index } of files.read()) through = Math.max(through, index);
    return { bytes: 0, busyMs: 0, divergence, unchecked: { through, nextStep } };
  };
  // Some of these amendments may be uncommitted, but then the node has not applied the entries that they
  // name.
  state.refusals.amended = refusedBy(log.recovery.configs);
  const replay = new Replay(state, effects, log, runtime, nextStep);
  try {
    if (divergence === null) {
      if (state.savesByReference) log.checkSpace(0);
      // Only a node that has started can get space back between two entries.
      if (!(await replay.check(files, Infinity, () => isShortOfSpace(state)))) return leaveRest();
    } else if (await replay.reachesAnswer(files, divergence)) files.endDivergence(divergence.index);
    else if (await replay.reachesSum(divergence)) files.endDivergence(0);
    else return { bytes: replay.bytes, busyMs: replay.busyMs, divergence };
    return { bytes: replay.bytes, busyMs: replay.busyMs, divergence: null };
  } catch (error) {
    // Only a node that has started can fetch a page from its peers.
    if (state.pager.lost === null) throw error;
    return leaveRest();
  } finally {
    state.refusals.amended = new Map();
  }
}

class Replay {
  bytes = 0;
  busyMs = 0;
  /** The value of `busyMs` from which the event loop gets its next turn. */
  #yieldAtMs = MAX_TURN_MS;
  readonly #state: ReplicatedState;
  readonly #effects: Effects;
  readonly #log: LogStore;
  readonly #runtime: Runtime;
  readonly #advice: string;
  #slice: Uint8Array = new Uint8Array(0);
  #at = 0;

  constructor(state: ReplicatedState, effects: Effects, log: LogStore, runtime: Runtime, nextStep: string) {
    this.#advice = nextStep;
    this.#state = state;
    this.#effects = effects;
    this.#log = log;
    this.#runtime = runtime;
  }

  /** Applies and checks the recorded entries before `endIndex`. Resolves to false if `mustStop` has ended that early. */
  async check(files: AnswerFiles, endIndex: Index, mustStop?: () => boolean): Promise<boolean> {
    const covered = this.#log.snapshots.latest?.meta;
    let run: AnswerRecord[] = [];
    for (const record of files.read()) {
      if (record.index >= endIndex) continue;
      // After a gap, the state may have come from another node.
      if (record.index !== (run.at(-1)?.index ?? 0) + 1 || !record.isWhole) run = [];
      if (record.index <= this.#state.appliedIndex && record.isWhole) run.push(record);
      if (run.length === 2 * MAX_RECALLED) run = run.slice(MAX_RECALLED);
      if (record.index === covered?.index && record.term === covered.term) this.#recall(run);
      if (!this.#isAhead(record)) continue;
      if (mustStop?.() === true) return false;
      await this.#applyThrough(record.index, (apply) => compare(apply, this.#effects, record, this.#advice));
      if (record.isAnswered) this.#effects.noteAnswered();
    }
    return true;
  }

  /** Whether this code repeats the entries before a divergence, and then does what the client was told. */
  async reachesAnswer(files: AnswerFiles, divergence: Divergence): Promise<boolean> {
    if (divergence.digest === null || !this.#isAhead(divergence)) return false;
    try {
      await this.check(files, divergence.index);
    } catch (error) {
      if (CordwoodError.is(error) && error.code === 'INCOMPATIBLE_VERSION') return false;
      throw error;
    }
    await this.#applyThrough(divergence.index, (apply) => apply());
    return this.#effects.history.at(-1)?.digest === divergence.digest;
  }

  /** Like `reachesAnswer`, if only a sum is known. Any earlier record may be wrong then, so none is checked. */
  async reachesSum(divergence: Divergence): Promise<boolean> {
    if (divergence.sum === undefined || !this.#isAhead(divergence)) return false;
    await this.#applyThrough(divergence.index, (apply) => apply());
    return this.#state.answersHash === divergence.sum;
  }

  /** Takes the records that lead up to the snapshot as the history, unless entries have been applied since. */
  #recall(run: readonly AnswerRecord[]): void {
    if (run.at(-1)?.index !== this.#state.appliedIndex || this.#effects.history.length > 0) return;
    for (const { index, digests, isAnswered } of run) this.#effects.recall(index, digests, isAnswered);
  }

  /** The leader's log may have had an entry before this one did. If index and term agree, so do all entries up to it. */
  #isAhead({ index, term }: { readonly index: Index; readonly term: Term }): boolean {
    return index > this.#state.appliedIndex && term > 0 && termAt(this.#log.recovery, index) === term;
  }

  async #applyThrough(last: Index, applyLast: (apply: () => void) => void): Promise<void> {
    const [state, log] = [this.#state, this.#log];
    while (state.appliedIndex < last) {
      const index = state.appliedIndex + 1;
      if (this.#at >= this.#slice.length) {
        await yieldToIo(this.#runtime);
        await state.pager.caughtUp();
        this.#slice = (await log.read(index, log.recovery.lastIndex, READ_BYTES)).bytes;
        this.#at = 0;
      }
      if (this.busyMs >= this.#yieldAtMs) {
        this.#yieldAtMs = this.busyMs + MAX_TURN_MS;
        await yieldToIo(this.#runtime);
      }
      const startedMs = this.#runtime.now();
      const apply = (): void => applyRecord(state, index, this.#slice, this.#at, []);
      if (index === last) applyLast(apply);
      else apply();
      this.busyMs += this.#runtime.now() - startedMs;
      const bytes = recordBytes(recordBodyBytes(this.#slice, this.#at));
      this.#at += bytes;
      this.bytes += bytes;
    }
  }
}

function isShortOfSpace({ pager, savesByReference }: ReplicatedState): boolean {
  return savesByReference && pager.room.spareBytes < SPARE_FILES * pager.files!.maxFileBytes;
}

/** Returns 0 for an entry that is not in the log, or if the log is damaged. */
function termAt({ damage, lastIndex, termRuns }: Recovery, index: Index): Term {
  if (damage !== null || index > lastIndex) return 0;
  return termRuns.findLast(({ first }) => first <= index)?.term ?? 0;
}

function adviceOf(path: string, restoresItself: boolean): string {
  const accept =
    'If the code is unchanged, the command uses a clock or random numbers; to accept its new result,';
  if (restoresItself)
    return (
      "Deploy the code that ran before. To change a command, increase the state machine's version, " +
      `and keep the old behaviour while meta.version is the old version. ${accept} set backupTo.acceptOtherReplay, ` +
      `and remove ${path} if the disk persists until the next start.`
    );
  return (
    'Start the node once with the code that it ran before, and stop it with node.close(): then nothing ' +
    'is left to replay. If that code stops with MACHINE_FAILED, correct only the callback that the error ' +
    'names (a command, dueMs or tick), and keep what the earlier commands do. If pages were being repaired, start all nodes with that code, and wait until ' +
    'they are ready before you stop them. After a restore, use the code that ran at the restored ' +
    `point in time. ${accept} which discards the original result, stop all nodes, and run cordwood ` +
    'settle --keep ID --accept-other-replay DIR on the data directory of each.'
  );
}
