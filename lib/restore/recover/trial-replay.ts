import { nonEmptyCommandStart } from '../../../protocol/client/write-frame.ts';
import { Status } from '../../../protocol/constants.ts';
import { messageOf } from '../../../protocol/errors.ts';
import type { LoggedCommand } from '../../../protocol/peer/peer-repair.ts';
import { recordsIn } from '../../../protocol/record.ts';
import type { BadPage } from '../../bytes/paging/bad-pages.ts';
import { UsageError } from '../../command-line/exit-codes.ts';
import type { Index } from '../../core/types.ts';
import type { SalvagedLog } from '../../log/directory/salvage-log.ts';
import type { Disk } from '../../log/disk/disk.ts';
import type { LogSlice } from '../../log/log-store.ts';
import { LOSS } from '../../machine/abilities.ts';
import { REFUSALS_LEVEL } from '../../machine/engine-levels.ts';
import { SKIPS_IDS, SKIPS_LOST_VALUES } from '../../machine/sessions/refusals.ts';
import { ReplicatedState } from '../../machine/sessions/replicated-state.ts';
import type { StateMachine } from '../../machine/state-machine.ts';
import { isOfTick } from '../../machine/timer-pauses.ts';
import { applyRecord } from '../../node/3-apply-writes/apply/applier.ts';
import { amendmentsIn, refusedBy } from '../../node/7-repair/data/loss/amendments.ts';
import { positionOf } from '../../node/7-repair/data/loss/answered-commands.ts';
import { forecast } from '../../node/7-repair/data/loss/forecast.ts';
import { processLimitBytes } from '../../node/0-base/process-memory/memory-limits.ts';
import { SERVER_MACHINE } from '../../util/default-machine.ts';
import { standInsFor } from './lost-entries.ts';
import { placesIn, withSnapshot } from './lost-pages.ts';

/**
 * The share of the process's memory limit that the replay may use. The old directory must not change, so all
 * pages that the log touches stay in memory.
 */
const MEMORY_SHARE = 1 / 2;
const LEAST_MEMORY_BYTES = 2 ** 31;
/** An offset at which no frame can begin. It gives an entry a list of refusals, without which `screen` is not called. */
const NO_FRAME = 4;

/** A command that has no effect in the recovered cluster. */
export interface DroppedCommand {
  readonly index: Index;
  readonly timeMs: number;
  /** `fails`: the command fails after an earlier loss, and may have failed originally too. `timers` are only postponed. */
  readonly why: 'needs lost data' | 'fails' | 'timers';
  readonly bytes: Uint8Array;
}

/** What a recovery from one directory gives up. */
export interface Trial {
  /** The commands that need lost pages, and the first entry that lacks a command; `Infinity` if none does. */
  readonly refused: readonly LoggedCommand[];
  readonly firstLoss: Index;
  /** The entry at which the directory's own node would wait for an operator; `Infinity` if there is none. */
  readonly blockedAt: Index;
  readonly dropped: readonly DroppedCommand[];
  /** Whether the numbers in these commands are those of the built-in operations. */
  readonly isBuiltIn?: boolean;
  /** Why the log could not be replayed, so that these lists are empty; null if it was. */
  readonly obstacle: string | null;
  /** Whether the log may have commands that need lost pages, which that obstacle has hidden. The new nodes would wait at them. */
  readonly mayWait?: boolean;
}

/** Replays the log of a stopped node in memory, to find the commands that a recovery drops. */
export async function tryReplay(
  disk: Disk,
  log: SalvagedLog,
  makeMachine: () => Promise<StateMachine>,
): Promise<Trial> {
  const firstLoss = log.lost[0]?.first ?? Infinity;
  const nothing: Trial = { refused: [], firstLoss, blockedAt: Infinity, dropped: [], obstacle: null };
  if (log.lostPlaces === 0 && firstLoss === Infinity) return nothing;
  const snapshot = log.report.snapshots.find((each) => each.snapshot?.meta.index === log.committedIndex);
  try {
    const replay = new Replay(log, firstLoss);
    // A command that meets a bad page leaves the state half changed, so the replay restarts without it.
    for (;;) {
      const state = new ReplicatedState(await makeMachine());
      const run = (): Trial | null => replay.run(state);
      const trial =
        snapshot === undefined ? run() : await withSnapshot(state, disk, log.report.path, snapshot, run);
      if (trial !== null) return trial;
    }
  } catch (error) {
    // A read that may succeed next time is no reason to give up the list.
    if (error instanceof UsageError || (error instanceof Error && 'syscall' in error)) throw error;
    return { ...nothing, obstacle: messageOf(error), mayWait: log.lostPlaces > 0 };
  }
}

const recordOf = ({ file, position }: BadPage): string => `${file.number} ${position}`;

/** Remembers from one run to the next which commands cannot run. */
class Replay {
  readonly #entries: () => Iterable<LogSlice>;
  readonly #amended: ReadonlyMap<Index, readonly LoggedCommand[]>;
  readonly #maxMemoryBytes = Math.max(LEAST_MEMORY_BYTES, MEMORY_SHARE * processLimitBytes());
  readonly #refused = new Map<Index, number[]>();
  /**
   * The lost records that have already stopped a command. Later commands that are forecast to need them are
   * refused at once, which saves a replay for each.
   */
  readonly #inTheWay = new Set<string>();
  #last: LoggedCommand = { index: 0, offset: 0 };
  #firstLoss: Index;
  #blockedAt: Index = Infinity;
  /**
   * From this index on, entries are applied without the lost job bodies, as the new nodes will agree to do
   * automatically.
   */
  #skipsValuesFrom: Index = Infinity;

