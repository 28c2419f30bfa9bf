import { CordwoodError, messageOf } from '../../../protocol/errors.ts';
import { bytesOfValue, Encoded } from '../../../protocol/msgpack/encoded.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { Fields, Result } from '../../../protocol/operations/operation.ts';
import type { Client } from '../../client/client.ts';
import type { QueryOptions } from '../../client/options.ts';
import { call as send, type PinningCalls } from '../../client/part-calls.ts';
import { decodeOrKeep } from '../../machine/shared/answer-value.ts';
import type { Run } from '../../operations/data-type.ts';
import { textsOf } from '../../operations/encoded-steps.ts';
import { malformed } from '../../operations/operation-request.ts';
import { MAX_PAGE_LENGTH, type RunOptions } from '../../operations/run-operation.ts';
import { Maps } from '../../data/maps/operations.ts';
import type { TransactionOptions } from '../../data/transactions/client/transaction-runner.ts';
import { checkStart } from './client/definition.ts';
import { endAllHolds, endHold } from './client/end-hold.ts';
import { cancelRun, removeRun, retryRun, sendEvent, startRun } from './client/run-changes.ts';
import { awaitEnd, getRun, listHeld, listRuns, resultOf, runningSteps, stepOf } from './client/run-reads.ts';
import { type Entry, RunStore } from './client/run-store.ts';
import { describeRun, noRun } from './errors.ts';
import { type Head, type Message, RunKeys, type StepRecord, storeName } from './layout.ts';
import { checkName, checkSize, checkWorkflowName, MAX_EVENT_BYTES, MAX_VALUE_BYTES } from './limits.ts';
import type { RunFailure, RunState, RunSummary } from './types.ts';
import { shownRecord } from './shown-record.ts';

/* Implements the workflow operations for HTTP, RESP and the command line. */

/** A page ends with the item that brings its values to this size. */
const MAX_PAGE_BYTES = 1 << 20;

interface Request {
  readonly store: RunStore;
  readonly id: string;
  readonly fields: Fields;
  readonly query: QueryOptions;
  readonly command: TransactionOptions;
}

/**
 * `client.partCalls` creates a new object each time. One is kept per client, because `RunStore` caches its
 * transaction runner by that object.
 */
const callsByClient = new WeakMap<Client, PinningCalls>();

function callsOf(client: Client): PinningCalls {
  if (!callsByClient.has(client)) callsByClient.set(client, client.partCalls);
  return callsByClient.get(client)!;
}

function queryOf({ timeoutMs, signal, level }: RunOptions): QueryOptions {
  return { timeoutMs, signal, level };
}

/** `action` names a change in the audit log. */
function run(serve: (request: Request) => Promise<Result | null>, action?: string): Run {
  return async (client, fields, call) => {
    const { name, id, value } = fields as { name: string; id: string; value?: Uint8Array };
    const { timeoutMs, signal, idempotencyKey } = call;
    asMalformed(() => {
      checkWorkflowName(name);
      for (const field of ['id', 'event', 'group'])
        if (field in fields) checkName(`the ${field}`, fields[field]);
      if (action === 'start') checkStart({ id });
      if (action === 'send' && idempotencyKey !== undefined) checkName('the idempotency key', idempotencyKey);
    });
    if (action !== undefined) call.onCommand?.({ action: `workflow.${action}`, target: name });
    const flags = ['force', 'reuseId'].filter((flag) => fields[flag] === true);
    const fingerprint =
      idempotencyKey === undefined ? undefined : [action, name, id, fields['event'], value, ...flags];
    const command = { timeoutMs, signal, idempotencyKey, fingerprint };
    const inputKey = 'id' in fields ? new RunKeys(id).input : null;
    const shown = (key: string, stored: Uint8Array): unknown => shownRecord(stored, key === inputKey);
    const store = new RunStore(callsOf(client), name, action === undefined ? shown : undefined);
    return serve({ store, id, fields, query: queryOf(call), command });
  };
}

function asMalformed<T>(read: () => T): T {
  try {
    return read();
  } catch (error) {
    throw malformed(messageOf(error));
  }
}

