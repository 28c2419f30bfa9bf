import { createHash } from 'node:crypto';
import { readU32 } from '../../../protocol/byte-writer.ts';
import { RECORD_HEADER_BYTES, Status } from '../../../protocol/constants.ts';
import type { LoggedCommand } from '../../../protocol/peer/peer-repair.ts';
import { recordBodyBytes, recordKind } from '../../../protocol/record.ts';
import { EntryKind, type Index } from '../../core/types.ts';
import { REFUSALS_LEVEL } from '../../machine/engine-levels.ts';
import type { EntryCache } from '../loop/entry-cache.ts';
import { commandStart } from '../loop/command-start.ts';
import { headerBytes, msgpackEnd } from '../../bytes/msgpack-in-place.ts';
import { PREFETCH, READS, TOPIC_OF } from '../../machine/abilities.ts';
import { ask, descend } from '../../machine/router.ts';
import type { CommonDeps } from '../common-deps.ts';
import { type BadPage, UnreadablePage } from '../../bytes/paging/bad-pages.ts';

/** In election timeouts: how long commands like one that was refused are kept out of the log. */
const KEPT_OUT = 20;
const MAX_KINDS = 1000;
/** The most commands that are compared with a refused one, in one turn. */
const MAX_COMPARED = 20_000;

type LostCommandsDeps = Pick<CommonDeps, 'connected' | 'core' | 'log' | 'options' | 'state'> & {
  readonly cache: Pick<EntryCache, 'get'>;
  readonly undoneCommands: { refused(command: Uint8Array): void };
  readonly pageRepair: { readonly isOutOfService: boolean; hasRunBeyond(command: LoggedCommand): boolean };
};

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
const REFUSAL: Objection = {
  status: Status.refused,
  code: 'DATA_LOST',
  message:
    'a moment ago, such a command needed data that is damaged on all nodes; `cordwood explain` names it',
};

/**
 * Keeps commands out of the log that need lost data: those of which the leader can tell, and for a while the repeats of one that
 * was refused. Each would cost all nodes a rewind, and while a member is down, nothing after it could be applied.
 */
export class LostCommands {
  readonly #deps: LostCommandsDeps;
  /** Until when each kind is kept out, the earliest first. */
  readonly #kinds = new Map<string, number>();
  /** How many pages were bad at the last refusal. If one has gone since, the commands may run now. */
  #badPages = 0;
  /** The same for `ReplicatedState.setAside`. */
  #setAside = 0;

