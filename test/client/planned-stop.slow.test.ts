// @shares-process
// Every kind of work meets every way to stop. A ledger outside the product must match the data afterwards.
import { setImmediate, setTimeout } from 'node:timers/promises';
import t, { type Test } from '../support/tap.ts';
import { builtInMachine } from '../../lib/built-in/machine.ts';
import { RaftNode } from '../../lib/built-in/node.ts';
import { Client, type CordwoodError } from '../../lib/client.ts';
import { startServer } from '../../lib/server.ts';
import { keepFull } from '../node/support/disk-faults.ts';
import { NodeCluster } from '../support/cluster/node-cluster.ts';
import { steadyClock } from '../support/steady-clock.ts';
import { expectWarnings } from '../support/expect-warnings.ts';
import { testDir } from '../support/test-dir.ts';
import { until } from '../support/until.ts';

expectWarnings(t, 'CORDWOOD_CALLS_DROPPED');
const range = (length: number): number[] => Array.from({ length }, (_, n) => n);
const sorted = (values: unknown[]): string => (values as number[]).toSorted((a, b) => a - b).join();
const STOCK = range(3000);

interface Work {
  prepare?(client: Client, name: string): Promise<unknown>;
  /** Resolves to what the ledger records. `id` is unique. */
  step(client: Client, name: string, id: number, signal: AbortSignal): Promise<unknown>;
  /** Resolves to what the cluster has, and to what it should have. */
  audit(client: Client, name: string, ledger: unknown[]): Promise<[unknown, unknown]>;
}

const popping = (step: Work['step']): Work => ({
  prepare: (client, name) => client.stack(name).pushMany(STOCK),
  step,
  audit: async (client, name, ledger) => [
    sorted([...ledger, ...(await client.stack(name).range())]),
    sorted(STOCK),
  ],
});
const taking = (waitMs?: number): Work => ({
  prepare: (client, name) => client.queue(name).pushMany(STOCK),
  step: async (client, name, _, signal) =>
    (await client.queue(name).take({ waitMs, signal, leaseMs: 600_000 }))?.value,
  audit: async (client, name, ledger) => [
    sorted(range((await client.queue(name).status())!.taken)),
    sorted(ledger),
  ],
});

const works: Record<string, Work> = {
  pop: popping((client, name, _, signal) => client.stack(name).pop({ signal })),
  'batched pop': popping((client, name) => client.stack(name).pop()),
  'waiting pop': popping((client, name, _, signal) => client.stack(name).pop({ waitMs: 60_000, signal })),
  'pop with pauses': popping(async (client, name, id) => {
    const value = await client.stack(name).pop();
    await setTimeout(id % 20);
    return value;
  }),
  popMany: popping((client, name, _, signal) => client.stack(name).popMany(2, { signal })),
  transaction: popping((client, name, _, signal) =>
    client.transaction((tx) => tx.stack(name).pop(), { signal }),
  ),
  take: taking(),
  'waiting take': taking(60_000),
  push: {
    step: (client, name, id) =>
      client
        .stack(name)
        .push(id)
        .then(() => id),
    audit: async (client, name, ledger) => [
      (await client.stack(name).range()).reverse().join(),
      sorted(ledger),
    ],
  },
  'queue push': {
    step: (client, name, id) => client.queue(name).push(id),
    audit: async (client, name, { length }) => [(await client.queue(name).status())!.waiting, length],
  },
  counter: {
    step: (client, name) => client.counter(name).add(1),
    audit: async (client, name, { length }) => [await client.counter(name).get(), length],
  },
  lock: {
    step: (client, name, id) => client.lock(name).run(() => setImmediate(id)),
    async audit(client, name) {
      const { holders, waiting } = await client.lock(name).state();
      return [holders.length + waiting, 0];
    },
  },
};

interface Program {
  readonly client: Client;
  /** Set if the majority is gone before the client closes, so that it cannot release a lock. */
  readonly keepsLocks?: boolean;
  /** Stops the program, and resolves to a running node. */
  stop(stopping: AbortController, ended: Promise<unknown>): Promise<RaftNode>;
}

const cluster = await NodeCluster.start(t, 3, { machineOf: builtInMachine, runtime: steadyClock });

const remote =
  (stop: (client: Client, ...rest: Parameters<Program['stop']>) => Promise<unknown>) =>
  async (t: Test): Promise<Program> => {
    const node = await cluster.leader();
    const server = await startServer({ node, listen: { port: 0 } });
    t.teardown(() => server.close());
    const client = await Client.connect({ addresses: [server.address] });
    t.teardown(() => client.close());
    return { client, stop: (...args) => stop(client, ...args).then(() => node) };
  };

