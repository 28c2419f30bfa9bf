// Orders with steps, transactions, events, sleeps and children. Each step may be tried once, so no fault may cost an attempt.
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '../../../lib/built-in/client.ts';
import { hasCode } from '../../../lib/data/queues/client/retry-command.ts';
import { QueueLevel } from '../../../lib/data/queues/levels.ts';
import { HandlerStarts } from '../../sim/pairs/handler-starts.ts';
import { Ledger } from '../../sim/pairs/ledger.ts';
import type { Program } from '../../sim/pairs/program.ts';
import type { Workload } from '../../sim/pairs/workload.ts';

const ONCE = { maxTries: 1 };
/** Most outages outlast it. */
const LIMITED = { ...ONCE, timeLimitMs: 1000 };
const ITEMS = [1, 2];
const HOUR_MS = 3_600_000;

/** Within the function of a workflow, it would cause a warning. */
const firstOf = (offers: readonly Promise<string>[]): Promise<string> => Promise.race(offers);

export const workloads: readonly Workload[] = [
  {
    name: 'workflows',
    canEmbed: true,
    steps: 3,
    create() {
      const ledger = new Ledger();
      const starts = new HandlerStarts();
      /** By run and step: what the code has got. */
      const results = new Map<string, unknown>();
      /** The events that were acknowledged, and the runs that somebody has tried to cancel. */
      const sent = new Set<string>();
      const doomed = new Set<string>();

      const define = (program: Program, client: Client) => {
        const { rng } = program;
        const same = <T>(what: string, value: T): T => {
          if (results.has(what) && results.get(what) !== value)
            program.fail(
              new Error(`${what} was ${String(results.get(what))}, and is ${String(value)} in a replay`),
            );
          results.set(what, value);
          return value;
        };
        const slow =
          (what: string) =>
          async (context: { readonly signal: AbortSignal }): Promise<string> => {
            if (results.has(what)) program.fail(new Error(`${what} runs again although it has finished`));
            starts.started(program, what);
            // Some steps pass their signal on, and some need the cluster themselves.
            await sleep(rng.between(0, 50), undefined, rng.next() < 0.5 ? { signal: context.signal } : {});
            if (rng.next() < 0.3) await client.map('seen').put('last', what);
            return program.unique();
          };
        const shipping = client.workflow('shipping', { keepMs: 2000 }, (run, order: string) =>
          run.transaction('ship', (tx) => tx.counter(`shipped/${order}`).add(1), ONCE),
        );
        const order = client.workflow('order', { undoOnCancel: true }, async (run) => {
          const step = async (name: string): Promise<string> =>
            same(`${run.id} ${name}`, await run.step(name, slow(`${run.id} ${name}`), LIMITED));
          const offers = [step('left'), step('right')];
          same(`${run.id} race`, await firstOf(offers));
          await Promise.all(offers);
          const ask = (name: string, signal?: AbortSignal): Promise<null> => {
            starts.started(program, `${run.id} ${name}`);
            return sleep(rng.between(0, 50), null, { signal });
          };
          const quote = await run.race('quote', {
            near: () => run.step('near', () => ask('near'), ONCE),
            far: () => run.step('far', ({ signal }) => ask('far', signal), ONCE),
            never: () => run.waitFor('veto'),
          });
          same(`${run.id} quote`, quote.name);
          await run.transaction(
            'stock',
            async (tx) => tx.map('sold').put(run.id, ((await tx.map<number>('sold').get(run.id)) ?? 0) + 1),
            ONCE,
          );
          run.onCancel(() =>
            run.transaction(
              'restock',
              async (tx) => tx.map('sold').put(run.id, (await tx.map<number>('sold').get(run.id))! - 1),
              ONCE,
            ),
          );
          const items = [];
          for (const _ of ITEMS) items.push(await run.waitFor('item', { timeoutMs: HOUR_MS }));
          await Promise.all([run.sleep('cool-off', 300), run.child('ship', shipping, run.id)]);
          if (!results.has(`${run.id} end`)) ledger.receive(program, run.id, true);
          same(`${run.id} end`, true);
          return items;
        });
        const work = (signal: AbortSignal): Promise<unknown> =>
          Promise.all(
            [order, shipping].map((workflow) =>
              workflow.work({
                signal,
                onError: (error, { id }) =>
                  hasCode(error, 'RUN_HELD')
                    ? program.fail(error)
                    : program.trace(`run ${id}: ${String(error)}`),
              }),
            ),
          );
        const sendItems = async (id: string): Promise<void> => {
          for (const item of ITEMS) {
            if (sent.has(`${id} ${item}`)) continue;
            await program.retry(() => order.send(id, 'item', item, { idempotencyKey: `item ${item}` }));
            sent.add(`${id} ${item}`);
          }
        };
        return { order, shipping, work, sendItems };
      };

      return {
        async main(program) {
          const client = await program.connect();
          // This workload must not be what finalizes an upgrade.
          while (client.partCalls.level('queue') < QueueLevel.attempts) await sleep(200);
          const { order, work, sendItems } = define(program, client);
          await Promise.all([
            work(program.stopping),
            program.repeat(async () => {
              const started = await ledger.send(program, (id) => order.start(null, { id }));
              if (started.outcome !== 'applied') return;
              const id = started.value;
              // Some events come before their wait, and some find the run parked.
              await sleep(program.rng.next() < 0.3 ? 0 : program.rng.between(0, 2000));
              if (program.rng.next() < 0.8) return sendItems(id);
              doomed.add(id);
              await program.retry(() => order.cancel(id));
            }),
          ]);
        },

        async verify(program) {
          const client = await program.connect();
          const { order, shipping, work, sendItems } = define(program, client);
          const stop = new AbortController();
          const ended = work(stop.signal);
          const ids: string[] = [];
          for await (const { id } of order.list()) ids.push(id);
          await Promise.all(
            ids.map(async (id) => {
              if (doomed.has(id)) {
                await order.cancel(id);
                await assert.rejects(order.result(id), { code: 'RUN_CANCELLED' });
                assert.equal((await client.map('sold').get(id)) ?? 0, 0, `${id} is undone exactly once`);
                ledger.receive(program, id, true);
                return;
              }
              await sendItems(id);
              assert.deepEqual(await order.result(id), ITEMS, `the events of ${id}`);
              assert.deepEqual((await order.inspect(id))!.events, [], `the events that ${id} has left`);
              const effects = [await client.map('sold').get(id), await client.counter(`shipped/${id}`).get()];
              assert.deepEqual(effects, [1, 1], `how often the transactions of ${id} have happened`);
            }),
          );
          ledger.check();
          await Promise.all(ids.map((id) => order.delete(id)));
          while ((await shipping.list().next()).done !== true) await sleep(500);
          stop.abort();
          await ended;
          for (const name of ['workflow:order', 'workflow:shipping']) {
            assert.equal(await client.map(name).count('run/'), 0, `${name} has keys left`);
            assert.equal((await client.queue(name).status())!.failed, 0, `${name} has failed jobs`);
            // Only the hash of the deployed code stays.
            assert.equal(await client.map(name).clear(), 1);
            await Promise.all([client.queue(name).drop(), client.queue(`${name}/upkeep`).drop()]);
          }
          await Promise.all(ids.map((id) => client.counter(`shipped/${id}`).delete()));
          await Promise.all([client.map('sold').clear(), client.map('seen').clear()]);
        },
      };
    },
  },
];
