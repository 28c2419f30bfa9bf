import { createHash } from 'node:crypto';
import { headerBytes, msgpackEnd } from '../../bytes/msgpack-in-place.ts';
import type { BadPage } from '../../bytes/paging/bad-pages.ts';
import { READS, TAKES_JOB, TOPIC_OF } from '../../machine/abilities.ts';
import { ask, descend } from '../../machine/router.ts';
import { setNewest } from '../../util/recently-used.ts';
import type { CommonDeps } from '../common-deps.ts';

/** In election timeouts: how long commands like one that was refused are kept out of the log at first. */
const KEPT_OUT = 20;
/** The same after each rewind in a row, for commands that will almost certainly fail again. */
const CERTAIN = [KEPT_OUT, 160, 1280] as const;
/** The same for commands of which some might succeed. */
const DOUBTFUL = [KEPT_OUT, 80, 320] as const;
/** More than any part has operations. The bytes of a command are a client's. */
const MAX_SEEN = 100;
const MAX_KINDS = 1000;
/** After so many rewinds in a row that no forecast has prevented, all commands of that operation are suspect. */
const MAX_SURPRISES = 4;
/** So many rewinds in a row for one kind are put down to commands that were in flight when the damage was found. */
const MAX_EXCUSES = 2;

export type RefusedKindsDeps = Pick<CommonDeps, 'core' | 'options' | 'state'> & {
  readonly pageRepair: { readonly isOutOfService: boolean };
};

/** Keeps a set of commands out of the log. When it ends, the next of them shows whether they still need lost data. */
interface Ban {
  /** What the last of them has needed. A rewind makes a new object for the same record. */
  readonly page: Pick<BadPage, 'address' | 'file'>;
  /** An index into `CERTAIN` or `DOUBTFUL`. */
  readonly step: number;
  readonly sinceMs: number;
  untilMs: number;
  /** A rewind before this time counts as the next in a row. */
  readonly forgetMs: number;
}

/**
 * Remembers what sort of commands have needed lost data without a forecast: the very command, its kind and its operation. A *kind* is narrow,
 * such as the takes from one queue. An *operation* is the last resort, such as one command of a user's machine in one namespace: calls with
 * ever new arguments would otherwise keep all namespaces waiting for rewinds. Every member keeps these bans, since a rewind changes the leader.
 */
export class RefusedKinds {
  readonly #deps: RefusedKindsDeps;
  /** By kind, or by the hash of one command. Without a topic, these are the same. */
  readonly #bans = new Map<string, Ban & { readonly topic: number | null }>();
  /** Each has those of its kinds that have caused a rewind, and is in force from `MAX_SURPRISES` on. */
  readonly #operations = new Map<string, Ban & { readonly kinds: Set<string> }>();
  /** By the topic of a ban: the kinds that have been sent since. */
  readonly #seen = new Map<number, Set<string>>();
  /** `BadPages.changes` at the last review, and when the next is due anyway. */
  #review = { changes: -1, dueMs: 0 };
  /** `ReplicatedState.setAside` at the last refusal. If a job has been set aside since, the commands may run now. */
  #setAside = 0;
  #excused = { kinds: [] as string[], untilMs: 0 };

  constructor(deps: RefusedKindsDeps) {
    this.#deps = deps;
  }

