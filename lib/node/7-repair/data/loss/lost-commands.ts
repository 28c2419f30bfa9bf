import { copyOf } from '../../../../../protocol/byte-writer.ts';
import { frameEnd, nonEmptyCommandStart } from '../../../../../protocol/client/write-frame.ts';
import { RECORD_HEADER_BYTES, Status } from '../../../../../protocol/constants.ts';
import type { LoggedCommand } from '../../../../../protocol/peer/peer-repair.ts';
import { recordBodyBytes, recordKind, recordsIn } from '../../../../../protocol/record.ts';
import { EntryKind, type Index } from '../../../../core/types.ts';
import { REFUSALS_LEVEL } from '../../../../machine/engine-levels.ts';
import type { CommandCheck } from '../../../0-base/holds/node-hold.ts';
import type { EntryCache } from '../../../2-batch-writes/entry-cache.ts';
import { askLoss, type Askable } from '../../../../machine/router.ts';
import type { CommonDeps } from '../../../1-sensors/common-deps.ts';
import type { BadPage } from '../../../../bytes/paging/bad-pages.ts';
import type { Place } from '../../../../bytes/paging/pool-content.ts';
import type { PageFetch } from '../pages/page-fetch.ts';
import type { RepairState } from '../next-step.ts';
import { forecast } from './forecast.ts';
import { PausedOperations } from './paused-operations.ts';

/** The most commands that are compared with a refused one, in one turn. */
const MAX_COMPARED = 20_000;
const MAX_READS = 2000;
const MAX_LOADED_BYTES = 4 << 20;

export type LostCommandsDeps = Pick<
  CommonDeps,
  'connected' | 'core' | 'holds' | 'log' | 'options' | 'state'
> & {
  readonly cache: Pick<EntryCache, 'first' | 'get'>;
};

/** What `PageRepair` knows about the damaged pages. */
interface RepairProgress {
  readonly fetch: PageFetch;
  readonly isOutOfService: boolean;
  readonly reason: string;
  readonly state: RepairState;
}

interface Command extends LoggedCommand {
  readonly bytes: Uint8Array;
}

interface Objection {
  readonly status: Status;
  readonly code: 'DATA_LOST' | 'BUSY';
  readonly message: string;
}

const NOT_REPAIRED: Objection = {
  status: Status.busy,
  code: 'BUSY',
  message:
    'the command needs a damaged page, and a member that may have a copy is down: start all members, and retry',
};
const NOT_CAUGHT_UP: Objection = {
  ...NOT_REPAIRED,
  message: 'the command may need a damaged page, and the leader must first apply its log: retry shortly',
};
const PAUSED: Objection = {
  status: Status.refused,
  code: 'BUSY',
  message:
    'this operation is temporarily suspended, because an earlier call needed lost data: run `cordwood explain`',
};
const REFUSAL: Objection = {
  status: Status.refused,
  code: 'DATA_LOST',
  message:
    'the last command of this kind needed data that no running node can read; `cordwood explain` identifies that data',
};

/**
 * Keeps commands that need lost data out of the log, because each would force all nodes to reload their state. The leader
 * refuses a command if `forecast` predicts that it reads a lost page and, for a while, if it repeats a refused command.
 */
