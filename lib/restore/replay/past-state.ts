import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { recordsIn } from '../../../protocol/record.ts';
import { builtInMachine } from '../../built-in/machine.ts';
import type { PageDevice } from '../../bytes/paging/page-device.ts';
import { toStderr } from '../../command-line/numbers.ts';
import { removeOnSignal } from '../../command-line/stop-signals.ts';
import type { AnsweredSlice } from '../../log/directory/new-directory.ts';
import { PageThread } from '../../log/thread/page-thread.ts';
import { WORK } from '../../machine/abilities.ts';
import { covers, isOfEngine } from '../../machine/features.ts';
import { endsOf } from '../../machine/router.ts';
import { ReplicatedState } from '../../machine/sessions/replicated-state.ts';
import { type ApplyMeta, askMachine, type StateMachine } from '../../machine/state-machine.ts';
import { applyRecord } from '../../node/3-apply-writes/apply/applier.ts';
import type { CopySource } from '../../operations/data-copy.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { DEFAULT_NAMESPACE, namespacePrefix } from '../../../protocol/namespaces.ts';
import {
  AnswerComparison,
  GIVE_MACHINE,
  knownFeatures,
  ownPartsIn,
  refuseLaterLevels,
  withStandIns,
} from './past-machine.ts';
import { StepProgress } from '../source/progress-disk.ts';
import type { Answer } from '../../client/client-core.ts';
import { Status } from '../../../protocol/constants.ts';
import type { RestorePoint } from '../../backup/restore-point.ts';

/** Data beyond this goes to page files in a temporary directory. */
const CACHE_BYTES = 192 << 20;
export const PAGE_WAIT_MS = 60_000;

export interface PastContent {
  readonly machine: string;
  /** The features that are active in `content`. */
  readonly features: readonly string[];
  /** See `AboutBase.hasAnswers`. */
  readonly hasAnswers: boolean;
  readonly bytes: number;
  content(): AsyncIterable<Uint8Array>;
  entries(): AsyncIterable<AnsweredSlice> | Iterable<AnsweredSlice>;
}

export function contentOf(point: RestorePoint): PastContent {
  const { about } = point.base;
  return {
    machine: about.machine,
    features: about.meta.config.features ?? [],
    hasAnswers: about.hasAnswers === true,
    bytes: point.bytes,
    content: () => point.base.content(),
    entries: () => point.entries(),
  };
}

/** Observes the commands of a replay, and can stop it. */
export interface ReplayWatcher {
  /** The first entry that it wants to see. */
  readonly index: number;
  /** Called before that entry is applied, if the log contains it. */
  onStart?(): void;
  /** Like `onCommand`, for the commands between the base and that entry. */
  onEarlier?(body: Uint8Array, run: () => Answer): void;
  /** Is given each command that the cluster ran, with the state right before it. The command runs afterwards, unless `run` was called. */
  onCommand(body: Uint8Array, at: ApplyMeta, run: () => Answer): void;
  onEntry(timeMs: number): Promise<void> | undefined;
  /** Once this is set, no further command runs, also within an entry. */
  readonly isDone: boolean;
}

function watch(machine: StateMachine, watcher: ReplayWatcher): () => void {
  const apply = machine.apply.bind(machine);
  machine.apply = (bytes, start, end, out, meta) => {
    const isEarlier = meta.index < watcher.index;
    if (isEarlier && watcher.onEarlier === undefined) return apply(bytes, start, end, out, meta);
    const at = out.position;
    let status: number | undefined;
    const run = (): Answer => ({
      status: (status ??= apply(bytes, start, end, out, meta)),
      body: out.buffer.subarray(at, out.position),
    });
    if (isEarlier) watcher.onEarlier!(bytes.subarray(start, end), run);
    else if (!watcher.isDone) watcher.onCommand(bytes.subarray(start, end), meta, run);
    return watcher.isDone ? (status ?? Status.ok) : run().status;
  };
  return () => void (machine.apply = apply);
}

function temporaryDirectory(): string {
  try {
    return mkdtempSync(path.join(tmpdir(), 'cordwood-restore-'));
  } catch (cause) {
    throw new CordwoodError(
      'BAD_OPTION',
      `the temporary directory ${tmpdir()} is not writable: set TMPDIR ` +
        'to a writable directory with enough space for the data',
      { cause },
    );
  }
}