  /** Forgets what is outdated, and returns whether that was all. */
  expire(): boolean {
    if (this.#isEmpty) return true;
    const { core, options, pageRepair, state } = this.#deps;
    const [{ bad }, now] = [state.pager, options.runtime.now()];
    // After a rewind, the bad pages have to be found again.
    if (core.installing || pageRepair.isOutOfService || (bad.isSearching && !bad.isFull)) return false;
    const hasMoved = state.setAside !== this.#setAside;
    if (!hasMoved && bad.changes === this.#review.changes && now < this.#review.dueMs) return false;
    this.#review = { changes: bad.changes, dueMs: now + options.electionTimeoutMs };
    for (const bans of [this.#bans, this.#operations])
      for (const [name, { forgetMs, page }] of bans)
        if (hasMoved || now >= forgetMs || bad.at(page.address)?.file !== page.file) bans.delete(name);
    const topics = new Set([...this.#bans.values()].map(({ topic }) => topic));
    for (const topic of this.#seen.keys()) if (!topics.has(topic)) this.#seen.delete(topic);
    return this.#isEmpty;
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

  /**
   * Called when a command has been refused after a rewind, because it needs `page`. If a forecast tells of that by now, the
   * ban stays short: only the forecast notices a push onto a blocked stack.
   */
  add(command: Uint8Array, page: BadPage, isForeseen: boolean): void {
    const { state } = this.#deps;
    if (state.setAside !== this.#setAside) for (const bans of [this.#bans, this.#operations]) bans.clear();
    this.#setAside = state.setAside;
    const topic = state.topicOf(command, 0, command.length);
    const kind = this.kindOf(command);
    // Whatever their bytes, all takes get to the same job.
    const own = ask(state.machine, TAKES_JOB, command, 0, command.length) === true ? kind : hashOf(command);
    const [isRetry, isOfKnownKind] = [own, kind].map((name) => this.#recall(this.#bans, name) !== undefined);
    const ban = (name: string, steps: readonly number[], least = 0): number => {
      const next = this.#after(this.#recall(this.#bans, name), page, isForeseen ? [KEPT_OUT] : steps, least);
      setNewest(this.#bans, name, { ...next, topic }, MAX_KINDS);
      return next.step;
    };
    // One ack that is retried for ever says nothing about the other acks of its queue.
    ban(own, CERTAIN, own === kind || isRetry ? 0 : ban(kind, DOUBTFUL));
    if (topic !== null)
      setNewest(this.#seen, topic, (this.#seen.get(topic) ?? new Set<string>()).add(kind), MAX_KINDS);
    // Nor do a few blocked queues say anything about the other queues.
    if (topic !== null && (isRetry || isOfKnownKind)) return;
    const name = this.#operationOf(command);
    const before = this.#recall(this.#operations, name);
    const kinds = before?.kinds ?? new Set();
    const next = this.#after(kinds.size === MAX_SURPRISES ? before : undefined, page, DOUBTFUL);
    if (kinds.size < MAX_SURPRISES) kinds.add(kind);
    setNewest(this.#operations, name, { ...next, kinds }, MAX_KINDS);
  }

  /** Returns why a command is kept out of the log; null if it is not. */
  keepsOut(command: Uint8Array): 'kind' | 'operation' | null {
    if (this.#isEmpty) return null;
    const { options, state } = this.#deps;
    const holds = (ban: Ban | undefined): boolean => ban !== undefined && options.runtime.now() < ban.untilMs;
    const topic = state.topicOf(command, 0, command.length);
    if ((topic === null || this.#seen.has(topic)) && holds(this.#bans.get(hashOf(command)))) return 'kind';
    if (topic !== null && this.#seen.has(topic)) {
      const kind = this.kindOf(command);
      if (holds(this.#bans.get(kind))) return 'kind';
      this.#notice(topic, kind);
    }
    return holds(this.#suspect(command)) ? 'operation' : null;
  }

  isSuspect(command: Uint8Array): boolean {
    // Only a leader calls `expire`, and any member may be the one that decides.
    const page = this.#suspect(command)?.page;
    return page !== undefined && this.#deps.state.pager.bad.at(page.address)?.file === page.file;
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

  get #isEmpty(): boolean {
    return this.#bans.size === 0 && this.#operations.size === 0;
  }

  /** Returns the ban that follows `before`, at the step `least` or a later one. */
  #after(before: Ban | undefined, { address, file }: BadPage, steps: readonly number[], least = 0): Ban {
    const { electionTimeoutMs, runtime } = this.#deps.options;
    const sinceMs = runtime.now();
    // A command that fails during a ban was in flight when that began.
    const next = before === undefined ? 0 : before.step + (sinceMs < before.untilMs ? 0 : 1);
    const step = Math.min(Math.max(next, least), steps.length - 1);
    const untilMs = sinceMs + steps[step]! * electionTimeoutMs;
    const forgetMs = untilMs + (steps === CERTAIN ? CERTAIN[2] : steps[step]!) * electionTimeoutMs;
    return { page: { address, file }, step, sinceMs, untilMs, forgetMs };
  }

  /** Something new in a topic, such as the drop of a queue or the pause of a group, may clear the way. So its bans end early. */
  #notice(topic: number, kind: string): void {
    const seen = this.#seen.get(topic)!;
    if (seen.has(kind) || seen.size >= MAX_SEEN) return;
    seen.add(kind);
    for (const ban of this.#bans.values())
      if (ban.topic === topic) ban.untilMs = ban.sinceMs + KEPT_OUT * this.#deps.options.electionTimeoutMs;
  }

  #recall<T extends Ban>(bans: ReadonlyMap<string, T>, name: string): T | undefined {
    const ban = bans.get(name);
    return ban !== undefined && this.#deps.options.runtime.now() < ban.forgetMs ? ban : undefined;
  }

  #suspect(command: Uint8Array): Ban | undefined {
    if (this.#operations.size === 0) return undefined;
    const operation = this.#recall(this.#operations, this.#operationOf(command));
    return operation?.kinds.size === MAX_SURPRISES ? operation : undefined;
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
