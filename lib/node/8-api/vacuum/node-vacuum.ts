import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { encodeCloseSession } from '../../../../protocol/client/client-codec.ts';
import { CordwoodError, messageOf } from '../../../../protocol/errors.ts';
import { UnreadablePage } from '../../../bytes/paging/bad-pages.ts';
import type { Index } from '../../../core/types.ts';
import { FAULT_MS } from '../../../log/disk/fault-wait.ts';
import { pause, yieldToIo } from '../../../util/runtime.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import { STOPPING } from '../../0-base/loop/turn-loop.ts';
import { vacuumPages } from './page-vacuum.ts';
import type { Admission } from '../../4-serve-requests/writes/admission.ts';
import type { SnapshotReceiver } from '../../3-apply-writes/snapshots/snapshot-receiver.ts';
import type { Services } from '../../4-serve-requests/services/services.ts';
import type { Snapshots } from '../../3-apply-writes/snapshots/snapshots.ts';
import type { Environment } from '../../0-base/opened/environment.ts';

/** How often a vacuum polls the condition that it waits for. */
export const POLL_MS = 20;
/** The vacuum yields to clients after this many steps, or this many disk reads. */
const STEPS_AT_ONCE = 16;
const READS_AT_ONCE = 2;
/** In election timeouts: how long it waits for pages that the disk does not deliver. They are tried again every ten. */
const UNREAD_TIMEOUTS = 60;
/** The pause before a step that has failed is repeated. */
const RETRY_MS = 1000;

/** How far the vacuum of one node has come. */
export interface VacuumProgress {
  /** `running`: it continues automatically. `failed`: it must be requested again. */
  readonly state: 'done' | 'running' | 'failed';
  /** What the node is doing or waiting for, or why it has failed; null if it is done. */
  readonly reason: string | null;
}

export interface NodeVacuumDeps extends Pick<
  CommonDeps,
  'core' | 'electionTimeoutMs' | 'holds' | 'log' | 'logger' | 'loop' | 'runtime' | 'state'
> {
  readonly admission: Pick<Admission, 'submit'>;
  readonly environment: Pick<Environment, 'savedStates' | 'recentChanges'>;
  readonly receiver: Pick<SnapshotReceiver, 'isReceiving'>;
  readonly services: Pick<Services, 'vacuum'>;
  readonly snapshots: Pick<Snapshots, 'counts' | 'isRunning' | 'ask' | 'dropLogThrough'>;
}

/** Ends an attempt whose state has been replaced or repaired. */
const INTERRUPTED = new Error(
  "the vacuum restarts automatically, because the node's state was replaced or repaired",
);

/** Replaces all files of one node that may hold deleted data. Nothing of it is recorded: after a restart, it must be asked for again. */
export class NodeVacuum {
  readonly #deps: NodeVacuumDeps;
  /** What was deleted up to this entry is gone. */
  #doneIndex = -1;
  /** The entry up to which the last request has asked for that. */
  #wantedIndex = -1;
  /** Whether a request has arrived since the last attempt began. */
  #isDue = false;
  #progress: VacuumProgress = { state: 'done', reason: null };
  /** `BadPages.changes` at the start of the attempt. A restore changes it, too. */
  #changes = 0;

  constructor(deps: NodeVacuumDeps) {
    this.#deps = deps;
  }