  constructor(log: SalvagedLog, firstLoss: Index) {
    const end = { first: log.lastIndex + 1, last: log.lastIndex, bytes: new Uint8Array(0) };
    const beginning = log.beginning(log.hardState, end, standInsFor(log));
    this.#entries = () => beginning.entries();
    this.#amended = refusedBy(amendmentsIn(this.#entries()));
    this.#firstLoss = firstLoss;
  }

  /** Returns null if another run is needed. */
  run(state: ReplicatedState): Trial | null {
    const { pager } = state;
    const bodies = new Set<BadPage>();
    for (const found of placesIn(state))
      if (found?.place.span && found.store.part.machine[LOSS]?.skipsValues?.(found.place.owner) === true)
        bodies.add(found.page);
    // The new directory has zeros where the files of the old one end, or are missing.
    for (const page of pager.bad.all())
      [page.isCorrupt, page.missing] = [true, { text: 'lost', isLost: true }];
    const dropped: DroppedCommand[] = [];
    const list = (why: DroppedCommand['why'], bytes: Uint8Array): void =>
      void dropped.push({
        index: state.appliedIndex,
        timeMs: state.timeMs,
        why,
        bytes: Uint8Array.from(bytes),
      });
    state.whenFailed((status, bytes, start, end) => {
      if (state.appliedIndex >= this.#firstLoss)
        list(status === Status.refused ? 'needs lost data' : 'fails', bytes.subarray(start, end));
    });
    state.screenWith((frame, offset) => this.#screen(state, frame, offset));
    try {
      for (const { bytes } of this.#entries())
        for (const at of recordsIn(bytes)) {
          const index = state.appliedIndex + 1;
          state.refusals.amended = new Map([[index, this.#listOf(index)]]);
          applyRecord(state, index, bytes, at, []);
          // Only a backup needs the refusals of past entries.
          state.refusals.recorded = {
            ...state.refusals.recorded,
            commands: state.refusals.recorded.commands.filter((each) => each.index > index),
          };
          if (this.#refused.get(index)?.some(isOfTick)) list('timers', new Uint8Array(0));
          if (pager.memoryBytes > this.#maxMemoryBytes)
            throw new Error('the replay needs a host with more memory');
        }
    } catch (error) {
      if (pager.lost === null || !this.#getPast(state, pager.lost, bodies.has(pager.lost))) throw error;
      return null;
    }
    const refused = [...this.#refused].flatMap(([index, offsets]) =>
      offsets.map((offset) => ({ index, offset })),
    );
    const isBuiltIn = state.machine.name === SERVER_MACHINE;
    return {
      refused,
      firstLoss: this.#firstLoss,
      blockedAt: this.#blockedAt,
      dropped,
      isBuiltIn,
      obstacle: null,
    };
  }

  #listOf(index: Index): LoggedCommand[] {
    const offsets = [NO_FRAME, ...(this.#refused.get(index) ?? [])];
    if (index === this.#firstLoss) offsets.push(SKIPS_IDS);
    if (index >= this.#skipsValuesFrom) offsets.push(SKIPS_LOST_VALUES);
    return [...(this.#amended.get(index) ?? []), ...offsets.map((offset) => ({ index, offset }))];
  }

  #screen(state: ReplicatedState, frame: Uint8Array, offset: number): boolean {
    const start = nonEmptyCommandStart(frame, 0, frame.length);
    if (start < 0 || this.#inTheWay.size === 0 || !this.#isNew(state.appliedIndex, offset)) return false;
    state.pager.isChanging = false;
    const page = forecast(state, frame.subarray(start));
    state.pager.isChanging = true;
    if (page === null || !this.#inTheWay.has(recordOf(page))) return false;
    this.#refuse(state.appliedIndex, offset);
    return true;
  }

  /**
   * Whether no earlier run has got past this command. A command that has already run needs no forecast, which
   * might be wrong.
   */
  #isNew(index: Index, offset: number): boolean {
    return (index - this.#last.index || offset - positionOf(this.#last.offset)) >= 0;
  }

  /** Decides how the next run gets past the command that has met `page`. Returns false if there is no way. */
  #getPast(state: ReplicatedState, page: BadPage, isBody: boolean): boolean {
    const { appliedIndex: index, failedOffset: offset } = state;
    const skips = isBody && !state.skipsLostValues && state.engineLevel >= REFUSALS_LEVEL;
    if (!skips || page.absence !== null) this.#blockedAt = Math.min(this.#blockedAt, index);
    if (skips) this.#skipsValuesFrom = index;
    else if (offset < 0 || this.#refused.get(index)?.includes(offset)) return false;
    else this.#refuse(index, offset);
    if (!isBody) this.#inTheWay.add(recordOf(page));
    return true;
  }

  #refuse(index: Index, offset: number): void {
    if (!this.#refused.has(index)) this.#refused.set(index, []);
    this.#refused.get(index)!.push(offset);
    this.#firstLoss = Math.min(this.#firstLoss, index);
    this.#last = { index, offset };
  }
}
