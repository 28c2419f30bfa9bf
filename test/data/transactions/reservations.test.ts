// @shares-process
import { Readable } from 'node:stream';
import t from '../../support/tap.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { Client } from '../../../lib/client.ts';
import { MapOp } from '../../../lib/data/maps/operations.ts';
import { TransactionOp } from '../../../lib/data/transactions/operations.ts';
import { RESERVED_MS } from '../../../lib/data/transactions/state/reservations.ts';
import type { MachinePart } from '../../../lib/machine/combined/combine.ts';
import { Status } from '../../../protocol/constants.ts';
import { PartRun } from '../../machine/support/part-run.ts';
import { startOneNode } from '../../support/cluster/one-node.ts';

function start(): PartRun<MachinePart> {
  const machine = builtInMachine();
  for (const feature of machine.features!) machine.activate!(feature);
  return new PartRun(machine as unknown as MachinePart);
}

t.test('a transaction whose rival is always quicker gets its turn', async (t) => {
  const node = await startOneNode(t);
  await using slow = Client.local(node);
  await using quick = Client.local(node);
  let wins = 0;
  const sell = (client: Client, meanwhile?: () => Promise<unknown>): Promise<void> =>
    client.transaction(
      async (tx) => {
        const sold = (await tx.map<number>('stock').get('apple')) ?? 0;
        await meanwhile?.();
        tx.map('stock').put('apple', sold + 1);
      },
      { maxAttempts: meanwhile === undefined ? 1 : undefined },
    );
  await sell(slow, () => sell(quick).then(() => wins++, String));
  t.ok(wins >= 3, `after ${wins} wins of the rival`);
  await sell(quick);
  t.equal(await quick.map('stock').get('apple'), wins + 2, 'and its reservation has ended');
});

t.test('reservations', async (t) => {
  const run = start();
  const commit = (key: string, revision: number, ticket: number | null = null, reads = 1): unknown => {
    const steps = [[[MapOp.expect, 'm', key, revision]], [[MapOp.put, 'm', 'other', 1]]];
    const [status, answer] = run.run(TransactionOp.commit, ...steps, false, ticket, reads);
    return status === Status.ok ? 'ok' : ((answer as unknown[][])[1]?.[0] ?? 'stale');
  };
  t.strictSame([commit('a', 99), commit('a', 0)], ['stale', 'ok'], 'without a ticket there is none');
  t.strictSame([commit('a', 99, 7, 0), commit('a', 0)], ['stale', 'ok'], 'nor for what was not read');
  t.strictSame([commit('a', 99, 7), commit('a', 0), commit('b', 0)], ['stale', 'reserved', 'ok']);
  t.strictSame([commit('a', 0, 7), commit('a', 0)], ['ok', 'ok'], 'it ends with the commit');
  t.strictSame(
    [commit('a', 99, 7), commit('b', 99, 8), commit('b', 0, 7), commit('a', 0, 8)],
    ['stale', 'stale', 'reserved', 'ok'],
    'whoever is blocked gives up its own',
  );
  commit('a', 99, 7);
  run.timeMs += RESERVED_MS - 1;
  t.equal(commit('a', 0), 'reserved');
  run.timeMs += 1;
  t.equal(commit('a', 0), 'ok', 'it ends in time');
});

t.test('a replica that starts from a snapshot has the reservations', async (t) => {
  const [first, second] = [start(), start()];
  const steps = [[[MapOp.expect, 'm', 'a', 1]], [[MapOp.put, 'm', 'a', 1]]];
  first.run(TransactionOp.commit, ...steps, false, 7, 1);
  const view = first.part.snapshot();
  const chunks = Array.from(view.chunks(), (chunk) => Buffer.from(chunk));
  await second.part.restore(Readable.from(chunks), view.version ?? first.part.version);
  t.strictSame(second.run(TransactionOp.commit, ...steps), [Status.conflict, [0, ['reserved']]]);
});

t.test('timers wait for a ticket, also after a restore, and never for longer than one hold', async (t) => {
  let run = start();
  const lose = (ticket: number): unknown => {
    const steps = [[[MapOp.expect, 'm', 'k', 9999]], [[MapOp.put, 'm', 'other', 1]]];
    return run.run(TransactionOp.commit, ...steps, false, ticket, 1, null, 1000, null, true);
  };
  const lateMs = (): number => run.part.dueMs!()! - endMs;
  const endMs = run.timeMs + 100;
  run.run(MapOp.put, 'm', 'k', 1, null, 100);
  lose(7);
  t.equal(lateMs(), 900);
  const chunks = Array.from(run.part.snapshot().chunks(), (chunk) => Buffer.from(chunk));
  const { timeMs, part } = run;
  run = start();
  await run.part.restore(Readable.from(chunks), part.version);
  for (const feature of part.features!) run.part.activate!(feature);
  run.timeMs = timeMs;
  t.equal(lateMs(), 900);
  run.run(TransactionOp.commit, [], [], true, 7);
  t.equal(lateMs(), 0, 'they continue when it ends');
  for (let ticket = 1; ticket < 30; ticket++, run.timeMs += 100) {
    lose(ticket);
    t.ok(lateMs() <= 1000);
  }
});
