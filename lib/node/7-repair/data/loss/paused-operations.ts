import { createHash } from 'node:crypto';
import { headerBytes, msgpackEnd } from '../../../../bytes/msgpack-in-place.ts';
import type { BadPage } from '../../../../bytes/paging/bad-pages.ts';
import { LOSS } from '../../../../machine/abilities.ts';
import { askLoss, descend } from '../../../../machine/router.ts';
import { setNewest } from '../../../../util/recently-used.ts';
import type { CommonDeps } from '../../../1-sensors/common-deps.ts';

/** How long a pause lasts, in election timeouts. */
const PAUSE = 60;
const MAX_PAUSES = 1000;

type PausedOperationsDeps = Pick<CommonDeps, 'core' | 'options' | 'state'>;

interface Pause {
  /** Not the `BadPage` itself, because a rewind creates a new object for the same record. */
  readonly page: Pick<BadPage, 'address' | 'file'>;
  readonly untilMs: number;
  /** The `repeatKeyOf` of the command that caused the pause. */
  readonly command: string;
  /** Whether the pause applies to all commands of the operation, and not only to repeats of that command. */
  readonly isWide: boolean;
  /**
   * `ReplicatedState.setAside` when the pause began. Parking a job since then may have removed the obstacle.
   */
  readonly setAside: number;
}

/**
 * If a command has unexpectedly needed a lost page, and has caused a rewind, its repeats are refused for a fixed time or until
 * the page is gone. After a second such command, their whole operation is refused.
 * An operation is one command of one part in one namespace, on one queue if it names any. Every member keeps these pauses,
 * since a rewind changes the leader.
 */
export class PausedOperations {
  readonly #deps: PausedOperationsDeps;
  readonly #pageRepair: { readonly isOutOfService: boolean };
  readonly #pauses = new Map<string, Pause>();

  constructor(deps: PausedOperationsDeps, pageRepair: { readonly isOutOfService: boolean }) {
    this.#deps = deps;
    this.#pageRepair = pageRepair;
  }

  /** Forgets the pauses that have ended, and returns whether none is left. */
  expire(): boolean {
    if (this.#pauses.size === 0) return true;
    const { core, options, state } = this.#deps;
    const { bad } = state.pager;
    // After a rewind, the bad pages have to be found again.
    if (core.installing || this.#pageRepair.isOutOfService || !bad.isListed) return false;
    const nowMs = options.runtime.now();
    for (const [name, { page, setAside, untilMs }] of this.#pauses)
      if (nowMs >= untilMs || setAside !== state.setAside || bad.at(page.address)?.file !== page.file)
        this.#pauses.delete(name);
    return this.#pauses.size === 0;
  }

  add(command: Uint8Array, { address, file }: BadPage): void {
    const { options, state } = this.#deps;
    const untilMs = options.runtime.now() + PAUSE * options.electionTimeoutMs;
    const pause = {
      page: { address, file },
      untilMs,
      command: this.repeatKeyOf(command),
      isWide: this.has(command),
      setAside: state.setAside,
    };
    setNewest(this.#pauses, this.operationOf(command), pause, MAX_PAUSES);
  }

  /** Whether a command of the same operation has cost a rewind lately. */
  has(command: Uint8Array): boolean {
    const untilMs = this.#pauses.get(this.operationOf(command))?.untilMs ?? 0;
    return this.#deps.options.runtime.now() < untilMs;
  }

  keepsOut(command: Uint8Array): 'repeat' | 'operation' | null {
    const pause = this.#pauses.size === 0 ? undefined : this.#pauses.get(this.operationOf(command));
    if (pause === undefined) return null;
    if (pause.command === this.repeatKeyOf(command)) return 'repeat';
    return pause.isWide ? 'operation' : null;
  }

  /**
   * Returns a key that is equal for a command and its repeats. Takes from one queue differ in their bytes,
   * but reach the same job.
   */
  repeatKeyOf(command: Uint8Array): string {
    return this.#deps.state.topicOf(command, 0, command.length) === null
      ? hashOf(command)
      : this.operationOf(command);
  }

  operationOf(command: Uint8Array): string {
    const { state } = this.#deps;
    const end = command.length;
    const { machine, start } = descend(state.machine, LOSS, command, 0, end);
    // A part with a single operation number, such as BullMQ, has the name of the operation after that number.
    const { ops } = machine as { readonly ops?: readonly [number, number] };
    const name = firstElements(command, start, ops !== undefined && ops[0] === ops[1] ? 2 : 1);
    const takes = askLoss(state.machine, 'takesJob', command, 0, end) === true;
    return [hashOf(command.subarray(0, start)), hashOf(name), state.topicOf(command, 0, end), takes].join();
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
