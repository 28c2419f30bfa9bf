import { Maps } from './operations.ts';
import type { Result } from '../../../protocol/operations/operation.ts';
import type { Client } from '../../client/client.ts';
import type { ReadLevelName } from '../../client/options.ts';
import { requireReached } from './client/watch-map.ts';
import { whileWaiting } from '../../client/part-calls.ts';
import { isRetryable } from '../../client/retry.ts';
import { type RunOptions, runOperation } from '../../operations/run-operation.ts';

/** A change of a map. A deletion has no value. */
export interface Change extends Result {
  readonly key: string;
  readonly revision: number;
  readonly endMs?: number;
  readonly value?: Uint8Array;
}

/** Longest time without an answer, because proxies close connections that are silent for longer. */
const WAIT_MS = 15_000;

/** Follows the changes of a map for an API. They are read from the node as they are asked for, and not buffered. */
export class MapChanges {
  /** The revision up to which all changes have been returned. */
  position = 0;
  readonly #client: Client;
  readonly #keys: { readonly name: string; readonly prefix: string };

  constructor(client: Client, name: string, prefix: string) {
    this.#client = client;
    this.#keys = { name, prefix };
  }

  /**
   * Begins after a revision, or now.
   *
   * @throws CordwoodError `COMPACTED` if the changes are no longer kept, or if the cluster has not reached the revision
   */
  async begin(after: number | undefined, call: RunOptions): Promise<void> {
    const now = async (level?: ReadLevelName): Promise<number> =>
      (await this.#ask({}, { ...call, level })).position;
    this.position = after ?? (await now());
    if (after === undefined) return;
    await this.#ask({ position: after }, { ...call, level: 'local' });
    await requireReached(after, (level) =>
      now(level).catch((error: unknown) => {
        // Without a leader, the revision cannot be checked. The watch then waits, as it does at a node that
        // is behind.
        if (level === 'linearizable' && isRetryable(error)) return after;
        throw error;
      }),
    );
  }

  /** Returns the next changes; none if nothing has changed for a while. */
  async next(signal?: AbortSignal): Promise<readonly Change[]> {
    const call = whileWaiting(WAIT_MS, signal);
    const { position, changes } = await this.#ask({ position: this.position, waitMs: WAIT_MS }, call);
    this.position = position;
    return changes;
  }

  async #ask(fields: object, call: RunOptions): Promise<{ position: number; changes: Change[] }> {
    const asked = { operation: Maps.changes, fields: { ...this.#keys, ...fields } };
    return (await runOperation(this.#client, asked, call)) as { position: number; changes: Change[] };
  }
}

export function typeOf({ value }: Change): 'put' | 'delete' {
  return value === undefined ? 'delete' : 'put';
}
