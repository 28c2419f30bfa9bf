// @shares-process
// Jobs, flows, schedulers and workers that vanish, on simulated clusters under every kind of fault.
import assert from 'node:assert';
import t from '../../support/tap.ts';
import { BullPart } from '../../../lib/extensions/bullmq/public.ts';
import type { InputsOf } from '../../../lib/extensions/bullmq/client/bull-connection.ts';
import { type Client, combine } from '../../../lib/index.ts';
import type { Commands } from '../../../lib/extensions/bullmq/state/bull-part.ts';
import {
  BULL_OP,
  List,
  type NewJob,
  type Placement,
  type StoredJob,
  type JobConsumer,
} from '../../../lib/extensions/bullmq/state/calls.ts';
import { faultErrors } from '../../../lib/testing/expected-errors.ts';
import { simulate } from '../../../lib/testing.ts';
import { sampledSeeds } from '../../support/sampled-seeds.ts';

/** `SEEDS=100-200` tries others. */
const [FIRST, LAST = FIRST] = (process.env['SEEDS'] ?? '1-6').split('-').map(Number) as [number, number?];
const QUEUES = ['bull:a', 'bull:b'];
const JOB_LISTS = Object.values(List).filter((list) => list !== List.schedulers);
const LOCK_MS = 200;

function send<Name extends keyof Commands>(
  client: Client,
  name: Name,
  queue: string,
  ...inputs: InputsOf<Commands[Name]>
): Promise<ReturnType<Commands[Name]>> {
  return client.send([BULL_OP, name, [queue, ...inputs]]);
}

/** What the clients of one run were told. */
class Story {
  /** Keys of the jobs that were acknowledged, each with those of its children. */
  readonly added = new Map<string, string[]>();
  /** The result of each job whose completion was acknowledged. */
  readonly completed = new Map<string, string>();
  stalled = 0;
  scheduled = 0;
  /** The callers' clock, which also gives ids. */
  #nowMs = 1_000_000;

