import { createHash, randomInt } from 'node:crypto';
import { writeArrayHeader } from '../../bytes/msgpack-in-place.ts';
import type { Client } from '../../client/client.ts';
import { Counters } from '../../data/counters/operations.ts';
import { TransactionOp } from '../../data/transactions/operations.ts';
import {
  commandIn,
  type DataCopy,
  type Destination,
  encoded,
  PROGRESS_PREFIX,
  tryOn,
} from '../../operations/data-copy.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Result } from '../../../protocol/operations/operation.ts';
import { Status } from '../../../protocol/constants.ts';
import { resultOf } from '../../operations/run-operation.ts';
import type { ClusterLabel } from '../../../protocol/cluster-label.ts';

/** A state in a backup. */
export interface Origin extends ClusterLabel {
  readonly index: number;
  /** See `Base.gaps`. With other gaps, the same entry gives other steps. */
  readonly gaps?: number;
}

const ONLY_MISSING = ':only-missing:';

type Target = { readonly kind: string; readonly as: string; readonly copy: DataCopy; existing?: string };

/**
 * How far a restore into a running cluster has got. It is a counter in that cluster, which changes in one transaction with
 * the jobs and values that it counts. So a repeat adds none of them twice, also if workers have taken them meanwhile.
 * Idempotency keys would not do: a cluster keeps too few, and keeps them after the restore has ended.
 */
export class CopyProgress {
  /** The name of the counter. Its value is one more than the number of completed steps. */
  readonly name: string;
  readonly #client: Client;
  readonly #prefix: string;
  /**
   * The names of the guard counters (see `guarded`). A guard belongs to this command while its value is
   * `#ticket`.
   */
  #guards: string[] = [];
  /** Set if the cluster was too full to store the guards. */
  #refusal: CordwoodError | null = null;
  readonly #ticket = randomInt(1, 2 ** 47);

  /**
   * `target` says what is restored, and under which name. A restore cannot be continued with another value of `onlyMissing`:
   * it would add to counters that were to be kept, or keep a stack that is half restored.
   */
  constructor(
    client: Client,
    target: readonly unknown[],
    { clusterId, index, gaps }: Origin,
    onlyMissing = false,
  ) {
    this.#client = client;
    this.#prefix = `${PROGRESS_PREFIX}${hashOf(target)}:`;
    this.name = `${this.#prefix}${hashOf(gaps ? [clusterId, gaps] : clusterId)}${onlyMissing ? ONLY_MISSING : ':'}${index}`;
  }

  /**
   * Runs `work`, which plans and copies. A plan is valid only while no other command restores the same target or one of its
   * queues, so the command that begins last takes over the guards, and earlier ones can add nothing more. Unlike a lock, a
   * guard needs no timeout after a crash.
   *
   * A full cluster refuses the guards. `work` then runs without them, and must call `requireGuards` before it adds anything.
   */
  async guarded<T>(items: readonly Target[], work: () => Promise<T>): Promise<T> {
    await this.claimGuards(items).catch((error: unknown) => {
      if (!CordwoodError.is(error) || !['DISK_FULL', 'MEMORY_FULL'].includes(error.code)) throw error;
      this.#refusal = error;
    });
    // A guard that is left over is harmless, because the next command takes it over.
    return work().finally(() => this.releaseGuards().catch(() => undefined));
  }

