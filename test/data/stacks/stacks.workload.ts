import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '../../../lib/built-in/client.ts';
import { pick } from '../../../lib/testing/scenario.ts';
import {
  type ApiName,
  apiNames,
  hangUp,
  openApi,
  type RawApiName,
  rawApiNames,
  type Request,
  sendWithKey,
} from '../../sim/pairs/apis.ts';
import { Ledger } from '../../sim/pairs/ledger.ts';
import { type Program, unless } from '../../sim/pairs/program.ts';
import type { Workload } from '../../sim/pairs/workload.ts';
import { consumeOne } from './support/safe-consumer.ts';
import { contentsOf } from './support/workers.ts';

const push = (value: string): Request<unknown> => ({
  client: (client, options) => client.stack('s').push(value, options),
  http: ['POST', '/v1/stacks/s/push', { value }],
  resp: ['push', 's', value],
  read: (fields) => fields['size'] ?? fields['value'],
});

const pop = (waitMs: number): Request<string> => ({
  client: (client, options) => unless('NOT_FOUND', client.stack<string>('s').pop({ ...options, waitMs })),
  http: ['POST', '/v1/stacks/s/pop'],
  resp: ['pop', 's'],
  waitMs,
  read: ({ value }) => value as string,
});

const moveTo = (to: string, waitMs: number): Request<string> => ({
  client: (client, options) => client.stack<string>('s').move(to, { ...options, waitMs }),
  http: ['POST', '/v1/stacks/s/move', { to }],
  resp: ['stack', 'move', 's', to],
  waitMs,
  read: ({ value }) => value as string,
});

/** Resolves when the cluster has the operations of 0.7.0. A leader of an earlier release does not know them. */
async function untilUpgraded(program: Program, client: Client): Promise<void> {
  while ((await program.attempt(() => client.stack('none').clear(), 'BAD_COMMAND')).outcome !== 'applied')
    await program.pause();
}

async function drain(program: Program, ledger: Ledger): Promise<void> {
  const stack = (await program.connect()).stack<string>('s');
  for (const value of await stack.popMany(100_000)) ledger.receive(program, value);
  ledger.check();
  await stack.drop();
}

/** Pushes and waiting pops, each sent once: every outcome must be true. */
const waiting = (name: ApiName): Workload => ({
  name: `stacks: waiting pops, ${name}`,
  create() {
    const ledger = new Ledger();
    return {
      async main(program) {
        const api = await openApi(name, program);
        const take = () => ledger.take(program, () => api.send(pop(pick(program.rng, [50, 3000]))));
        await program.repeat(() => ledger.send(program, (value) => api.send(push(value))), take, take);
      },
      verify: (program) => drain(program, ledger),
    };
  },
});

/** The same with idempotency keys: each request is repeated until it is answered, and once more after that. */
const keyed = (name: ApiName): Workload => ({
  name: `stacks: idempotency keys, ${name}`,
  create() {
    const ledger = new Ledger();
    return {
      async main(program) {
        const api = await openApi(name, program);
        await program.repeat(
          () => ledger.send(program, (value) => sendWithKey(program, api, push(value))),
          () => ledger.take(program, () => sendWithKey(program, api, pop(200))),
        );
      },
      verify: (program) => drain(program, ledger),
    };
  },
});

/** Callers hang up while their pop is being committed. The value must come back, unless its reply had already left. */
const hangingUp = (name: RawApiName): Workload => ({
  name: `stacks: callers that hang up, ${name}`,
  create() {
    const ledger = new Ledger();
    return {
      async main(program) {
        const client = await program.connect();
        const leave = async (): Promise<string | undefined> => {
          const { reply, hasLostNode } = await hangUp(name, program, pop(1000));
          // A node that dies between the pop and its return takes the value with it.
          if (reply === undefined) ledger.excuseLossIf(hasLostNode);
          return reply;
        };
        const fill = () => ledger.send(program, (value) => client.stack('s').push(value));
        await program.repeat(fill, () => ledger.take(program, leave));
      },
      verify: (program) => drain(program, ledger),
    };
  },
});