const embedded =
  (role: 'leader' | 'follower', stopsAll = false) =>
  async (): Promise<Program> => {
    const leader = await cluster.leader();
    const nodes = cluster.nodes;
    const own = role === 'leader' ? leader : nodes.find((node) => node !== leader)!;
    return {
      client: Client.local(own),
      async stop() {
        const stopped = stopsAll ? nodes : [own];
        await Promise.all(stopped.map((node) => node.close()));
        await Promise.all(stopped.map(({ id }) => cluster.startNode(id)));
        return cluster.leader();
      },
    };
  };

/** Stops the followers one by one while the leader's client keeps working, and then the leader. */
const leaderLast = (fillsDisk: boolean) => async (): Promise<Program> => {
  const leader = await cluster.leader();
  const [first, second] = cluster.nodes.filter((node) => node !== leader) as [RaftNode, RaftNode];
  const client = Client.local(leader);
  return {
    client,
    keepsLocks: true,
    async stop() {
      const freeDisk = fillsDisk ? keepFull(cluster, first.id) : undefined;
      if (fillsDisk) {
        await until('the leader to hear of the disk', () =>
          /disk is nearly full/.test(leader.explain().summary),
        );
      } else await first.close();
      await second.close();
      await until('a further write of the client', () => client.outstanding > 0);
      await leader.close();
      await first.close();
      freeDisk?.();
      await Promise.all([first, second, leader].map(({ id }) => cluster.startNode(id)));
      return cluster.leader();
    },
  };
};

const ways: Record<string, (t: Test) => Promise<Program>> = {
  close: remote((client) => client.close()),
  disposal: remote((client) => client[Symbol.asyncDispose]()),
  abort: remote((_, stopping, ended) => (stopping.abort(), ended)),
  'abort and close': remote((client, stopping) => (stopping.abort(), client.close())),
  'close of the leader': embedded('leader'),
  'close of a follower': embedded('follower'),
  'close of all nodes': embedded('follower', true),
  'close of all nodes, the leader last': leaderLast(false),
  'close of the other nodes beside a full follower': leaderLast(true),
  async 'close of a node in a thread'(t) {
    const options = { autopilot: true, voters: 1, dataDir: testDir(t) } as const;
    const node = await RaftNode.start({ ...options, thread: true });
    await node.ready();
    return {
      client: Client.local(node),
      async stop() {
        await node.close();
        const restarted = await RaftNode.start(options);
        t.teardown(() => restarted.close());
        return restarted;
      },
    };
  },
};

for (const [way, open] of Object.entries(ways))
  t.test(way, async (t) => {
    const program = await open(t);
    const stopping = new AbortController();
    const { signal } = stopping;
    const kinds = Object.entries(works).filter(([kind]) => kind !== 'lock' || program.keepsLocks !== true);
    const runs = kinds.map(([kind, work]) => ({
      name: `${way}, ${kind}`,
      work,
      ledger: [] as unknown[],
    }));
    for (const { name, work } of runs) await work.prepare?.(program.client, name);
    let ids = 0;
    const faults: string[] = [];
    const loop = async ({ name, work, ledger }: (typeof runs)[number]): Promise<void> => {
      try {
        while (!signal.aborted) ledger.push((await work.step(program.client, name, ids++, signal)) ?? []);
      } catch (error) {
        const { code, outcome } = error as CordwoodError;
        if (outcome !== 'not_applied' || !['CLOSED', 'ABORTED'].includes(code))
          faults.push(`${name}: ${code}, ${outcome}`);
      }
    };
    const ended = Promise.all(runs.flatMap((run) => range(6).map(() => loop(run))));
    await until('all kinds of work to be busy', () => runs.every(({ ledger }) => ledger.length > 6));
    await using auditor = Client.local(await program.stop(stopping, ended), { timeoutMs: 60_000 });
    await ended;
    t.strictSame(faults, []);
    for (const { name, work, ledger } of runs)
      t.equal(...(await work.audit(auditor, name, ledger.flat())), name);
  });

for (const thread of [false, true])
  t.test(`a write just before the close of its node is stored, with thread: ${thread}`, async (t) => {
    const node = await RaftNode.start({ autopilot: true, voters: 1, dataDir: testDir(t), thread });
    const counter = Client.local(node, { timeoutMs: 60_000 }).counter('n');
    await counter.add();
    const last = Promise.all([counter.add(), counter.add()]);
    await node.close();
    t.strictSame(await last, [2, 3]);
  });