  /** Removes what was deleted up to the entry `index`. Unless the request `isNew`, an earlier vacuum may count for it. */
  ask(index: Index, isNew: boolean): VacuumProgress {
    const { core } = this.#deps;
    // Refuse an index beyond the log: the vacuum would wait for that entry, and block all later requests.
    if (core.role === 'leader' && index > core.lastIndex)
      throw new CordwoodError('BAD_OPTION', `the log has no entry ${index}`);
    if (isNew || index > Math.max(this.#wantedIndex, this.#doneIndex)) {
      this.#wantedIndex = Math.max(this.#wantedIndex, index);
      this.#isDue = true;
      if (this.#progress.state !== 'running') void this.#run();
    }
    return this.#progress;
  }

  async #run(): Promise<void> {
    const { logger } = this.#deps;
    try {
      while (this.#isDue)
        await this.#attempt().catch((error: unknown) => {
          if (error !== INTERRUPTED && !(error instanceof UnreadablePage)) throw error;
          this.#isDue = true;
        });
      this.#progress = { state: 'done', reason: null };
      logger.info({ index: this.#doneIndex }, 'vacuum done: deleted data has been removed from the disk');
    } catch (error) {
      this.#progress = { state: 'failed', reason: messageOf(error) };
      if (!this.#deps.loop.stopped) logger.warn({ err: error }, 'vacuum failed');
    }
  }

  async #attempt(): Promise<void> {
    const { core, holds, log, loop, receiver, services, snapshots, state } = this.#deps;
    const { pager } = state;
    let behindMs = loop.now;
    do {
      await this.#pause('the node is catching up, or repairing its data');
      if (state.appliedIndex < this.#wantedIndex) behindMs = loop.now;
      this.#checkLosses(loop.now - behindMs);
    } while (
      state.appliedIndex < this.#wantedIndex ||
      core.installing ||
      core.quarantined ||
      !holds.repair.isIdle
    );
    this.#isDue = false;
    this.#changes = pager.bad.changes;
    const { appliedIndex: index, revision } = state;

    const through = (await log.vacuum(true)) ?? 0;
    const firstFile = await this.#rewritePages();
    await this.#applyEntryAfter(through);
    await this.#retry(() => this.#takeSnapshot());
    for (let last = await log.vacuum(false); last !== null; last = await log.vacuum(false)) {
      this.#check();
      const user = snapshots.dropLogThrough(Math.min(last, log.snapshots.latest!.meta.index));
      await this.#wait(
        user === null ? 'the node is removing its old log' : `${user} still needs the node's old log`,
      );
    }
    while (pager.files?.hasBelow(firstFile) === true || log.snapshots.keepsOlder || receiver.isReceiving)
      await this.#wait("the node's old files are still being sent or removed");
    await this.#retry(() => log.snapshots.removeLeftovers(firstFile));
    await this.#retry(() => this.#deps.environment.recentChanges?.vacuum(revision));
    await this.#retry(() => services.vacuum());
    this.#check();
    // Saved states may have the last copy of lost data, and only now is it certain that no data is lost.
    await this.#retry(() => this.#deps.environment.savedStates?.removeAll());
    this.#doneIndex = index;
  }

  #checkLosses(waitedMs: number): void {
    const { electionTimeoutMs, state } = this.#deps;
    // Wait first: a command that removes the lost data may be in flight.
    if (waitedMs <= electionTimeoutMs) return;
    const lost = [...state.pager.bad.all()].filter(({ missing }) => missing?.isLost === true);
    if (lost.some(({ absence, isCorrupt }) => isCorrupt || absence !== null))
      throw new CordwoodError(
        'DATA_LOST',
        'the node keeps a damaged file because it holds lost data: remove that data first',
      );
    if (lost.length > 0 && waitedMs > UNREAD_TIMEOUTS * electionTimeoutMs)
      throw new CordwoodError(
        'DATA_LOST',
        'the node cannot read some pages: check its disk, and run cordwood explain',
      );
  }

  /** Repeats a step that fails, for as long as a fault of the disk may last. A new vacuum would rewrite everything again. */
  async #retry(step: () => Promise<void> | void): Promise<void> {
    const { loop, state } = this.#deps;
    for (let untilMs = Infinity; ;)
      try {
        await step();
        return;
      } catch (error) {
        this.#check();
        untilMs = Math.min(untilMs, loop.now + FAULT_MS);
        if (error === INTERRUPTED || loop.now >= untilMs || state.pager.room.level !== 'ample') throw error;
        for (let waitedMs = 0; waitedMs < RETRY_MS; waitedMs += POLL_MS)
          await this.#wait(`the node will retry shortly (${messageOf(error)})`);
      }
  }

  async #takeSnapshot(): Promise<void> {
    const { snapshots } = this.#deps;
    while (snapshots.isRunning) await this.#wait('the node is taking a snapshot');
    const { taken, failed } = snapshots.counts;
    while (snapshots.counts.taken === taken) {
      if (snapshots.counts.failed > failed)
        throw new Error("the node's snapshot has failed: see its log output");
      if (!this.#deps.snapshots.isRunning) snapshots.ask('vacuum');
      await this.#wait('the node is taking a snapshot');
    }
  }

  async #rewritePages(): Promise<number> {
    const { loop, runtime, state } = this.#deps;
    const { pager } = state;
    if (pager.files === null) return 0;
    await this.#wait('the node is reading its data');
    const steps = vacuumPages(pager);
    try {
      for (let count = 1, { reads } = pager; ; count++) {
        const { done, value } = steps.next();
        if (done === true) {
          if (value === null) throw INTERRUPTED;
          return value;
        }
        if (value === null && count % STEPS_AT_ONCE > 0 && pager.reads < reads + READS_AT_ONCE) continue;
        // Turns evict what has been loaded, and run the cleaner.
        loop.wake();
        await (value === null && !pager.isBehind
          ? yieldToIo(runtime)
          : this.#pause(value ?? 'the node is waiting for its disk'));
        this.#check();
        ({ reads } = pager);
      }
    } finally {
      steps.return(null);
    }
  }

  /** A continuous backup keeps the last entry that it has shipped, so on an idle cluster, one more must follow. */
  async #applyEntryAfter(index: Index): Promise<void> {
    const { admission, electionTimeoutMs, loop, state } = this.#deps;
    for (let dueMs = 0; state.appliedIndex <= index;) {
      await this.#wait('the node is waiting for a leader');
      if (loop.now < dueMs) continue;
      dueMs = loop.now + electionTimeoutMs;
      const [frame, out] = [new ByteWriter(64), new ByteWriter(64)];
      // No session has this number, so nothing changes.
      encodeCloseSession(frame, 0, Number.MAX_SAFE_INTEGER);
      admission.submit(frame.buffer, 0, frame.position, { out, flush: () => out.clear() });
    }
  }

  async #wait(reason: string): Promise<void> {
    await this.#pause(reason);
    this.#check();
  }

  async #pause(reason: string): Promise<void> {
    const { loop, runtime } = this.#deps;
    this.#progress = { state: 'running', reason };
    await pause(runtime, POLL_MS);
    if (loop.stopped) throw new CordwoodError('SHUTTING_DOWN', STOPPING);
  }

  #check(): void {
    const { core, loop, state } = this.#deps;
    const { bad, failure } = state.pager;
    if (loop.stopped || core.installing || failure !== null || bad.changes !== this.#changes)
      throw INTERRUPTED;
  }
}