/** Where a state keeps what does not fit in memory. */
export interface Scratch {
  readonly pages: PageDevice;
  close(): Promise<void>;
}

function temporaryScratch(): Scratch {
  const directory = temporaryDirectory();
  const pages = new PageThread(directory, PAGE_WAIT_MS);
  const remove = (): void => rmSync(directory, { recursive: true, force: true });
  // The copy of the data must not outlast a command that is interrupted.
  const forget = removeOnSignal(remove);
  return { pages, close: () => pages.close().finally(remove).finally(forget) };
}

function applyNext(state: ReplicatedState, bytes: Uint8Array, at: number): void {
  const index = state.appliedIndex + 1;
  try {
    applyRecord(state, index, bytes, at, []);
  } catch (cause) {
    // File number 0 stands for a gap in the backup. Any other failure is rethrown.
    if (state.pager.lost?.file.number !== 0) throw cause;
    const text =
      `entry ${index} needs data that the backup lacks. Nothing was changed: --to ${index - 1} ` +
      'restores the state before that entry. To get later writes, restore the backup into ' +
      'a new cluster (--cluster, --data) and start it. If that cluster blocks on commands ' +
      'that need the missing data, use cordwood recover to list and drop them. Then run cordwood ' +
      'backup FILE against that cluster, and run this command again with FILE';
    throw new CordwoodError('DATA_LOST', text, { cause });
  }
}

/** Bounds the memory of a state. */
export interface MemoryBudget {
  readonly cacheBytes: number;
  /** Called after each small step of work. It throws to abandon the work. */
  check(): void;
}

const UNCHECKED: MemoryBudget = { cacheBytes: CACHE_BYTES, check: () => undefined };

/** The state in a backup, computed in this process. It has no node, so its time stands still and no timer fires. */
export class PastState {
  #state!: ReplicatedState;
  /** The machine's original `apply`, which bypasses the watcher. */
  #apply!: StateMachine['apply'];
  readonly #scratch: Scratch;
  readonly #budget: MemoryBudget;

  constructor(scratch: Scratch = temporaryScratch(), budget: MemoryBudget = UNCHECKED) {
    this.#budget = budget;
    this.#scratch = scratch;
  }