/**
 * Decodes the request's value. A value that cannot be decoded is refused here, because it would otherwise
 * fail in the workers.
 */
function valueIn({ value }: Fields, what: string, maxBytes: number): unknown {
  if (!(value instanceof Uint8Array)) return undefined;
  checkSize(what, value, maxBytes);
  return asMalformed(() => decodeOrKeep(value, 0, value.length));
}

function encoded(value: unknown): Uint8Array | undefined {
  return value === undefined ? undefined : bytesOfValue(value);
}

function shownError(error: RunFailure | undefined): Result | undefined {
  return error && { ...error, code: error.code?.toString() };
}

function shownRun(summary: RunSummary): Result {
  return { ...summary, held: summary.held && { ...summary.held } };
}

function limitIn({ limit = Infinity }: Fields): number {
  return Math.max(1, Math.min(limit as number, MAX_PAGE_LENGTH));
}

const padded = (number: number): string => String(number).padStart(16, '0');

/**
 * Returns a page of a run's entries under a prefix, sorted by the cursor from `rowOf` and not by key. It
 * scans all of those entries, and keeps only the rows of the page in memory.
 */
async function sortedPage<Value>(
  { store, id, fields, query }: Request,
  prefixOf: (keys: RunKeys, head: Head) => string,
  rowOf: (entry: Entry<Value>, keys: RunKeys, head: Head) => { cursor: string; item: Result } | undefined,
): Promise<{ items: Result[]; next: string | null }> {
  const keys = new RunKeys(id);
  const { head } = await store.head(id, keys, query);
  if (head === undefined) throw noRun(store.workflow, id);
  const [limit, from] = [limitIn(fields), (fields['after'] ?? '') as string];
  let rows: { cursor: string; item: Result }[] = [];
  /** The first row that did not fit. */
  let end: string | undefined;
  for (let after: string | undefined, more = true; more;) {
    const page = await store.page<Value>(prefixOf(keys, head), after, MAX_PAGE_LENGTH, query);
    [after, more] = [page.entries.at(-1)?.key, page.more];
    const found = page.entries.flatMap((entry) => rowOf(entry, keys, head) ?? []);
    rows = [...rows, ...found.filter(({ cursor }) => cursor > from && (end === undefined || cursor < end))];
    rows.sort((a, b) => (a.cursor < b.cursor ? -1 : 1));
    let count = 0;
    for (let bytes = 0; count < Math.min(limit, rows.length) && bytes < MAX_PAGE_BYTES; count++)
      bytes += (rows[count]!.item['value'] as Uint8Array | undefined)?.length ?? 0;
    end = rows[count]?.cursor ?? end;
    rows.length = count;
  }
  return { items: rows.map(({ item }) => item), next: end === undefined ? null : rows.at(-1)!.cursor };
}

