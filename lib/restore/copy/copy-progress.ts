import { createHash } from 'node:crypto';
import { writeArrayHeader } from '../../bytes/msgpack-in-place.ts';
import type { Client } from '../../client/client.ts';
import { Counters } from '../../data/counters/operations.ts';
import { TransactionOp } from '../../data/transactions/operations.ts';
import { commandIn, type Destination, encoded, PROGRESS_PREFIX, tryOn } from '../../operations/data-copy.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Result } from '../../../protocol/operations/operation.ts';
import { Status } from '../../../protocol/constants.ts';
import { resultOf } from '../../operations/run-operation.ts';

/** A state in a backup. */
export interface Origin {
  readonly clusterId: string;
  readonly index: number;
  /** See `Base.gaps`. With other gaps, the same entry gives other steps. */
  readonly gaps?: number;
}

/**
 * How far a restore into a running cluster has got. It is a counter in that cluster, which changes in one transaction with
 * the jobs and values that it counts. So a repeat adds none of them twice, also if workers have taken them meanwhile.
 * Idempotency keys would not do: a cluster keeps too few, and keeps them after the restore has ended.
 */
export class CopyProgress {
  /** Of the counter. Its value is one more than the number of steps that are done. */
  readonly name: string;
  readonly #client: Client;
  readonly #prefix: string;

  /** `target` says what is restored, and under which name. */
  constructor(client: Client, target: readonly unknown[], { clusterId, index, gaps }: Origin) {
    this.#client = client;
    this.#prefix = `${PROGRESS_PREFIX}${hashOf(target)}:`;
    this.name = `${this.#prefix}${hashOf(gaps ? [clusterId, gaps] : clusterId)}:${index}`;
  }

  /**
   * Resolves to the number of steps that an interrupted restore has done; to null if there was none.
   * `destination` is that of the client.
   *
   * @throws CordwoodError `CONFLICT` if that was of another state
   */
  async find(destination: Destination): Promise<number | null> {
    const [name] = await this.#names();
    if (name === undefined) return null;
    if (name === this.name)
      return ((await tryOn(this.#client, Counters.get, { name }))!['value'] as number) - 1;
    throw new CordwoodError(
      'CONFLICT',
      `an earlier restore of this data from entry ${name.split(':').at(-1)!} was interrupted, and ` +
        'nothing was changed by this command. To complete the earlier restore, select that entry again ' +
        `with --to. To abandon it, run: ${commandIn(destination, 'counter', 'delete', name)}`,
    );
  }

  async begin(): Promise<void> {
    // Of two commands that both added 1, each would take the other's for a step that is done.
    const answer = await this.#client.command(this.transactionOf(-1, 0, []));
    if (answer.status === Status.conflict)
      throw new CordwoodError(
        'CONFLICT',
        'another command is restoring the same data: wait for it to finish',
      );
    if (answer.status !== Status.ok) resultOf(Counters.add, { name: this.name }, answer);
  }

  /** Forgets this restore, and any other to the same place. */
  async forget(): Promise<void> {
    for (const name of await this.#names()) await tryOn(this.#client, Counters.delete, { name });
  }

  /**
   * Returns the transaction that takes the steps from `done` to `next` with these commands. It fails if one before it has,
   * so several can be under way.
   */
  transactionOf(done: number, next: number, commands: readonly Uint8Array[]): Uint8Array {
    const { name } = this;
    const out = new ByteWriter(commands.reduce((sum, { length }) => sum + length, 256));
    writeArrayHeader(out, 3);
    writeArrayHeader(out.u8(TransactionOp.commit), 1);
    out.bytes(encoded(Counters.expect, { name, value: done + 1 }));
    writeArrayHeader(out, commands.length + 1);
    for (const command of commands) out.bytes(command);
    return out.bytes(encoded(Counters.add, { name, by: next - done })).take();
  }

  async #names(): Promise<string[]> {
    const found = await tryOn(this.#client, Counters.counters, { prefix: this.#prefix, limit: 100 });
    return (found![Counters.counters.lists!] as Result[]).map(({ name }) => name as string);
  }
}

export function hashOf(what: unknown, digits = 12): string {
  return createHash('sha256').update(JSON.stringify(what)).digest('hex').slice(0, digits);
}
