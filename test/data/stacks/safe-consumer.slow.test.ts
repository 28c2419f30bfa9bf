// @shares-process
// Neither `stack.work` nor a consumer that moves each value to its own stack loses one. `stacks.workload.ts` crosses them
// with the other events.
import type { Test } from 'tap';
import t from '../../support/tap.ts';
import type { Client } from '../../../lib/built-in/client.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { consumeOne } from './support/safe-consumer.ts';
import { contentsOf, intercepted, kill } from './support/workers.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { expectWarnings } from '../../support/expect-warnings.ts';
import { SimulatedCluster } from '../../support/cluster/simulated-cluster.ts';

const VALUES = Array.from({ length: 40 }, (_, n) => `v${n}`);
const PREFIXES = ['own/1/', 'own/2/'];

function ordersOf<T>(items: readonly T[]): T[][] {
  if (items.length === 0) return [[]];
  return items.flatMap((first, at) => ordersOf(items.toSpliced(at, 1)).map((rest) => [first, ...rest]));
}

async function stopInEveryOrder(t: Test, isWorker: boolean): Promise<void> {
  expectWarnings(t, 'CORDWOOD_WORKER_LEASE_LOST');
  let unknown = 0;
  for (const [seed, order] of ordersOf([1, 2, 3, 'consumers'] as const).entries()) {
    const simulation = new SimulatedCluster({ seed });
    const auditor = simulation.client({ timeoutMs: 30_000 });
    await simulation.settle(auditor.stack('work').pushMany(VALUES));
    let moves = 0;
    const done = new Set<string>();
    /** Returns the function that ends the consumers. Their timeout is so short that many calls run after it. */
    const startConsumers = (timeoutMs: number) => {
      const client: Client = simulation.client({ timeoutMs: isWorker ? timeoutMs : 1000 });
      let isOver = false;
      const note = (error: unknown): void => {
        if (!CordwoodError.is(error)) throw error;
        if (error.outcome === 'unknown') unknown++;
      };
      const loop = async (own: string): Promise<void> => {
        const move = () => client.stack<string>('work').move(own + ++moves, { waitMs: 50, timeoutMs });
        while (!isOver) await consumeOne(client, own, move, (value) => done.add(value)).catch(note);
      };
      const stack = intercepted<string>(client, 'work', ([op, name], send) => {
        if (op === StackOp.move && name === 'work') moves++;
        const sent = send();
        sent.catch(note);
        return sent;
      });
      const work = () =>
        stack.work((value) => done.add(value), { concurrency: 1 + (seed % 3), leaseMs: 2000 }).catch(note);
      const loops = PREFIXES.map(isWorker ? work : loop);
      return (isKilled: boolean) => {
        isOver = true;
        client.warnsOfDropped = false;
        if (isKilled) kill(client);
        return Promise.all([client.close(), ...loops]);
      };
    };

    const endConsumers = startConsumers(100);
    // The faults begin at different moments of a move.
    await simulation.until('some work is done', () => moves > 6, 5000);
    await simulation.run(seed % 12);
    if (seed % 2 === 0) {
      // The consumers still reach the old leader, which accepts moves that it cannot commit.
      const { id } = simulation.leader!;
      for (const other of simulation.nodes.filter((node) => node.id !== id)) {
        simulation.network.cut(other.id, id);
        if (seed % 4 === 0) simulation.network.cut(id, other.id);
      }
      await simulation.run(250);
    }
    const stops: Promise<unknown>[] = [];
    for (const [place, id] of order.entries()) {
      const isKilled = (seed + place) % 3 === 0;
      const node = id === 'consumers' ? undefined : simulation.node(id)!;
      if (node === undefined) stops.push(endConsumers(isKilled));
      else if (isKilled) node.crash(true);
      else
        stops.push(
          new Promise((resolve) => node.run(() => resolve(node.raft!.close()))).then(() => node.crash(false)),
        );
      await simulation.run([0, 2, 10, 300][(seed + place) % 4]!);
    }
    await simulation.settle(Promise.all(stops));

    simulation.network.heal();
    for (const node of simulation.nodes) node.start();
    const endSuccessors = startConsumers(1000);
    await simulation.run(1000);
    await simulation.until('all work is done', () => done.size === VALUES.length, 30_000);
    await simulation.run(isWorker ? 4000 : 1000);
    await simulation.settle(endSuccessors(false));
    t.strictSame(await simulation.settle(contentsOf(auditor)), { work: [] }, `order ${order.join(', ')}`);
  }
  t.ok(unknown > 0, `${unknown} calls had an unknown outcome`);
}

for (const kind of ['consumers', 'workers'])
  t.test(`three nodes and their ${kind} stop or die in every order, also during a partition`, (t) =>
    stopInEveryOrder(t, kind === 'workers'),
  );