export const RUNS: Readonly<Record<string, Run>> = {
  async workflows(client, fields, call) {
    const { prefix = '', after } = fields as { prefix?: string; after?: string };
    const limit = limitIn(fields);
    const range = { prefix: storeName(prefix), after: after === undefined ? after : storeName(after), limit };
    const maps = await send<{ name: string }[]>(callsOf(client), Maps.maps, range, queryOf(call));
    const workflows = maps.map(({ name }) => ({ name: name.slice(storeName('').length) }));
    return { workflows, next: workflows.length === limit ? workflows.at(-1)!.name : null };
  },

  start: run(({ store, id, fields, command }) => {
    const { group, priority, reuseId } = fields as { group?: string; priority?: number; reuseId?: boolean };
    const input = valueIn(fields, 'the input of a run', MAX_VALUE_BYTES);
    return startRun(
      store,
      // The input is encoded now, so that its decoded objects can be garbage-collected before the commit.
      typeof input === 'object' && input !== null ? new Encoded(encodeValue(input)) : input,
      { id, group, priority, reuseId },
      command,
    );
  }, 'start'),

  runs: run(async ({ store, fields, query }) => {
    const { state, after } = fields as { state?: RunState; after?: string };
    const { runs, next } = await listRuns(store, { state, after, limit: limitIn(fields) }, query);
    return { runs: runs.map(shownRun), next };
  }),

  get: run(async ({ store, id, query }) => {
    const found = await getRun(store, id, query);
    if (found === undefined) throw noRun(store.workflow, id);
    const { input, result, error, ...others } = found;
    const steps = found.state === 'running' ? await runningSteps(store, id, query) : [];
    const running = steps.length === 0 ? undefined : steps.map((step) => ({ ...step }));
    return {
      ...shownRun(others),
      running,
      error: shownError(error),
      input: encoded(input),
      result: encoded(result),
    };
  }),

  steps: run(async (request) => {
    const { items, next } = await sortedPage<StepRecord>(
      request,
      ({ steps }, { round = 0 }) => `${steps}${round}/`,
      ({ key, value: record }, { steps }, head) => {
        const place = key.slice(steps.length);
        const { value, error, ...others } = stepOf(head, place, record);
        const cursor = `${padded(record.startedMs)}/${padded(record.order ?? Number.MAX_SAFE_INTEGER)}/${place}`;
        return { cursor, item: { ...others, error: shownError(error), value: encoded(value) } };
      },
    );
    return { steps: items, next };
  }),

  result: run(async ({ store, id, fields, query }) => {
    const head = await awaitEnd(store, id, (fields['waitMs'] ?? 0) as number, query);
    return head.state === 'running' ? null : { value: bytesOfValue(resultOf(store.workflow, id, head)) };
  }),

  send: run(async ({ store, id, fields, command }) => {
    const value = valueIn(fields, 'the value of an event', MAX_EVENT_BYTES);
    // The event is stored as a record, which counts towards the nesting depth of its value.
    asMalformed(() => encodeValue({ value }));
    await sendEvent(store, id, { event: fields['event'] as string, value }, command);
    return { sent: true };
  }, 'send'),

  events: run(async (request) => {
    const { items, next } = await sortedPage<Message>(
      request,
      ({ inbox }) => inbox,
      ({ key, revision, value: { event, sentMs, value } }, { inbox }) =>
        event === undefined
          ? undefined
          : {
              cursor: `${padded(revision)}/${key.slice(inbox.length)}`,
              item: { name: event, sentMs, value: bytesOfValue(value) },
            },
    );
    return { events: items, next };
  }),

  cancel: run(async ({ store, id, fields, command, query }) => {
    if (await cancelRun(store, id, { ...command, force: fields['force'] === true }))
      return { cancelled: true };
    const { head } = await store.head(id, new RunKeys(id), query);
    if (head?.isCancelling !== true || head.state === 'cancelled') return { cancelled: false };
    throw new CordwoodError(
      'CONFLICT',
      `${describeRun(store.workflow, id)} is cancelled already, but has not ` +
        'undone its steps. To skip undoing them, cancel it with force',
    );
  }, 'cancel'),

  retry: run(async ({ store, id, fields: { steps }, command }) => {
    const names = steps === undefined ? undefined : textsOf(steps);
    if (names === null) throw malformed('"steps" must be a list of names');
    return { retried: await retryRun(store, id, names, command) };
  }, 'retry'),

  held: run(async ({ store, fields, query }) => {
    const { runs, next } = await listHeld(
      store,
      { after: fields['after'] as string | undefined, limit: limitIn(fields) },
      query,
    );
    return { runs: runs.map(shownRun), next };
  }),

  resume: run(
    async ({ store, id, command }) => ({ resumed: await endHold(store, id, 'resume', command) }),
    'resume',
  ),

  resumeAll: run(
    async ({ store, command }) => ({ count: await endAllHolds(store, 'resume', command) }),
    'resumeAll',
  ),

  fail: run(
    async ({ store, id, command }) => ({ failed: await endHold(store, id, 'fail', command) }),
    'fail',
  ),

  failAll: run(
    async ({ store, command }) => ({ count: await endAllHolds(store, 'fail', command) }),
    'failAll',
  ),

  delete: run(async ({ store, id, command }) => {
    if (!(await removeRun(store, id, command))) throw noRun(store.workflow, id);
    return { deleted: true };
  }, 'delete'),
};
