import { MAX_QUERY_WAIT_MS, Status } from '../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import type { QueryOptions } from '../../../client/options.ts';
import { call, callInSteps, type PinningCalls, whileWaiting } from '../../../client/part-calls.ts';
import { machineError } from '../../../machine/shared/answer-value.ts';
import { AS_BYTES, AS_OBJECTS, readAnswer, writeRequest } from '../../../machine/shared/operation-codec.ts';
import { movableClocks } from '../../../util/movable-timer.ts';
import { Maps } from '../../../data/maps/operations.ts';
import type { Attempt } from '../../../data/transactions/client/attempt.ts';
import {
  type TransactionOptions,
  TransactionRunner,
} from '../../../data/transactions/client/transaction-runner.ts';
import { checkFormat, type Head, type RunKeys, storeName } from '../layout.ts';
import { RunEdit } from './run-edit.ts';

export interface Entry<Value = unknown> {
  readonly key: string;
  readonly revision: number;
  readonly value: Value;
}

export interface Page<Value = unknown> {
  /** The revision of the state that the page shows. */
  readonly revision: number;
  readonly more: boolean;
  readonly entries: readonly Entry<Value>[];
  readonly bytes: number;
}

/** `stored` is valid only during the call. */
type DecodeEntry = (key: string, stored: Uint8Array) => unknown;

const PAGE_LENGTH = 1000;
const runners = new WeakMap<PinningCalls, TransactionRunner<Attempt>>();

/** A `catch` handler for reading a key that all runs share but do not need. Treats lost data as a missing key. */
export function unlessLost(error: unknown): { entries: never[] } {
  if (CordwoodError.is(error) && error.code === 'DATA_LOST') return { entries: [] };
  throw error;
}

/** Reads the map of one workflow, and commits changes to its runs. */
export class RunStore {
  readonly calls: PinningCalls;
  readonly workflow: string;
  /** The name of the workflow's map, and of the queue of its runs. */
  readonly name: string;
  readonly #runner: TransactionRunner<Attempt>;
  readonly #decode: DecodeEntry | undefined;

  /** @param decode replaces the usual decoding of the values in a `page` */
  constructor(calls: PinningCalls, workflow: string, decode?: DecodeEntry) {
    this.#decode = decode;
    this.calls = calls;
    this.workflow = workflow;
    this.name = storeName(workflow);
    if (!runners.has(calls)) runners.set(calls, new TransactionRunner(calls, (attempt) => attempt));
    this.#runner = runners.get(calls)!;
  }

  /** The time for timestamps that people read. Deadlines use the cluster's clock instead. */
  wallNow(): number {
    const { clusterId, runtime } = this.calls;
    return Math.floor(movableClocks.get(clusterId?.() ?? '')?.() ?? runtime.wallNow());
  }

  /** Runs a transaction. */
  commit<Result>(
    work: (attempt: Attempt) => Result | Promise<Result>,
    options?: TransactionOptions,
  ): Promise<Result> {
    return this.#runner.run(work, options);
  }

  /** Runs a transaction about one run. */
  edit<Result>(
    id: string,
    work: (edit: RunEdit) => Result | Promise<Result>,
    options?: TransactionOptions,
  ): Promise<Result> {
    return this.commit((attempt) => work(new RunEdit(attempt, this.workflow, id)), options);
  }

  page<Value>(
    prefix: string,
    after: string | undefined,
    limit: number,
    options?: QueryOptions,
    withValues?: false,
  ): Promise<Page<Value>> {
    return this.calls.read(
      options,
      (status, bytes, start, end) => {
        if (status !== Status.ok) throw machineError(status, bytes, start, end);
        const decode = this.#decode;
        const codec = decode === undefined ? AS_OBJECTS : AS_BYTES;
        const page = readAnswer(Maps.list.answers!, bytes, start, end, codec) as Page<Value>;
        if (decode !== undefined)
          for (const entry of page.entries as readonly { key: string; value?: unknown }[])
            if (entry.value !== undefined) entry.value = decode(entry.key, entry.value as Uint8Array);
        return Object.assign(page, { bytes: end - start });
      },
      (out) =>
        writeRequest(out, Maps.list, { name: this.name, prefix, after, limit, withValues }, AS_OBJECTS),
    );
  }

  /** Reads all entries with a prefix. The `revision` is that of the first page: later ones may show later changes. */
  async range<Value>(prefix: string, options?: QueryOptions, withValues?: false): Promise<Page<Value>> {
    let page = await this.page<Value>(prefix, undefined, PAGE_LENGTH, options, withValues);
    if (!page.more) return page;
    const all = { ...page, more: false, entries: [...page.entries] };
    while (page.more) {
      page = await this.page<Value>(prefix, page.entries.at(-1)!.key, PAGE_LENGTH, options, withValues);
      all.entries.push(...page.entries);
      all.bytes += page.bytes;
    }
    return all;
  }

  /** Yields the entries with a prefix, `limit` at a time. */
  async *pages<Value>(
    prefix: string,
    limit: number,
    options?: QueryOptions,
  ): AsyncGenerator<readonly Entry<Value>[]> {
    for (let after: string | undefined, more = true; more;) {
      const page = await this.page<Value>(prefix, after, limit, options);
      yield page.entries;
      [after, more] = [page.entries.at(-1)?.key, page.more];
    }
  }

  /** Resolves to the head of a run, and to the revision at which it was read. */
  async head(id: string, keys: RunKeys, options?: QueryOptions): Promise<{ head?: Head; revision: number }> {
    const { entries, revision } = await this.page<Head>(keys.head, undefined, 1, options);
    const head = entries[0]?.value;
    if (head !== undefined) checkFormat(id, head);
    return head === undefined || head.isRemoved === true ? { revision } : { head, revision };
  }

  count(prefix: string, options?: QueryOptions): Promise<number> {
    return callInSteps(this.calls, Maps.count, { name: this.name, prefix }, options);
  }

  /**
   * Waits for changes after a revision, in which a deletion has no value. Resolves to null if they are no longer kept, and
   * the keys must be read again.
   */
  changes<Value>(
    prefix: string,
    position: number,
    wantedMs: number,
    signal: AbortSignal | undefined,
  ): Promise<{ readonly position: number; readonly changes: readonly Entry<Value | undefined>[] } | null> {
    const waitMs = Math.ceil(Math.min(wantedMs, MAX_QUERY_WAIT_MS));
    const fields = { name: this.name, prefix, position, waitMs };
    return call<never>(this.calls, Maps.changes, fields, whileWaiting(waitMs, signal)).catch(
      (error: unknown) => {
        if (CordwoodError.is(error) && error.code === 'COMPACTED') return null;
        throw error;
      },
    );
  }
}
