import type { StateMachine } from '../machine/state-machine.ts';
import {
  judge,
  judgeCacheWrite,
  type ShortageRefusal,
  type Write,
} from '../node/4-serve-requests/shortage/policy.ts';
import { quotaCacheLimit, quotaShortage } from '../node/4-serve-requests/shortage/shortages.ts';

/** What a quota allows at one moment. */
export interface QuotaState {
  /** Writes of up to this many bytes in all need no check. */
  readonly roomBytes: number;
  refusalOf(write: Write): ShortageRefusal | null;
}

/**
 * A limit on the size of a namespace's data. From that size on, the namespace takes only commands that make room.
 *
 * Only servers make quotas. `NamespaceView` gets one through its scope, so that clients do not load the node's policy.
 */
export class Quota {
  readonly #maxBytes: number;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  stateOf(machine: StateMachine, namespace: string): QuotaState {
    const full = quotaShortage(machine, namespace, this.#maxBytes);
    const cacheLimit = quotaCacheLimit(machine, namespace, this.#maxBytes);
    return {
      roomBytes: cacheLimit.roomBytes,
      refusalOf: (write) =>
        (full && judge(full, machine, write)) ?? judgeCacheWrite(cacheLimit, machine, write),
    };
  }
}
