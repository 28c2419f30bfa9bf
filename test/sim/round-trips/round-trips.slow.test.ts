// @shares-process
// Holds the number of network round trips of each call. Time is virtual, and only the network takes any, so the counts are
// exact. A heartbeat comes every 25 round trips: a call that waits for one cannot pass.
import t from '../../support/tap.ts';
import { Client } from '../../../lib/built-in/client.ts';
import { memberOf } from '../../../lib/testing/cluster/sim-network.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { Deployment } from '../pairs/deployment.ts';
import { loadServer } from '../pairs/pair-run.ts';
import { type BeginWait, CALLS, COUNTED_HANDLES, type Prepare, type Scene, WAITS } from './calls.ts';

const TRIP_MS = 20;
const TIMEOUTS = { heartbeatMs: 25 * TRIP_MS, electionTimeoutMs: 100 * TRIP_MS };
/** Internal forms of calls that are counted. */
const ALIASES = ['stack.pushEncoded', 'stack.popEncoded', 'stack.topEncoded'];

await loadServer();
const deployment = new Deployment({ seed: 1, snapshotLogBytes: 1 << 30, timeouts: TIMEOUTS });
const { simulation } = deployment;
const oneWayMs = TRIP_MS / 2;
Object.assign(simulation.conditions, {
  minDelayMs: oneWayMs,
  maxDelayMs: oneWayMs,
  minDiskMs: 0,
  maxDiskMs: 0,
});
const settle = (): Promise<void> => deployment.sleep(5 * TRIP_MS);
let names = 0;

async function inScene<T>(client: Client, action: (scene: Scene) => Promise<T>): Promise<T> {
  const over = new AbortController();
  const result = await action({ client, name: `n${names++}`, signal: over.signal, settle });
  over.abort();
  return result;
}

/** Resolves to the round trips of a call, rounded to halves. */
function count(client: Client, prepare: Prepare): Promise<number> {
  return inScene(client, async (scene) => {
    const call = await prepare(scene);
    await settle();
    const sinceMs = simulation.nowMs;
    await call();
    return Math.round((simulation.nowMs - sinceMs) / oneWayMs) / 2;
  });
}

function countWait(client: Client, other: Client, begin: BeginWait): Promise<number> {
  return count(client, async (scene) => {
    const [wait, end] = await begin(scene, other);
    // By then, the leader has forgotten that this client's node ever asked it anything.
    await deployment.sleep(1.2 * TIMEOUTS.electionTimeoutMs);
    return () => Promise.all([wait, end()]);
  });
}

async function withSession(client: Client): Promise<Client> {
  await client.counter('sessions').add();
  return client;
}

function clientIn(node: SimNode): Promise<Client> {
  // The script's clock is minutes apart from the node's. With the default lifetime, the client would take that for a freeze.
  return deployment.inNode(node, (raft) => withSession(Client.local(raft, { sessionTtlMs: 86_400_000 })));
}

const counts = new Map<string, number[]>();
const methods: string[] = [];
const note = (name: string, trips: number): void =>
  void counts.set(name, [...(counts.get(name) ?? []), trips]);

await deployment.run(async () => {
  const leader = await deployment.ready();
  const other = await clientIn(leader);
  const clients = [
    await clientIn(leader),
    await clientIn(simulation.nodes.find((node) => node !== leader)!),
    await withSession(await Client.connect({ addresses: deployment.addresses })),
  ];
  for (const client of clients)
    for (const [name, [, prepare]] of Object.entries(CALLS)) note(name, await count(client, prepare));

  const learner = simulation.add();
  await deployment.until('the start of the learner', () => learner.raft !== null);
  await other.admin.add({ id: learner.id, address: memberOf(learner.id).peerAddress, learner: true });
  await deployment.ready();
  for (const client of [...clients, await clientIn(learner)])
    for (const [name, [, begin]] of Object.entries(WAITS)) note(name, await countWait(client, other, begin));

  for (const [prefix, make] of Object.entries(COUNTED_HANDLES)) {
    const handle = await inScene(other, async (scene) => make(scene));
    for (const [name, { value }] of Object.entries(
      Object.getOwnPropertyDescriptors(Object.getPrototypeOf(handle)),
    ))
      if (typeof value === 'function' && name !== 'constructor') methods.push(`${prefix}.${name}`);
  }
});

for (const [name, [trips]] of Object.entries(CALLS)) t.equal(counts.get(name)!.join(), trips.join(), name);
for (const [name, [trips]] of Object.entries(WAITS))
  t.equal(
    counts.get(name)!.join(),
    [...trips, trips[1]].join(),
    `${name}; a learner is as fast as a follower`,
  );

const counted = new Set([...counts.keys(), ...ALIASES].map((name) => name.split(',')[0]));
t.strictSame(
  methods.filter((name) => !counted.has(name)),
  [],
  'each method of a handle has its count in calls.ts',
);
