import { copyOf, readU32 } from '../../../protocol/byte-writer.ts';
import { RECORD_HEADER_BYTES, Status } from '../../../protocol/constants.ts';
import type { LoggedCommand } from '../../../protocol/peer/peer-repair.ts';
import { recordBodyBytes, recordKind, recordsIn } from '../../../protocol/record.ts';
import { EntryKind, type Index } from '../../core/types.ts';
import { REFUSALS_LEVEL } from '../../machine/engine-levels.ts';
import type { EntryCache } from '../loop/entry-cache.ts';
import { commandStart } from '../loop/command-start.ts';
import { PREFETCH, READS, TAKES_JOB } from '../../machine/abilities.ts';
import { ask, type Askable, descend } from '../../machine/router.ts';
import type { FailureListener } from '../../machine/sessions/machine-changes.ts';
import type { CommonDeps } from '../common-deps.ts';
import { type BadPage, UnreadablePage } from '../../bytes/paging/bad-pages.ts';
import type { Place } from '../../bytes/paging/pool-content.ts';
import { RefusedKinds } from './refused-kinds.ts';
import { type LogRecord, Rehearsal } from './rehearsal.ts';
import type { Store } from './stores.ts';

/** The most commands that are compared with a refused one, in one turn. */
const MAX_COMPARED = 20_000;
const MAX_READS = 2000;
const MAX_LOADED_BYTES = 4 << 20;
/**
 * Only after so many commands have been undone one by one, others are undone on a forecast. That may be wrong, as for a pop after
 * a push. But thousands of takes from a blocked queue, or of puts on a lost page, would stop the cluster for hours.
 */
const UNDONE_ONE_BY_ONE = 3;

type LostCommandsDeps = Pick<CommonDeps, 'connected' | 'core' | 'log' | 'options' | 'state'> & {
  readonly cache: Pick<EntryCache, 'first' | 'get'>;
  readonly loop: { readonly turns: number };
  readonly pipeline: { readonly batcher: { readonly queuedCommands: number } };
  readonly undoneCommands: { readonly failed: FailureListener };
  readonly pageRepair: {
    readonly isOutOfService: boolean;
    readonly hasAsked: boolean;
    hasRunBeyond(command: LoggedCommand): boolean;
    isOfJob(page: BadPage): boolean;
    missing(): readonly { readonly store: Store; readonly place: Place }[];
  };
};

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
  message: 'the command needs a damaged page, and a member that may have a copy is down',
};
const NOT_ALONE: Objection = {
  ...NOT_REPAIRED,
  message: 'while a member is down, commands that may reach a damaged page run one at a time',
};
const NOT_CAUGHT_UP: Objection = {
  ...NOT_REPAIRED,
  message: 'the command may need a damaged page, and the leader must first apply its log',
};
const SUSPECT: Objection = {
  status: Status.refused,
  code: 'BUSY',
  message:
    'this operation is suspended for a while, because it keeps needing lost data: run `cordwood explain`',
};
const REFUSAL: Objection = {
  status: Status.refused,
  code: 'DATA_LOST',
  message: 'the last such command needed data that no running node can read; `cordwood explain` names it',
};

/**
 * Keeps commands out of the log that need lost data: those of which the leader can tell, and for a while the repeats of one that
 * was refused. Each would cost all nodes a rewind.
 */