/** Consumers move each value to a stack of their own. No event excuses a loss. Some values are large. */
const moving = (name: ApiName): Workload => ({
  name: `stacks: consumers that move, ${name}`,
  canEmbed: name === 'client',
  create() {
    const ledger = new Ledger();
    /** A consumer takes over the stacks of one whose process has ended. */
    const owners: Program[] = [];
    const claimPrefix = (program: Program): string => {
      const free = owners.findIndex(({ endpoint }) => endpoint.runtime.dead);
      const at = free === -1 ? owners.length : free;
      owners[at] = program;
      return `own/${at}/`;
    };
    return {
      async main(program) {
        const [client, api] = [await program.connect(), await openApi(name, program)];
        await untilUpgraded(program, client);
        const consumers = [claimPrefix(program), claimPrefix(program)].map((own) => {
          const move = () => api.send(moveTo(own + program.unique(), pick(program.rng, [50, 3000])));
          const work = (value: string): void => ledger.receive(program, value.trimEnd(), true);
          return () => program.attempt(() => consumeOne(client, own, move, work), 'NOT_FOUND');
        });
        const fill = () =>
          ledger.send(program, (item) =>
            client.stack('s').push(item.padEnd(pick(program.rng, [0, 0, 0, 20_000]))),
          );
        await program.repeat(() => Promise.all([fill(), fill()]), ...consumers);
      },
      async verify(program) {
        const client = await program.connect();
        const left: string[] = [];
        for await (const { name: stack } of client.stacks()) {
          left.push(...(await client.stack<string>(stack).range()).map((value) => value.trimEnd()));
          await client.stack(stack).drop();
        }
        assert.equal(new Set(left).size, left.length, 'no value is stored twice');
        for (const item of left) ledger.receive(program, item, true);
        ledger.check();
      },
    };
  },
});

/** Workers with pipelined pushes, large values, and slow or failing handlers. No event excuses a loss, or a stack or lock that remains. */
const working: Workload = {
  name: 'stacks: workers',
  canEmbed: true,
  create() {
    const ledger = new Ledger();
    const isRotten = (item: string): boolean => item.endsWith('7');
    const work = (
      program: Program,
      client: Client,
      signal: AbortSignal,
      concurrency: number,
    ): Promise<void> =>
      client.stack<string>('s').work(
        async (value, context) => {
          const item = value.trimEnd();
          if (isRotten(item)) throw new Error('rotten');
          const ms = pick(program.rng, [0, 0, 20, 1500]);
          if (ms > 0) await sleep(ms);
          // Only this counts as success, so a value that is deleted after an abort is lost.
          if (!context.signal.aborted) ledger.receive(program, item, mayRepeat(program));
        },
        { concurrency, signal, onError: () => program.progress() },
      );
    const mayRepeat = ({ costs }: Program): boolean =>
      costs.endsLeases === true || costs.killsPrograms === true;
    return {
      async main(program) {
        const client = await program.connect();
        await untilUpgraded(program, client);
        const fill = () =>
          ledger.send(program, (item) =>
            client.stack('s').push(item.padEnd(pick(program.rng, [0, 0, 0, 20_000]))),
          );
        await Promise.all([
          work(program, client, program.stopping, pick(program.rng, [1, 4, 30])),
          program.repeat(() => Promise.all([fill(), fill(), fill()])),
        ]);
      },
      async verify(program) {
        const client = await program.connect();
        const stopping = new AbortController();
        // A single handler would need longer for a thousand values than the check may take.
        const worker = work(program, client, stopping.signal, 30);
        const isDone = async (): Promise<boolean> => {
          let [values, locks] = [0, 0];
          for await (const { name, size } of client.stacks()) if (name !== 's/failed') values += size;
          for await (const _ of client.locks()) locks++;
          return values === 0 && locks === 1;
        };
        while (!(await isDone())) await sleep(2000);
        stopping.abort();
        await worker;
        const { 's/failed': failed = [], ...others } = await contentsOf(client);
        assert.deepEqual(others, { s: [] });
        for (const item of (failed as string[]).map((value) => value.trimEnd())) {
          assert.ok(isRotten(item), `${item} has not failed`);
          ledger.receive(program, item);
        }
        ledger.check();
        await Promise.all([client.stack('s').drop(), client.stack('s/failed').drop()]);
      },
    };
  },
};