  /** Does nothing if this command has the guards already. */
  async claimGuards(items: readonly Target[]): Promise<void> {
    if (this.#guards.length > 0) return;
    // Three hex digits allow at most 4,096 guards, so the guards of any number of queues fit into one
    // transaction.
    const queues = items.filter(({ copy }) => copy.jobs).map(({ as, kind }) => hashOf([kind, as], 3));
    const guards = [hashOf(this.#prefix), ...new Set(queues)].map((key) => `${PROGRESS_PREFIX}guard:${key}`);
    const removals = guards.map((name) => encoded(Counters.delete, { name }));
    const claims = guards.map((name) => encoded(Counters.add, { name, by: this.#ticket }));
    await this.#commit(transaction([], [...removals, ...claims]));
    [this.#guards, this.#refusal] = [guards, null];
  }

  /** @throws CordwoodError `DISK_FULL` or `MEMORY_FULL` if the cluster has refused the guards */
  requireGuards(): void {
    if (this.#refusal !== null) throw this.#refusal;
  }

  async releaseGuards(): Promise<void> {
    const conditions = this.#conditions();
    const removals = this.#guards.map((name, i) =>
      transaction([conditions[i]!], [encoded(Counters.delete, { name })]),
    );
    await Promise.all(removals.map((body) => this.#client.command(body)));
    this.#guards = [];
  }

  /** @throws CordwoodError `CONFLICT` if another command has taken over a guard */
  async checkGuards(): Promise<void> {
    if (this.#guards.length > 0) await this.#commit(transaction(this.#conditions(), []));
  }

  /**
   * Resolves to the number of steps that an interrupted restore has done; to null if there was none.
   * `destination` is that of the client.
   *
   * @throws CordwoodError `CONFLICT` if the interrupted restore used another restore point or mode
   */
  async find(destination: Destination): Promise<number | null> {
    const [name] = await this.#names(this.#prefix);
    if (name === undefined) return null;
    if (name === this.name)
      return ((await tryOn(this.#client, Counters.get, { name }))!['value'] as number) - 1;
    const hadOption = name.includes(ONLY_MISSING);
    const option =
      hadOption === this.name.includes(ONLY_MISSING)
        ? ''
        : `, and run the command ${hadOption ? 'with' : 'without'} --only-missing`;
    throw new CordwoodError(
      'CONFLICT',
      `an earlier restore of this data from entry ${name.split(':').at(-1)!} was interrupted, and ` +
        'nothing was changed by this command. To complete the earlier restore, select that entry again ' +
        `with --to${option}. To abandon it, run: ${commandIn(destination, 'counter', 'delete', name)}`,
    );
  }

  /** With `--only-missing`, `items` are noted for `recallMissing`. */
  async begin(items: readonly Target[] = []): Promise<void> {
    const stacks = items.filter(({ existing, kind }) => kind === 'stack' && existing === undefined);
    await Promise.all(
      stacks.map((item) => tryOn(this.#client, Counters.add, { name: this.#markOf(item), by: 1 })),
    );
    // Creates the counter conditionally. If two commands both added 1, each would mistake the other's
    // addition for a completed step.
    await this.#commit(this.transactionOf(-1, 0, []));
  }

  /**
   * Clears `existing` for the stacks that the interrupted restore began to fill: they exist now, but must
   * still be completed.
   */
  async recallMissing(items: readonly Target[]): Promise<void> {
    for (const item of items.filter(({ kind }) => kind === 'stack'))
      if ((await tryOn(this.#client, Counters.get, { name: this.#markOf(item) }))!['value'] !== 0)
        delete item.existing;
  }

  /** Forgets this restore, and any other to the same place. */
  async forget(): Promise<void> {
    for (const prefix of [this.#prefix, this.#markOf()])
      for (let names; (names = await this.#names(prefix)).length > 0;)
        await Promise.all(names.map((name) => tryOn(this.#client, Counters.delete, { name })));
  }

  /**
   * Returns the transaction that applies `commands` and advances the progress from `done` to `next`. It fails
   * if an earlier transaction has failed, so several can be in flight.
   */
  transactionOf(done: number, next: number, commands: readonly Uint8Array[]): Uint8Array {
    const { name } = this;
    const conditions = [encoded(Counters.expect, { name, value: done + 1 }), ...this.#conditions()];
    return transaction(conditions, [...commands, encoded(Counters.add, { name, by: next - done })]);
  }

  /** Returns the position of the command that a refusal of `transactionOf` names; a negative one for a condition. */
  commandAt(step: number): number {
    return step - 1 - this.#guards.length;
  }

  #conditions(): Uint8Array[] {
    return this.#guards.map((name) => encoded(Counters.expect, { name, value: this.#ticket }));
  }

  async #commit(body: Uint8Array): Promise<void> {
    const answer = await this.#client.command(body);
    if (answer.status === Status.conflict) throw anotherRestore();
    if (answer.status !== Status.ok) resultOf(Counters.add, { name: this.name }, answer);
  }

  /**
   * Returns the name of the counter that marks `item` as missing; without an item, the prefix of all such
   * names.
   */
  #markOf(item?: Target): string {
    return `${PROGRESS_PREFIX}missing:${hashOf(this.#prefix)}:${item === undefined ? '' : hashOf(item.as, 24)}`;
  }

  async #names(prefix: string): Promise<string[]> {
    const found = await tryOn(this.#client, Counters.counters, { prefix, limit: 100 });
    return (found![Counters.counters.lists!] as Result[]).map(({ name }) => name as string);
  }
}

export function anotherRestore(): CordwoodError {
  return new CordwoodError('CONFLICT', 'another command is restoring the same data: wait for it to finish');
}

function transaction(conditions: readonly Uint8Array[], changes: readonly Uint8Array[]): Uint8Array {
  const out = new ByteWriter(changes.reduce((sum, { length }) => sum + length, 256));
  writeArrayHeader(out, 3);
  out.u8(TransactionOp.commit);
  for (const steps of [conditions, changes]) {
    writeArrayHeader(out, steps.length);
    for (const step of steps) out.bytes(step);
  }
  return out.take();
}

export function hashOf(what: unknown, digits = 12): string {
  return createHash('sha256').update(JSON.stringify(what)).digest('hex').slice(0, digits);
}