  get nowMs(): number {
    return (this.#nowMs += 7);
  }

  job(placement: Placement | null): NewJob {
    return [`j${this.nowMs}`, 'job', '{}', '{}', this.nowMs, placement];
  }

  async add(client: Client, queue: string, placement: Placement): Promise<void> {
    const [id] = await send(client, 'add', queue, [this.job(placement)]);
    this.added.set(`${queue}:${id!}`, []);
  }

  async addFlow(client: Client, queueKey: string): Promise<void> {
    const root = this.job({ awaitsChildren: true });
    const children = QUEUES.map(
      (queue) => [queue, this.job({ parent: { id: root[0]!, queueKey } })] as const,
    );
    await send(client, 'addFlow', queueKey, this.nowMs, [[queueKey, root], ...children]);
    const keys = children.map(([queue, [id]]) => `${queue}:${id!}`);
    for (const key of keys) this.added.set(key, []);
    this.added.set(`${queueKey}:${root[0]!}`, keys);
  }

  async schedule(client: Client, queue: string): Promise<void> {
    await send(
      client,
      'setScheduler',
      queue,
      's',
      this.nowMs,
      { name: 's', every: 300, data: '{}', options: '{}' },
      NEXT,
    );
  }

  async rescue(client: Client, queue: string): Promise<void> {
    const { length } = (await send(client, 'rescueStalled', queue, LOCK_MS, Infinity)) as string[];
    this.stalled += length;
  }

  /** Takes a job, and completes it, retries it or vanishes. */
  async work(client: Client, queue: string, end: 'complete' | 'retry' | 'vanish'): Promise<void> {
    const token = `t${this.nowMs}`;
    const consumer: JobConsumer = [token, end === 'vanish' ? LOCK_MS : 10 * LOCK_MS, null, null, null];
    const taken = await send(client, 'take', queue, this.nowMs, consumer);
    if ('jobs' in taken || taken.length === 2) return;
    const [id] = taken;
    const key = `${queue}:${id}`;
    assert(!this.completed.has(key), `${key} runs after it has completed`);
    if (
      taken[12]?.scheduler !== undefined &&
      (await send(client, 'advanceScheduler', queue, 's', this.nowMs, id, NEXT))
    )
      this.scheduled++;
    if (end === 'retry') await send(client, 'postpone', queue, id, token, this.nowMs, 50, ['no', '[]'], null);
    if (end !== 'complete') return;
    const answer = await send(client, 'complete', queue, id, token, this.nowMs, token, null, 0, null);
    assert.notEqual(answer, -4, `${key} runs before its children have completed`);
    if (answer !== 0) return;
    assert(!this.completed.has(key), `${key} completes twice`);
    this.completed.set(key, token);
  }

  async finish(client: Client): Promise<void> {
    const isDone = async (queue: string): Promise<boolean> =>
      (await client.ask<number[]>([BULL_OP, 'counts', [queue, null]])).every(
        (n, list) => n === 0 || list === List.completed,
      );
    for (const queue of QUEUES) await send(client, 'removeScheduler', queue, 's');
    for (let rounds = 0; !(await Promise.all(QUEUES.map(isDone))).every(Boolean); rounds++) {
      assert(rounds < 20_000, 'jobs are stuck');
      await Promise.all(
        QUEUES.flatMap((queue) => [this.rescue(client, queue), this.work(client, queue, 'complete')]),
      );
    }
    const stored = (key: string): Promise<StoredJob | null> => client.ask([BULL_OP, 'jobAt', ['', key]]);
    const check = async (key: string): Promise<void> => {
      const result = (await stored(key))?.[11];
      assert.equal(typeof result, 'string', `${key} is lost`);
      assert.equal(result, this.completed.get(key) ?? result, `${key} has another result`);
    };
    await Promise.all([...this.added.keys(), ...this.completed.keys()].map(check));
  }
}

const NEXT = { dueMs: null, options: '{}', offset: 0, priority: 0, lifo: false };

/** Each job is in the one list that it names itself, and the lists are as long as they are counted. */
function assertOneState(ask: (query: unknown) => unknown): void {
  for (const queue of QUEUES) {
    const lists = ask([BULL_OP, 'ids', [queue, JOB_LISTS, 0, Number.MAX_SAFE_INTEGER, false]]) as string[][];
    const counts = ask([BULL_OP, 'counts', [queue, null]]) as number[];
    assert.deepEqual(
      lists.map(({ length }) => length),
      counts.slice(0, lists.length),
    );
    assert.equal(new Set(lists.flat()).size, lists.flat().length);
    for (const [list, ids] of lists.entries())
      for (const id of ids) assert.equal(ask([BULL_OP, 'state', [queue, id]]), list);
  }
}

t.test('no job is lost, completes twice, or is in two states', async (t) => {
  const totals = { jobs: 0, flows: 0, stalled: 0, scheduled: 0, faults: 0 };
  const isEnough = (): boolean =>
    !('SEEDS' in process.env) && Object.values(totals).every((count) => count > 0);
  for (const seed of sampledSeeds(FIRST, LAST - FIRST + 1, isEnough)) {
    const story = new Story();
    let commands = 0;
    const { faults } = await simulate({
      seed,
      expectedErrors: faultErrors,
      machine: () => combine({ name: 'jobs', parts: [new BullPart()] }),
      step: ({ client, rng }) => {
        const queue = QUEUES[Math.floor(rng.next() * 2)]!;
        const roll = rng.next() * 100;
        if (roll < 18)
          return story.add(client, queue, [{}, { delay: 100 }, { priority: 2 }][Math.floor(roll) % 3]!);
        if (roll < 24) return story.addFlow(client, queue);
        if (roll < 27) return story.schedule(client, queue);
        if (roll < 37) return story.rescue(client, queue);
        return story.work(client, queue, roll < 43 ? 'vanish' : roll < 50 ? 'retry' : 'complete');
      },
      invariant: (replica) => {
        if (++commands % 200 === 0) assertOneState((query) => replica.ask(query));
      },
      last: ({ client }) => story.finish(client),
    });
    totals.jobs += story.added.size;
    totals.flows += [...story.added.values()].filter(({ length }) => length > 0).length;
    totals.stalled += story.stalled;
    totals.scheduled += story.scheduled;
    totals.faults += faults.size;
  }
  for (const [what, count] of Object.entries(totals)) t.ok(count > 0, `${what}: ${count}`);
});