/** Each item passes through several handlers, each of which acknowledges it in the commit that pushes its next step. */
const searching: Workload = {
  name: 'stacks: a search until the stack is empty',
  canEmbed: true,
  steps: 4,
  create() {
    const ledger = new Ledger();
    const search = (program: Program, client: Client, signal?: AbortSignal): Promise<void> =>
      client.stack<[item: string, stepsLeft: number]>('s').work(
        ([item, stepsLeft], context) =>
          client.transaction((tx) => {
            tx.ack(context);
            if (stepsLeft > 0) tx.stack('s').push([item, stepsLeft - 1]);
            else tx.stack('done').push(item);
          }),
        { untilEmpty: true, leaseMs: 2000, signal, onError: (error) => program.fail(error) },
      );
    return {
      async main(program) {
        const client = await program.connect();
        await program.repeat(async () => {
          let own!: string;
          const { outcome } = await ledger.send(program, (item) => client.stack('s').push([(own = item), 2]));
          const searched = await program.attempt(() => search(program, client, program.stopping));
          const done = await program.attempt(() => unless('NOT_FOUND', client.stack<string>('done').range()));
          const outcomes = [outcome, searched.outcome];
          if (
            done.outcome !== 'applied' ||
            outcomes.some((one) => one !== 'applied') ||
            program.stopping.aborted
          )
            return;
          assert.ok(done.value?.includes(own), `a worker has ended before ${own} was done`);
          program.progress();
        });
      },
      async verify(program) {
        const client = await program.connect();
        await search(program, client);
        const { done = [], ...others } = await contentsOf(client);
        assert.deepEqual(
          Object.keys(others).filter((name) => name !== 'locks'),
          ['s'],
        );
        for (const item of done as string[]) ledger.receive(program, item);
        ledger.check();
        await Promise.all([client.stack('s').drop(), client.stack('done').drop()]);
      },
    };
  },
};

/** Each program keeps an undo history of its own, and compares it with arrays. The values fill several slabs. */
const history: Workload = {
  name: 'stacks: a bounded history',
  canEmbed: true,
  create() {
    /** The stacks of the programs that have ended normally, top first. */
    const final = new Map<string, string[]>();
    return {
      async main(program) {
        const client = await program.connect();
        const open = () => ({ stack: client.stack<string>(program.unique()), values: [] as string[] });
        const [done, undone] = [open(), open()];
        const bound = { maxSize: 8, dropOldest: true };
        const once = <T>(call: (options: { idempotencyKey: string }) => Promise<T>): Promise<T> => {
          const idempotencyKey = program.unique();
          return program.retry(() => call({ idempotencyKey }));
        };
        const move = async (from: typeof done, to: typeof done): Promise<void> => {
          assert.equal(await once((key) => from.stack.move(to.stack, key)), from.values[0]);
          to.values.unshift(...from.values.splice(0, 1));
        };
        const edit = async (): Promise<void> => {
          const values = [1, 2, 3].map(() => program.unique().padEnd(700));
          await once((key) => done.stack.pushMany(values, { ...bound, ...key }));
          done.values = [...values.reverse(), ...done.values].slice(0, bound.maxSize);
          assert.equal(await once((key) => undone.stack.clear(key)), undone.values.splice(0).length);
        };
        const trim = async (): Promise<void> =>
          assert.equal(await once((key) => done.stack.trim(6, key)), done.values.splice(6).length);
        await untilUpgraded(program, client);
        for (const { stack } of [done, undone]) await once((key) => stack.create(key));
        await program.repeat(async () => {
          await pick(program.rng, [edit, edit, trim, () => move(done, undone), () => move(undone, done)])();
          const read = await program.attempt(() => done.stack.range(0, -1, { pageSize: 5 }), 'CONFLICT');
          if (read.outcome !== 'applied') return;
          assert.deepEqual(read.value, done.values);
          program.progress();
        });
        for (const { stack, values } of [done, undone]) final.set(stack.name, values);
      },
      async verify(program) {
        const client = await program.connect();
        for (const [name, values] of final) assert.deepEqual(await client.stack(name).range(), values);
        for await (const { name } of client.stacks()) await client.stack(name).drop();
      },
    };
  },
};

export const workloads: readonly Workload[] = [
  ...apiNames.flatMap((name) => [waiting(name), keyed(name), moving(name)]),
  ...rawApiNames.map(hangingUp),
  working,
  searching,
  history,
];