  /** `given`: the user's machine. Without it, the parts of a user are left out. */
  async load(backup: PastContent, given?: StateMachine, watcher?: ReplayWatcher): Promise<void> {
    const own = ownPartsIn(backup.features);
    const hasStandIns = given === undefined && (own.length > 0 || backup.hasAnswers);
    // Even a stand-in that is never active makes the state compute digests.
    const machine = given ?? (hasStandIns ? withStandIns([...own, 'stand-in']) : builtInMachine());
    const state = (this.#state = new ReplicatedState(machine));
    const advice =
      given === undefined
        ? GIVE_MACHINE
        : 'Set --machine to the code that the nodes ran at the restore point';
    const unfit = (fault: string): CordwoodError =>
      new CordwoodError('INCOMPATIBLE_VERSION', `${fault}. Nothing was changed. ${advice}`);
    if (backup.machine !== state.machine.name)
      throw unfit(`the backup was written by the state machine "${backup.machine}"`);
    const known = knownFeatures(state.machine);
    refuseLaterLevels(backup.features, known);
    const { effects } = state;
    const comparison = new AnswerComparison(hasStandIns);
    if (effects !== null) state.observe(comparison);
    const budget = this.#budget;
    state.startPaging(this.#scratch.pages, budget.cacheBytes);
    const progress = new StepProgress('reading the backup', backup.bytes);
    async function* counted(): AsyncGenerator<Uint8Array> {
      for await (const chunk of backup.content()) {
        progress.add(chunk.length);
        budget.check();
        yield chunk;
      }
    }
    try {
      await state.restore(counted()).catch((error: unknown) => {
        if (!CordwoodError.is(error) || error.code !== 'INCOMPATIBLE_VERSION') throw error;
        throw unfit(error.message.replace(/\.$/, ''));
      });
      this.#apply = state.machine.apply.bind(state.machine);
      const unwatch = watcher && watch(state.machine, watcher);
      replay: for await (const { bytes, answers = [] } of backup.entries()) {
        const records = new Map(answers.map((record) => [record.index, record]));
        progress.add(bytes.length);
        for (const at of recordsIn(bytes)) {
          if (state.pager.isBehind) await state.pager.caughtUp();
          if (state.appliedIndex + 1 === watcher?.index) watcher.onStart?.();
          applyNext(state, bytes, at);
          budget.check();
          if (watcher !== undefined && state.appliedIndex >= watcher.index) {
            await watcher.onEntry(state.timeMs);
            if (watcher.isDone) break replay;
          }
          const digests = effects?.digests.buffer.subarray(0, effects.digests.position);
          if (digests === undefined || comparison.agrees(digests, records.get(state.appliedIndex))) continue;
          const how = hasStandIns
            ? "without the cluster's custom state machine parts"
            : 'with this state machine';
          throw unfit(
            `when replayed ${how}, entry ${state.appliedIndex} may have a different result than it had in the cluster`,
          );
        }
      }
      unwatch?.();
    } finally {
      progress.end();
    }
    if (comparison.unchecked > 0)
      toStderr(
        `the backup lacks the recorded results of ${comparison.unchecked} ` +
          'of its entries, so the replay of those entries was not verified',
      );
    refuseLaterLevels(state.features, known);
    const leftOut = hasStandIns ? ownPartsIn(state.features) : [];
    const unknown = state.features.find(
      (feature) => !covers(known, feature) && !leftOut.includes(feature.split('.')[0]!),
    );
    if (unknown !== undefined)
      throw unfit(
        `the backup needs "${unknown}", which is a feature of a ` +
          'custom state machine or of a later version of Cordwood',
      );
    // Activates all known features, so that older data can be read with the current operations.
    for (const feature of known) if (!isOfEngine(feature)) state.machine.activate?.(feature);
  }

  /** Instead of `load`: begins without data. */
  beginEmpty(timeMs: number): void {
    const state = (this.#state = new ReplicatedState(builtInMachine()));
    state.startPaging(this.#scratch.pages, CACHE_BYTES / 4);
    state.applyConfig({ index: 1, timeMs, revision: 0 }, knownFeatures(state.machine));
  }

  /** Waits until the page files have taken what was written, if they are behind. */
  caughtUp(): Promise<void> | undefined {
    return this.#state.pager.isBehind ? this.#state.pager.caughtUp() : undefined;
  }

  get revision(): number {
    return this.#state.revision;
  }

  namespaces(): Set<string> {
    return new Set(
      Array.from(endsOf(this.#state.machine, WORK), (part) => part.namespace ?? DEFAULT_NAMESPACE),
    );
  }

  hasNamespace(namespace: string): boolean {
    return this.namespaces().has(namespace);
  }

  /** Lets a watcher see the parts of a namespace before the command that creates it. Any command does that, even a refused one. */
  createNamespace(namespace: string): void {
    const { appliedIndex: index, revision, timeMs } = this.#state;
    const bytes = Buffer.concat([namespacePrefix(namespace), encodeValue([0])]);
    this.#apply(bytes, 0, bytes.length, new ByteWriter(256), { index, revision, timeMs });
  }

  /** @throws CordwoodError `NOT_FOUND` */
  source(namespace: string, nowMs: number): CopySource {
    const { appliedIndex: index, machine, pager, revision, timeMs } = this.#state;
    const parts = [...endsOf(machine, WORK)]
      .filter((part) => (part.namespace ?? DEFAULT_NAMESPACE) === namespace)
      .map((part) => part.machine);
    if (parts.length === 0)
      throw new CordwoodError(
        'NOT_FOUND',
        `the backup has no namespace ${namespace} at that time: check the name, or choose an earlier time (--to)`,
      );
    const prefix = namespacePrefix(namespace);
    const meta = { index, revision, timeMs };
    const run: CopySource['run'] = (body, right) => {
      const bytes = Buffer.concat([prefix, body]);
      const out = new ByteWriter(256);
      const status = pager.bad.strictly(() =>
        right === 'read'
          ? askMachine(machine, bytes, 0, bytes.length, out, meta)
          : machine.apply(bytes, 0, bytes.length, out, { ...meta, revision: ++meta.revision }),
      );
      pager.maintain();
      this.#budget.check();
      if (pager.failure !== null) throw pager.failure;
      return { status, body: out.take() };
    };
    return { parts, hasGaps: pager.files!.void.liveBytes > 0, run, timeMs, nowMs };
  }

  async close(): Promise<void> {
    await this.#scratch.close();
  }
}
