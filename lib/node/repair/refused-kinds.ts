import { createHash } from 'node:crypto';
import { headerBytes, msgpackEnd } from '../../bytes/msgpack-in-place.ts';
import { READS, TAKES_JOB, TOPIC_OF } from '../../machine/abilities.ts';
import { ask, descend } from '../../machine/router.ts';
import type { CommonDeps } from '../common-deps.ts';

/** In election timeouts: how long commands like one that was refused are kept out of the log. */
const KEPT_OUT = 20;
const MAX_KINDS = 1000;
/** After so many rewinds in a row that no forecast has prevented, all commands of that operation are suspect. */
const MAX_SURPRISES = 4;
/** So many rewinds in a row for one kind are put down to commands that were in flight when the damage was found. */
const MAX_EXCUSES = 2;

export type RefusedKindsDeps = Pick<CommonDeps, 'options' | 'state'>;

interface Operation {
  /** Those of its kinds that have caused such a rewind. */
  readonly kinds: Set<string>;
  untilMs: number;
}

/**
 * Remembers for a while what sort of commands have needed lost data without a forecast. A *kind* is narrow, such as the takes from one queue.
 * An *operation* is the last resort, such as one command of a user's machine in one namespace: calls with ever new arguments
 * would otherwise keep all namespaces waiting for rewinds.
 */
export class RefusedKinds {
  readonly #deps: RefusedKindsDeps;
  /** Until when each kind is kept out, the earliest first. */
  readonly #kinds = new Map<string, number>();
  readonly #operations = new Map<string, Operation>();
  /** How many pages were bad at the last refusal. If one has gone since, the commands may run now. */
  #badPages = 0;
  /** The same for `ReplicatedState.setAside`. */
  #setAside = 0;
  #excused = { kinds: [] as string[], untilMs: 0 };

  constructor(deps: RefusedKindsDeps) {
    this.#deps = deps;
  }

  /** Forgets what is outdated, and returns whether that was all. */
  expire(): boolean {
    if (this.#kinds.size === 0 && this.#operations.size === 0) return true;
    const { options, state } = this.#deps;
    const { bad } = state.pager;
    // After a rewind, the bad pages have to be found again.
    if (state.setAside !== this.#setAside || (bad.count < this.#badPages && !bad.isSearching)) {
      this.#kinds.clear();
      this.#operations.clear();
    }
    for (const [kind, untilMs] of this.#kinds) {
      if (options.runtime.now() < untilMs) break;
      this.#kinds.delete(kind);
    }
    this.#forgetOperations();
    return this.#kinds.size === 0;
  }

  /**
   * Called for a command that has caused a rewind, although a forecast tells of that by now. Returns whether to go on trusting
   * the forecasts for its kind. They cannot allow for all commands in flight, such as a pop of the last readable value.
   */
  excuse(command: Uint8Array): boolean {
    const { electionTimeoutMs, runtime } = this.#deps.options;
    const kind = this.kindOf(command);
    const kinds = runtime.now() < this.#excused.untilMs ? this.#excused.kinds.slice(-MAX_KINDS) : [];
    this.#excused = { kinds: [...kinds, kind], untilMs: runtime.now() + 2 * KEPT_OUT * electionTimeoutMs };
    return kinds.filter((each) => each === kind).length < MAX_EXCUSES;
  }

  add(command: Uint8Array): void {
    const { options, state } = this.#deps;
    const kind = this.kindOf(command);
    const untilMs = options.runtime.now() + KEPT_OUT * options.electionTimeoutMs;
    this.#kinds.delete(kind);
    if (this.#kinds.size === MAX_KINDS) this.#kinds.delete(this.#kinds.keys().next().value!);
    this.#kinds.set(kind, untilMs);
    this.#badPages = state.pager.bad.count;
    this.#setAside = state.setAside;
    this.#forgetOperations();
    const name = this.#operationOf(command);
    const kinds = this.#operations.get(name)?.kinds ?? new Set();
    if (kinds.size < MAX_SURPRISES) kinds.add(kind);
    this.#operations.set(name, { kinds, untilMs });
  }

  /** Returns why a command is kept out of the log; null if it is not. */
  keepsOut(command: Uint8Array): 'kind' | 'operation' | null {
    if (this.#kinds.size === 0) return null;
    if (this.#kinds.has(this.kindOf(command))) return 'kind';
    return this.#deps.options.runtime.now() < (this.#suspect(command)?.untilMs ?? 0) ? 'operation' : null;
  }

  isSuspect(command: Uint8Array): boolean {
    return this.#suspect(command) !== null;
  }

  /**
   * Takes from one queue differ in their bytes, but have one topic. So have its acks, pushes and its drop, which must go on:
   * the first two elements of a command tell them apart. BullMQ has the operation in the second.
   */
  kindOf(command: Uint8Array): string {
    const { state } = this.#deps;
    const end = command.length;
    const topic = state.topicOf(command, 0, end);
    if (topic === null) return hashOf(command);
    const own = descend(state.machine, TOPIC_OF, command, 0, end).start;
    const takes = ask(state.machine, TAKES_JOB, command, 0, end) === true;
    return `${topic} ${takes} ${hashOf(firstElements(command, own, 2))}`;
  }

  #forgetOperations(): void {
    for (const [name, old] of this.#operations) if (!this.#isRemembered(old)) this.#operations.delete(name);
  }

  #suspect(command: Uint8Array): Operation | null {
    const operation =
      this.#operations.size === 0 ? undefined : this.#operations.get(this.#operationOf(command));
    return operation?.kinds.size === MAX_SURPRISES && this.#isRemembered(operation) ? operation : null;
  }

  /** It outlasts the time for which the operation is kept out, so that one more rewind is enough to renew that. */
  #isRemembered({ untilMs }: Operation): boolean {
    const { electionTimeoutMs, runtime } = this.#deps.options;
    return runtime.now() < untilMs + KEPT_OUT * electionTimeoutMs;
  }

  #operationOf(command: Uint8Array): string {
    const { machine, start } = descend(this.#deps.state.machine, READS, command, 0, command.length);
    // A part with one number, such as BullMQ, has the name of the operation after it.
    const { ops } = machine as { readonly ops?: readonly [number, number] };
    const isNamed = ops !== undefined && ops[0] === ops[1];
    return `${hashOf(command.subarray(0, start))} ${hashOf(firstElements(command, start, isNamed ? 2 : 1))}`;
  }
}

/** Returns up to `count` elements of the array at `start`. The bytes may be anything. */
function firstElements(bytes: Uint8Array, start: number, count: number): Uint8Array {
  const first = start + headerBytes(bytes[start] ?? 0);
  let end = first;
  for (let i = 0; i < count; i++) end = Math.max(end, msgpackEnd(bytes, end, bytes.length, 0));
  return bytes.subarray(first, end);
}

function hashOf(bytes: Uint8Array): string {
  return createHash('sha256').update(bytes).digest('base64');
}