export class LostCommands {
  readonly #deps: LostCommandsDeps;
  readonly #kinds: RefusedKinds;
  /** How many commands have been refused in the entries of one term. */
  #refusals = { term: 0, count: 0 };
  /** Records from the entry `first` on, which the cache lacks after a restart. Null while they are being read. */
  #loaded: { readonly first: Index; bytes: Uint8Array | null } | undefined;
  /** The last command that has held this node up, with its bytes if no forecast has told of that. */
  #culprit: {
    readonly command: LoggedCommand;
    readonly page: BadPage;
    readonly isForeseen: boolean;
    unforeseen: Uint8Array | null;
  } | null = null;
  #damage = { changes: -1, untilMs: 0, byPart: new Map<Askable, Place[]>() };
  /** The command in flight that must run alone: the turn that admitted it, and an entry that is not before its own. */
  #lone: { readonly turn: number; index: Index } | null = null;

  constructor(deps: LostCommandsDeps) {
    this.#deps = deps;
    this.#kinds = new RefusedKinds(deps);
    const { state } = deps;
    state.whenFailed((status, bytes, start, end) => {
      deps.undoneCommands.failed(status, bytes, start, end);
      // A restored cluster repeats old refusals, although it may have the data.
      const isAgreed = state.refused[0]?.index === state.appliedIndex;
      const isAmended = state.amended.has(state.appliedIndex) && state.pager.bad.count > 0;
      if (status !== Status.refused || !(isAgreed || isAmended)) return;
      const term = deps.core.termAt(state.appliedIndex);
      if (isAgreed)
        this.#refusals = { term, count: term === this.#refusals.term ? this.#refusals.count + 1 : 1 };
      this.#loaded = undefined;
      const culprit = this.#culprit;
      if (culprit?.command.index !== state.appliedIndex || culprit.unforeseen === null) return;
      this.#kinds.add(culprit.unforeseen, culprit.page, culprit.isForeseen);
      culprit.unforeseen = null;
    });
  }

  get isEmpty(): boolean {
    return this.#kinds.expire() && this.#deps.state.pager.bad.count === 0;
  }

  /** Called while the state is that before a command whose page nobody supplies. If forecasts work for it, its kind is innocent. */
  standsBefore(command: LoggedCommand, page: BadPage): void {
    if (this.#culprit?.command === command || !this.#load(command.index)) return;
    const { bytes } =
      [...this.#commandsIn(command.index, command.index)].find(({ offset }) => offset === command.offset) ??
      {};
    const isForeseen = bytes !== undefined && this.#forecast(bytes, 0, bytes.length, false) !== null;
    const isInnocent = bytes === undefined || (isForeseen && this.#kinds.excuse(bytes));
    this.#culprit = { command, page, isForeseen, unforeseen: isInnocent ? null : copyOf(bytes) };
  }

  objectionTo(bytes: Uint8Array, start: number, end: number): Objection | null {
    const { core, pageRepair, state } = this.#deps;
    const objection = this.#judge(bytes, start, end);
    // This may be a retry, whose first copy is in the log and may yet run. Its client would never get the popped value.
    const isBehind = pageRepair.isOutOfService || state.appliedIndex < core.termStartIndex;
    return objection?.status === Status.refused && isBehind ? NOT_CAUGHT_UP : objection;
  }

  #judge(bytes: Uint8Array, start: number, end: number): Objection | null {
    const { connected, core, loop, options, state } = this.#deps;
    this.#followLone();
    const forecast = this.#forecast(bytes, start, end, true);
    const page = forecast === 'alone' ? null : forecast;
    if (page?.missing?.isLost === true) return { ...REFUSAL, message: page.missing.text };
    if (forecast !== null && core.config.members.some(({ id }) => id !== options.id && !connected.has(id))) {
      // After the status `busy`, the client would repeat the whole command until the member is back.
      if (page?.missing && ask(state.machine, TAKES_JOB, bytes, start, end) === true)
        return { status: Status.refused, code: 'BUSY', message: page.missing.text };
      if (page !== null) return NOT_REPAIRED;
      if (this.#lone !== null || state.appliedIndex < core.termStartIndex) return NOT_ALONE;
      this.#lone = { turn: loop.turns, index: Infinity };
    }
    const reason = this.#kinds.keepsOut(bytes.subarray(start, end));
    return reason && (reason === 'kind' ? REFUSAL : SUSPECT);
  }

  #followLone(): void {
    const { core, loop, pipeline, state } = this.#deps;
    const lone = this.#lone;
    if (lone === null) return;
    if (loop.turns > lone.turn && pipeline.batcher.queuedCommands === 0)
      lone.index = Math.min(lone.index, core.lastIndex);
    if (state.appliedIndex >= lone.index) this.#lone = null;
  }

  #damageOf(part: Askable): readonly Place[] {
    const { options, pageRepair, state } = this.#deps;
    const [{ changes }, now] = [state.pager.bad, options.runtime.now()];
    // An error of the disk counts once it has lasted.
    if (changes !== this.#damage.changes || now >= this.#damage.untilMs) {
      const byPart = new Map<Askable, Place[]>();
      for (const { store, place } of pageRepair.missing()) {
        const { machine } = store.part;
        if (!byPart.has(machine)) byPart.set(machine, []);
        byPart.get(machine)!.push(place);
      }
      this.#damage = { changes, untilMs: now + options.heartbeatMs, byPart };
    }
    return this.#damage.byPart.get(part) ?? [];
  }

  /** Returns the last committed entry in this node's log; 0 if it may have answered a command after this one. */
  unansweredThrough(command: LoggedCommand): Index {
    const { core, log, options, pageRepair } = this.#deps;
    const { hardState, lastIndex } = log.recovery;
    // A leader may answer an entry that only its followers have stored.
    const mayHaveLed = core.termAt(command.index) < hardState.term + (hardState.vote === options.id ? 1 : 0);
    if (command.index <= lastIndex || mayHaveLed || pageRepair.hasRunBeyond(command)) return 0;
    return Math.min(core.commitIndex, core.lastIndex);
  }

  /** See `RepairNotice.termEnd`. A leader that restarts or rewinds ends its term, so later entries have not been answered. */
  termEnd(index: Index): Index {
    const { core } = this.#deps;
    const term = core.termAt(index);
    for (let last = Math.min(core.commitIndex, core.lastIndex); index < last;) {
      const middle = Math.ceil((index + last) / 2);
      if (core.termAt(middle) === term) index = middle;
      else last = middle - 1;
    }
    return index;
  }

  /**
   * Like `repeatsOf`, for commands that may have been answered: up to `most` that will probably fail, too. Being of one kind is
   * not enough here, or a lost page of a queue's keys would undo all its pushes. Null: ask again.
   */
  doomedAfter(
    index: Index,
    offsets: readonly number[],
    through: Index,
    most: number,
  ): LoggedCommand[] | null {
    const { core, pageRepair, state } = this.#deps;
    const { term, count } = this.#refusals;
    if (term !== core.termAt(index) || count < UNDONE_ONE_BY_ONE) return [];
    if (!this.#load(index)) return null;
    const rehearsal = new Rehearsal(state, this.#recordsFrom(index), offsets);
    // It would end at the first page that has no outcome yet.
    if (!rehearsal.isOver && !(pageRepair.hasAsked || state.pager.bad.isFull)) return null;
    /** The topics with a command that may run, and make way for later ones. */
    const changed = new Set<number | null>();
    const doomed: LoggedCommand[] = [];
    for (const { bytes, isRepeat, isDoomed, ...command } of this.#following(
      index,
      offsets,
      through,
      rehearsal,
    )) {
      const topic = state.topicOf(bytes, 0, bytes.length);
      const page = changed.has(topic) ? null : this.#lostPageOf(bytes);
      const needsLost = page !== null && !pageRepair.isOfJob(page);
      if (isDoomed ?? (needsLost || (isRepeat && (topic === null || state.stock(bytes) !== null))))
        doomed.push(command);
      else if (topic !== null) changed.add(topic);
      if (doomed.length === most) break;
    }
    return doomed;
  }

  /**
   * Returns up to `most` committed commands that follow those at `offsets` of the entry `index`, and that the leader would now keep out.
   * They were in the log before anybody knew of the loss, such as a take of each worker. All members have the entries up to `through`:
   * in a cluster that is recovered from a shorter log, the refusals would hit other commands. Null: ask again.
   */
  repeatsOf(index: Index, offsets: readonly number[], through: Index, most: number): LoggedCommand[] | null {
    // A command whose page has no outcome yet would cost all nodes another rewind.
    const { pageRepair, state } = this.#deps;
    if (!this.#load(index) || !(pageRepair.hasAsked || state.pager.bad.isFull)) return null;
    const rehearsal = new Rehearsal(state, this.#recordsFrom(index), offsets);
    const repeats: LoggedCommand[] = [];
    for (const { bytes, isRepeat, isDoomed, ...command } of this.#following(
      index,
      offsets,
      through,
      rehearsal,
    )) {
      if (
        isDoomed ??
        ((isRepeat && this.#culprit?.unforeseen !== null) ||
          this.#kinds.isSuspect(bytes) ||
          this.#lostPageOf(bytes) !== null)
      )
        repeats.push(command);
      if (repeats.length === most) break;
    }
    return repeats;
  }

  #lostPageOf(command: Uint8Array): BadPage | null {
    const page = this.#forecast(command, 0, command.length, false);
    return page !== 'alone' && page?.missing?.isLost === true ? page : null;
  }

  *#following(
    index: Index,
    offsets: readonly number[],
    through: Index,
    rehearsal: Rehearsal,
  ): Generator<Command & { isRepeat: boolean; isDoomed: boolean | undefined }, void> {
    if (this.#deps.state.engineLevel < REFUSALS_LEVEL) return;
    // A member has answered the commands before the one at which it stands.
    const lastOffset = Math.max(...offsets);
    const kinds = new Set<string>();
    const { pager } = this.#deps.state;
    const lastRead = pager.reads + MAX_READS;
    const { electionTimeoutMs, runtime } = this.#deps.options;
    const untilMs = runtime.now() + electionTimeoutMs / 4;
    let compared = 0;
    for (const command of this.#commandsIn(index, through)) {
      // Each forecast may wait for the disk, and this node must not miss its heartbeats.
      if (
        compared++ === MAX_COMPARED ||
        pager.reads > lastRead ||
        (!rehearsal.isOver && runtime.now() > untilMs) ||
        (command.index > index && kinds.size === 0)
      )
        return;
      const kind = this.#kinds.kindOf(command.bytes);
      if (command.index === index && offsets.includes(command.offset)) kinds.add(kind);
      else if (command.index > index || command.offset > lastOffset)
        yield { ...command, isRepeat: kinds.has(kind), isDoomed: rehearsal.isDoomed(command) };
    }
  }

  /** Returns whether the records from the entry `first` on have been read. Without them, each repeat is refused by itself. */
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

  *#recordsFrom(index: Index): Generator<LogRecord, void> {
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
        next = at + 4 + readU32(bytes, at);
        const start = commandStart(bytes, at, next);
        if (start >= 0) yield { index, offset: at - body, bytes: bytes.subarray(start, next) };
      }
    }
  }

  /** Returns a bad page that the command would need if it ran now; null if there is none, or its part cannot tell. See `READS`. */
  #forecast(bytes: Uint8Array, start: number, end: number, isNew: boolean): BadPage | 'alone' | null {
    const { core, state } = this.#deps;
    const { machine, pager } = state;
    if (pager.bad.count === 0 || pager.failure !== null || core.installing) return null;
    let page: BadPage | undefined;
    try {
      const damage = isNew ? this.#damageOf(descend(machine, READS, bytes, start, end).machine) : undefined;
      if (ask(machine, READS, bytes, start, end, damage) === 'alone') return 'alone';
      // For a user's commands, a prefetch only guesses the keys.
      if (descend(machine, PREFETCH, bytes, start, end).machine.isStable === true)
        pager.prefetch(
          () => ask(machine, PREFETCH, bytes, start, end),
          (address) => (page ??= pager.bad.at(address)),
        );
    } catch (error) {
      if (error instanceof UnreadablePage) return error.page;
      // A forecast is optional, and its bytes are a client's. If the pager has failed, the next turn stops the node.
      if (error !== pager.failure) this.#deps.options.logger.debug({ err: error }, 'a forecast has failed');
    }
    return page ?? null;
  }
}
