import type { Client } from '../../client/client.ts';
import { callInSteps } from '../../client/part-calls.ts';
import { Maps } from '../../data/maps/operations.ts';
import { STATES } from '../../data/queues/copy.ts';
import { Queues } from '../../data/queues/operations.ts';
import { Stacks } from '../../data/stacks/operations.ts';
import { tryOn } from '../../operations/data-copy.ts';
import type { Kind } from './line-format.ts';
import { Spool } from './spool.ts';

/** A map entry that expires this soon may be gone by the time its map is counted. */
const EXPIRES_SOON_MS = 600_000;

/** Consecutive steps, each of which adds one value to the name with this index. */
interface StepRun {
  readonly index: number;
  readonly namespace: string;
  readonly firstStep: number;
  count: number;
  readonly expiresAt: number | null;
}

export interface ExpectedSize {
  readonly namespace: string;
  readonly kind: Kind;
  readonly name: string;
  readonly min: number;
  readonly max: number;
}

/** Computes how many values each stack, map and queue has after any step of an import, unless another client has changed it. */
export class ExpectedSizes {
  readonly #names = new Spool<[namespace: string, kind: Kind, name: string, step: number]>();
  readonly #runs = new Spool<StepRun>(['index', 'namespace', 'firstStep', 'count', 'expiresAt']);
  readonly #scheduled = new Set<number>();
  #nameCount = 0;
  #lastRun: StepRun | null = null;

  /** Returns the index of a name that belongs to the import from `step` on. */
  addName(namespace: string, kind: Kind, name: string, step: number): number {
    this.#names.add([namespace, kind, name, step]);
    return this.#nameCount++;
  }

  addValue(index: number, namespace: string, step: number, expiresAt: number | null): void {
    const run = this.#lastRun;
    if (run?.index === index && run.firstStep + run.count === step && run.expiresAt === expiresAt)
      run.count++;
    else {
      this.#endRun();
      this.#lastRun = { index, namespace, firstStep: step, count: 1, expiresAt };
    }
  }

  /** Notes that a queue has a schedule, which adds jobs of its own. */
  addSchedule(index: number): void {
    this.#scheduled.add(index);
  }

  /** `doneIn` returns the number of steps that are done in a namespace. */
  *after(doneIn: (namespace: string) => number): Generator<ExpectedSize> {
    this.#endRun();
    const [lasting, written] = [new Float64Array(this.#nameCount), new Float64Array(this.#nameCount)];
    const soonMs = Date.now() + EXPIRES_SOON_MS;
    for (const { index, namespace, firstStep, count, expiresAt } of this.#runs.items()) {
      const done = Math.max(0, Math.min(count, doneIn(namespace) - firstStep + 1));
      written[index]! += done;
      if (expiresAt === null || expiresAt > soonMs) lasting[index]! += done;
    }
    let index = 0;
    for (const [namespace, kind, name, step] of this.#names.items()) {
      const max = this.#scheduled.has(index) ? Infinity : written[index]!;
      if (step <= doneIn(namespace)) yield { namespace, kind, name, min: lasting[index]!, max };
      index++;
    }
  }

  close(): void {
    this.#names.close();
    this.#runs.close();
  }

  #endRun(): void {
    if (this.#lastRun !== null) this.#runs.add(this.#lastRun);
    this.#lastRun = null;
  }
}

/** Resolves to the number of values, entries or jobs that the cluster has under a name. */
export async function sizeOn(client: Client, kind: Kind, name: string): Promise<number> {
  if (kind === 'map') return callInSteps(client.partCalls, Maps.count, { name }, undefined);
  if (kind === 'stack') return Number((await tryOn(client, Stacks.size, { name }))?.['size'] ?? 0);
  const info = await tryOn(client, Queues.info, { name });
  return STATES.reduce((sum, state) => sum + Number(info?.[state] ?? 0), 0);
}