  constructor(deps: LostCommandsDeps) {
    this.#deps = deps;
    const { options, state } = deps;
    state.whenRefused((command) => {
      deps.undoneCommands.refused(command);
      const kind = this.#kindOf(command, 0, command.length);
      this.#kinds.delete(kind);
      if (this.#kinds.size < MAX_KINDS)
        this.#kinds.set(kind, options.runtime.now() + KEPT_OUT * options.electionTimeoutMs);
      this.#badPages = state.pager.bad.count;
      this.#setAside = state.setAside;
    });
  }

  get isEmpty(): boolean {
    const { options, state } = this.#deps;
    if (this.#kinds.size === 0) return state.pager.bad.count === 0;
    if (state.setAside !== this.#setAside) this.#kinds.clear();
    for (const [kind, untilMs] of this.#kinds) {
      if (options.runtime.now() < untilMs && state.pager.bad.count >= this.#badPages) break;
      this.#kinds.delete(kind);
    }
    return this.#kinds.size === 0 && state.pager.bad.count === 0;
  }

  objectionTo(bytes: Uint8Array, start: number, end: number): Objection | null {
    const { connected, core, options } = this.#deps;
    const page = this.#badPageOf(bytes, start, end);
    if (page?.missing?.isLost === true) return { ...REFUSAL, message: page.missing.text };
    if (page !== null && core.config.members.some(({ id }) => id !== options.id && !connected.has(id)))
      return NOT_REPAIRED;
    return this.#kinds.size > 0 && this.#kinds.has(this.#kindOf(bytes, start, end)) ? REFUSAL : null;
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

  /**
   * Returns the committed commands that follow those at `offsets` of the entry `index`, and are of their kinds. They were in the
   * log before anybody knew of the loss, such as a take of each worker. All members have the entries up to `through`: in a
   * cluster that is recovered from a shorter log, the refusals would hit other commands.
   */
  repeatsOf(index: Index, offsets: readonly number[], through: Index): LoggedCommand[] {
    if (this.#deps.state.engineLevel < REFUSALS_LEVEL) return [];
    // A member has answered the commands before the one at which it stands.
    const lastOffset = Math.max(...offsets);
    const kinds = new Set<string>();
    const repeats: LoggedCommand[] = [];
    let compared = 0;
    for (const { kind, ...command } of this.#commandsIn(index, through)) {
      if (command.index === index && offsets.includes(command.offset)) kinds.add(kind);
      else if (kinds.has(kind) && (command.index > index || command.offset > lastOffset))
        repeats.push(command);
      if (++compared === MAX_COMPARED || (command.index > index && kinds.size === 0)) break;
    }
    return repeats;
  }

  *#commandsIn(first: Index, last: Index): Generator<LoggedCommand & { kind: string }, void> {
    const { cache } = this.#deps;
    for (let index = first; index <= last; index++) {
      const record = cache.get(index);
      if (record === undefined) return;
      const { bytes } = record.slab;
      if (recordKind(bytes, record.offset) !== EntryKind.batch) continue;
      const body = record.offset + RECORD_HEADER_BYTES;
      const end = body + recordBodyBytes(bytes, record.offset);
      for (let at = body, next: number; at < end; at = next) {
        next = at + 4 + readU32(bytes, at);
        const start = commandStart(bytes, at, next);
        if (start >= 0) yield { index, offset: at - body, kind: this.#kindOf(bytes, start, next) };
      }
    }
  }

  /** Returns a bad page that the command would need if it ran now; null if there is none, or its part cannot tell. */
  #badPageOf(bytes: Uint8Array, start: number, end: number): BadPage | null {
    const { core, pageRepair, state } = this.#deps;
    const { machine, pager } = state;
    if (pager.bad.count === 0 || pager.failure !== null || core.installing) return null;
    // The entry that cannot be applied may have this very command.
    if (pageRepair.isOutOfService) return null;
    let page: BadPage | undefined;
    try {
      ask(machine, READS, bytes, start, end);
      // For a user's commands, a prefetch only guesses the keys.
      if (descend(machine, PREFETCH, bytes, start, end).machine.isStable === true)
        pager.prefetch(
          () => ask(machine, PREFETCH, bytes, start, end),
          (address) => (page ??= pager.bad.at(address)),
        );
    } catch (error) {
      if (error instanceof UnreadablePage) return error.page;
      // The next turn stops the node.
      if (error !== pager.failure) throw error;
    }
    return page ?? null;
  }

  /**
   * Takes from one queue differ in their bytes, but have one topic. So have its acks, pushes and its drop, which must go on:
   * the first two elements of a command tell them apart. BullMQ has the operation in the second.
   */
  #kindOf(bytes: Uint8Array, start: number, end: number): string {
    const { state } = this.#deps;
    const topic = state.topicOf(bytes, start, end);
    if (topic === null) return hashOf(bytes.subarray(start, end));
    const own = descend(state.machine, TOPIC_OF, bytes, start, end).start;
    const first = own + headerBytes(bytes[own]!);
    const second = msgpackEnd(bytes, first, end, 0);
    const after = second < 0 ? first : Math.max(second, msgpackEnd(bytes, second, end, 0));
    return `${topic} ${hashOf(bytes.subarray(first, after))}`;
  }
}

function hashOf(bytes: Uint8Array): string {
  return createHash('sha256').update(bytes).digest('base64');
}
