import type { Client } from '../../../lib/client.ts';
import { Counters } from '../../../lib/data/counters/operations.ts';
import { Merged } from '../../../lib/data/crdts/operations.ts';
import { Locks } from '../../../lib/data/locks/operations.ts';
import { Maps } from '../../../lib/data/maps/operations.ts';
import { Queues } from '../../../lib/data/queues/operations.ts';
import { Stacks } from '../../../lib/data/stacks/operations.ts';
import { Workflows } from '../../../lib/extensions/workflows/operations.ts';
import { requestOf } from '../../../lib/operations/operation-request.ts';
import { runOperation } from '../../../lib/operations/run-operation.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { Fields, Operation, Result } from '../../../protocol/operations/operation.ts';
import { MAX_BYTES, packedList, packedValue, type Shape } from './costly-values.ts';

/** Stores the data that makes a request expensive, under a name of its own. */
export class Stock {
  readonly #client: Client;
  readonly name: string;
  readonly shape: Shape;

  constructor(client: Client, name: string, shape: Shape) {
    this.#client = client;
    this.name = name;
    this.shape = shape;
  }

  /** Whether lists get many items instead of large ones. */
  get isMany(): boolean {
    return this.shape === 'many tiny values';
  }

  async run(operation: Operation, fields: Fields = {}): Promise<Result> {
    const request = requestOf(operation, { name: this.name, ...fields });
    return (await runOperation(this.#client, request, { timeoutMs: 120_000 }))!;
  }

  /** Runs an operation with the largest value that it takes. */
  store(operation: Operation, fields: Fields = {}): Promise<Result> {
    const { max } = operation.takes.find(({ type }) => type === 'value')!;
    return this.run(operation, { value: packedValue(this.shape, Math.min(max, MAX_BYTES)), ...fields });
  }

  /** With `isMany`, makes more items than a page of a list has. */
  async fill(add: (item: string) => Promise<unknown>): Promise<void> {
    if (this.isMany) await Promise.all(Array.from({ length: 1100 }, (_, i) => add(`${this.name}-${i}`)));
  }
}

const TINY = encodeValue(0);
const HOUR_MS = 3_600_000;

/** Prepares data for an operation, and resolves to fields that its request needs. Queries of one type share their data. */
type Prepare = (stock: Stock, operation: Operation) => Promise<Fields>;

function returnsValues({ yields, answers }: Operation): boolean {
  return /"type":"values?"/.test(JSON.stringify(yields ?? answers ?? null));
}

async function queues(stock: Stock, operation: Operation): Promise<Fields> {
  const take = (): Promise<Result> => stock.run(Queues.take, { leaseMs: HOUR_MS });
  const pushMany = (): Promise<Result> => stock.run(Queues.pushMany, { values: packedList(TINY, 10_000) });
  const fail = ({ id, token }: Result): Promise<Result> =>
    stock.run(Queues.fail, { id, token, reason: 'x'.repeat(1000) });
  const isRead = operation.right === 'read';
  await stock.run(Queues.set, { maxTries: 1, keepResultMs: HOUR_MS });
  if (isRead || operation === Queues.takeFailed) {
    await stock.store(Queues.push, { key: 'key', group: 'group' });
    await fail(await take());
    if (stock.isMany) await pushMany();
    if (stock.isMany) await Promise.all(Array.from({ length: 1100 }, async () => fail(await take())));
  }
  if (isRead) {
    await stock.store(Queues.schedule, { schedule: 'schedule', everyMs: HOUR_MS });
    await stock.run(Queues.push, { value: TINY, priority: 9 });
    const { id, token } = await take();
    await stock.store(Queues.progress, { id, token });
    await stock.store(Queues.ack, { id, token });
    await stock.store(Queues.push);
    await stock.fill((item) => stock.run(Queues.push, { name: item, value: TINY }));
    await stock.fill((group) => stock.run(Queues.push, { group, value: TINY }));
    return { id, key: 'key' };
  }
  if (operation.takes.some(({ name }) => name === 'token')) {
    await stock.run(Queues.push, { value: TINY });
    const { id, token } = await take();
    return { id, token };
  }
  if (operation === Queues.take || operation === Queues.takeMany)
    await (stock.isMany ? pushMany() : stock.store(Queues.push));
  return operation === Queues.schedule ? { everyMs: HOUR_MS } : {};
}

/** By data type. A new type must be added here, or its operations fail the test of their costs. */
export const PREPARE: Readonly<Record<string, Prepare>> = {
  async stacks(stock, operation) {
    if (!returnsValues(operation) && operation.right === 'write') return {};
    if (stock.isMany) await stock.run(Stacks.pushMany, { values: packedList(TINY, MAX_BYTES / 4) });
    else await stock.store(Stacks.push);
    if (operation.right === 'read') await stock.fill((name) => stock.run(Stacks.create, { name }));
    return {};
  },
  async maps(stock, { right }) {
    if (right === 'write') return {};
    const { revision } = await stock.store(Maps.put, { key: 'key' });
    await stock.fill((key) => stock.run(Maps.put, { key: `a${key}`, value: TINY }));
    await stock.fill((name) => stock.run(Maps.put, { name, key: 'key', value: TINY }));
    return { position: (revision as number) - 1 };
  },
  async counters(stock) {
    await stock.fill((name) => stock.run(Counters.add, { name }));
    return {};
  },
  async locks(stock, { right }) {
    if (right === 'write') return {};
    const { max } = Locks.acquire.takes.find(({ type }) => type === 'value')!;
    const fields = { ttlMs: HOUR_MS, permits: 2000, value: packedValue(stock.shape, max) };
    await stock.run(Locks.acquire, { ...fields, owner: 'owner' });
    await stock.fill((owner) => stock.run(Locks.acquire, { ...fields, owner }));
    await stock.fill((name) => stock.run(Locks.acquire, { name, owner: 'owner', ttlMs: HOUR_MS }));
    return {};
  },
  async crdts(stock, { right }) {
    if (right === 'write') return {};
    await stock.store(Merged.mapPut, { key: 'key' });
    await stock.run(Merged.setAdd, { member: 'member' });
    await stock.fill((key) => stock.run(Merged.mapPut, { key: `a${key}`, value: TINY }));
    await stock.fill((member) => stock.run(Merged.setAdd, { member }));
    return {};
  },
  queues,
  async workflows(stock, operation) {
    const id = 'run';
    if (operation.right === 'read') await stock.store(Workflows.start, { id });
    else if (operation !== Workflows.start) await stock.run(Workflows.start, { id });
    if (operation.right === 'read' && stock.shape !== 'deep nesting')
      await stock.store(Workflows.send, { id, event: 'event' });
    return { id };
  },
  transactions: () => Promise.resolve({}),
  namespaces: () => Promise.resolve({}),
};