export class LostCommands {
  readonly #deps: LostCommandsDeps;
  readonly #pageRepair: RepairProgress;
  readonly #pauses: PausedOperations;
  /** Records from the entry `first` on, which the cache lacks after a restart. Null while they are being read. */
  #loaded: { readonly first: Index; bytes: Uint8Array | null } | undefined;
  /** The last command that blocked this node. `unforeseen` holds its bytes if `forecast` did not predict that. */
  #blocker: {
    readonly command: LoggedCommand;
    readonly page: BadPage;
    unforeseen: Uint8Array | null;
  } | null = null;
  #damage = { changes: -1, untilMs: 0, byPart: new Map<Askable, Place[]>() };

  constructor(deps: LostCommandsDeps, pageRepair: RepairProgress) {
    this.#deps = deps;
    this.#pageRepair = pageRepair;
    this.#pauses = new PausedOperations(deps, pageRepair);
    const { state } = deps;
    state.whenFailed((status) => {
      // A restored cluster repeats old refusals, although it may have the data. Only a newly agreed refusal
      // starts a pause.
      if (status !== Status.refused || state.refusals.agreed[0]?.index !== state.appliedIndex) return;
      this.#loaded = undefined;
      const blocker = this.#blocker;
      if (blocker?.command.index !== state.appliedIndex || blocker.unforeseen === null) return;
      this.#pauses.add(blocker.unforeseen, blocker.page);
      blocker.unforeseen = null;
    });
    const check: CommandCheck = (bytes, start, end) => this.objectionTo(bytes, start, end);
    deps.holds.register({ name: 'lost data', commandCheck: () => (this.isEmpty ? null : check) });
  }

  get isEmpty(): boolean {
    return this.#pauses.expire() && this.#deps.state.pager.bad.count === 0;
  }

  /** Called while the node is blocked before `command`, because no member can supply `page`. */
  blockedAt(command: LoggedCommand, page: BadPage): void {
    if (this.#blocker?.command === command || !this.#load(command.index)) return;
    const { bytes } =
      [...this.#commandsIn(command.index, command.index)].find(({ offset }) => offset === command.offset) ??
      {};
    const isForeseen = bytes === undefined || forecast(this.#deps.state, bytes) !== null;
    this.#blocker = { command, page, unforeseen: isForeseen ? null : copyOf(bytes) };
  }

  objectionTo(bytes: Uint8Array, start: number, end: number): Objection | null {
    const { core, state } = this.#deps;
    if (this.#pageRepair.state === 'needs an operator')
      return { ...NOT_REPAIRED, message: this.#pageRepair.reason };
    const objection = this.#judge(bytes.subarray(start, end));
    // The command may be a retry whose first copy is in the log and may yet run. After a final refusal, its
    // client would never get the value that the first copy pops.
    const isBehind = this.#pageRepair.isOutOfService || state.appliedIndex < core.termStartIndex;
    return objection?.status === Status.refused && isBehind ? NOT_CAUGHT_UP : objection;
  }

  #judge(command: Uint8Array): Objection | null {
    const { connected, core, options, state } = this.#deps;
    const page = core.installing ? null : forecast(state, command, (part) => this.#damageOf(part));
    if (page?.missing?.isLost === true) return { ...REFUSAL, message: page.missing.text };
    if (page !== null && core.config.members.some(({ id }) => id !== options.id && !connected.has(id))) {
      // After the status `busy`, the client would repeat the whole command until the member is back.
      if (page.missing && askLoss(state.machine, 'takesJob', command, 0, command.length) === true)
        return { status: Status.refused, code: 'BUSY', message: page.missing.text };
      return NOT_REPAIRED;
    }
    const reason = this.#pauses.keepsOut(command);
    return reason && (reason === 'repeat' ? REFUSAL : PAUSED);
  }

  #damageOf(part: Askable): readonly Place[] {
    const { options, state } = this.#deps;
    const [{ changes }, now] = [state.pager.bad, options.runtime.now()];
    // The list also expires with time, because a read error begins to count once it has persisted.
    if (changes !== this.#damage.changes || now >= this.#damage.untilMs) {
      const byPart = new Map<Askable, Place[]>();
      for (const { store, place } of this.#pageRepair.fetch.missing()) {
        const { machine } = store.part;
        if (!byPart.has(machine)) byPart.set(machine, []);
        byPart.get(machine)!.push(place);
      }
      this.#damage = { changes, untilMs: now + options.heartbeatMs, byPart };
    }
    return this.#damage.byPart.get(part) ?? [];
  }

  /**
   * Returns up to `most` committed commands that follow the commands at `offsets` of the entry `index`, and
   * that the leader would now reject. They entered the log before the loss was known, for example one take
   * from each worker. The search ends at `through`, which all members have: in a cluster that is recovered
   * from a shorter log, later refusals would hit other commands. Returns null if the caller must try again
   * later.
   */
  repeatsOf(index: Index, offsets: readonly number[], through: Index, most: number): LoggedCommand[] | null {
    // A command whose page has no outcome yet would cost all nodes another rewind.
    const { state } = this.#deps;
    if (!this.#load(index) || !(this.#pageRepair.fetch.isDone || state.pager.bad.isFull)) return null;
    if (state.engineLevel < REFUSALS_LEVEL) return [];
    // A member may have answered the commands before the one at which it is blocked.
    const lastOffset = Math.max(...offsets);
    const lastRead = state.pager.reads + MAX_READS;
    const kinds = new Set<string>();
    const repeats: LoggedCommand[] = [];
    let compared = 0;
    for (const { bytes, ...command } of this.#commandsIn(index, through)) {
      // Each forecast may wait for the disk, and this node must not miss its heartbeats.
      if (repeats.length === most || compared++ === MAX_COMPARED || state.pager.reads > lastRead) break;
      if (command.index > index && kinds.size === 0) break;
      const kind = this.#pauses.has(bytes)
        ? this.#pauses.operationOf(bytes)
        : this.#pauses.repeatKeyOf(bytes);
      if (command.index === index && command.offset <= lastOffset) {
        if (offsets.includes(command.offset)) kinds.add(kind);
        continue;
      }
      const isPaused = kinds.has(kind) && this.#blocker?.unforeseen !== null;
      if (isPaused || forecast(state, bytes)?.missing?.isLost === true) repeats.push(command);
    }
    return repeats;
  }

  /**
   * Starts to read the records from the entry `first` on, and returns whether that has finished. If the read
   * fails, each repeated command needs a separate refusal.
   */
  #load(first: Index): boolean {
    const { cache, log } = this.#deps;
    if (cache.get(first) !== undefined) return true;
    if (this.#loaded?.first === first) return this.#loaded.bytes !== null;
    const loaded = (this.#loaded = { first, bytes: null as Uint8Array | null });
    log.read(first, Math.min(this.#deps.core.commitIndex, cache.first - 1), MAX_LOADED_BYTES).then(
      ({ bytes }) => (loaded.bytes = bytes),
      () => (loaded.bytes = new Uint8Array(0)),
    );
    return false;
  }

  *#recordsFrom(index: Index): Generator<{ index: Index; bytes: Uint8Array; offset: number }, void> {
    const bytes = (this.#loaded?.first === index ? this.#loaded.bytes : null) ?? new Uint8Array(0);
    for (const offset of recordsIn(bytes)) yield { index: index++, bytes, offset };
    for (let record; (record = this.#deps.cache.get(index)) !== undefined; index++)
      yield { index, bytes: record.slab.bytes, offset: record.offset };
  }

  *#commandsIn(first: Index, last: Index): Generator<Command, void> {
    for (const { index, bytes, offset } of this.#recordsFrom(first)) {
      if (index > last) return;
      if (recordKind(bytes, offset) !== EntryKind.batch) continue;
      const body = offset + RECORD_HEADER_BYTES;
      const end = body + recordBodyBytes(bytes, offset);
      for (let at = body, next: number; at < end; at = next) {
        next = frameEnd(bytes, at);
        const start = nonEmptyCommandStart(bytes, at, next);
        if (start >= 0) yield { index, offset: at - body, bytes: bytes.subarray(start, next) };
      }
    }
  }
}
