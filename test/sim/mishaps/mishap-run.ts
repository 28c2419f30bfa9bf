// Crosses each kind of file with each mishap. The cluster gives the acknowledged value or an error, and has everything once
// the files are back.
import assert from 'node:assert/strict';
import type { Client } from '../../../lib/built-in/client.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { Random } from '../../../lib/core/random.ts';
import { clientAddressOf } from '../../../lib/testing/cluster/sim-network.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { Simulation } from '../../../lib/testing/cluster/simulation.ts';
import { below, type ScenarioOptions } from '../../../lib/testing/scenario.ts';
import { type Copy, copyOf, type FileKind, FILES, Mishap, type MishapKind, MISHAPS } from './mishap.ts';
import { Shop } from './shop.ts';

const STATES = ['stopped', 'killed', 'running', 'about to stop'] as const;
const VICTIMS = ['a single node', 'one of three', 'all three'] as const;

export interface Case {
  readonly file: FileKind;
  readonly mishap: MishapKind;
  readonly state: (typeof STATES)[number];
  readonly victims: (typeof VICTIMS)[number];
}

/**
 * Whether a case is a rollback of the whole cluster, of which no file has a trace. Only a client can notice that. A member
 * may have got a snapshot that is ahead of its log from a leader.
 */
function isRollback({ file, mishap, victims }: Case): boolean {
  if (mishap !== 'newer') return false;
  return file === 'snapshots'
    ? victims !== 'a single node'
    : file !== 'vote' && file !== 'pages/' && file !== 'segments';
}

export const CASES: readonly Case[] = Object.keys(FILES)
  .flatMap((file) =>
    MISHAPS.flatMap((mishap) =>
      STATES.flatMap((state) => VICTIMS.map((victims) => ({ file, mishap, state, victims }))),
    ),
  )
  .filter((each) => !isRollback(each));

/** Consecutive seeds go through all cases, in steps of a prime, so that a few of them are a fair sample. */
export function caseOf(seed: number): Case {
  const found = CASES[(seed * 157) % CASES.length]!;
  // In every third pass, an open fails with EIO. More entries in `CASES` would change the cases of all recorded seeds.
  const failsOpen = found.mishap === 'unreadable' && Math.floor(seed / CASES.length) % 3 === 2;
  return failsOpen ? { ...found, mishap: 'unopenable' } : found;
}

export function nameOf({ file, mishap, state, victims }: Case): string {
  return `${file} ${mishap} on ${victims}, ${state}`;
}

const PAGED_SEEDS = 500_000_000;
const REFUSALS = /^(LOG_DAMAGED|LOG_FAILED|SNAPSHOT_DAMAGED|WRONG_NODE|EACCES)$/;

export class ShopCluster {
  readonly simulation: Simulation;
  readonly shop: Shop = new Shop();
  /** These may refuse to start, or stop on their own. */
  victims: readonly SimNode[] = [];

  constructor(seed: number, nodes: number, trace: ScenarioOptions['trace']) {
    const options = { snapshotLogBytes: seed % 2 === 0 ? 64 << 10 : 1 << 20 };
    this.simulation = new Simulation({
      seed,
      nodes,
      trace,
      options,
      machine: () => builtInMachine(),
      hasWholeDirectories: true,
      checksSleep: seed % 2 === 0,
    });
  }

  async use<T>(
    use: (client: Client) => Promise<T>,
    at: readonly SimNode[] = this.simulation.nodes,
  ): Promise<T> {
    const client = this.simulation.client({
      timeoutMs: 3000,
      addresses: at.map(({ id }) => clientAddressOf(id)),
    });
    return this.#finish(use(client).finally(() => client.close()));
  }

  work(count: number): Promise<boolean> {
    return this.use((client) => this.shop.work(client, count));
  }

  /** Works before and after a snapshot. */
  async day(random: Random): Promise<void> {
    assert.ok(await this.work(4 + below(random, 10)));
    await this.simulation.run(100);
    for (const node of this.simulation.nodes) node.run(() => node.raft!.snapshot());
    await this.simulation.run(300);
    assert.ok(await this.work(1 + below(random, 4)));
  }

  check(withLikes: boolean): Promise<boolean> {
    return this.use(async (client) => {
      const found = await Promise.all([this.shop.check(client), !withLikes || this.shop.checkLikes(client)]);
      return !found.includes(false);
    });
  }

  async stop(isClean: boolean): Promise<void> {
    const { nodes } = this.simulation;
    // A change of a CRDT is acknowledged from one disk, and outlasts the loss of that disk only once it has spread.
    await this.simulation.run(30);
    const close = async (node: SimNode): Promise<void> => {
      if (isClean) await node.raft?.close();
      node.crash(false);
    };
    // The process of a node that fails meanwhile ends before its `close` does.
    for (const node of nodes) close(node).catch((error: unknown) => this.simulation.fail(error as Error));
    await this.simulation.until('the stop', () => nodes.every(({ up }) => !up), 10_000);
  }

  async start(): Promise<void> {
    for (const node of this.simulation.nodes) {
      node.refused = null;
      node.start();
    }
    this.expectDamage();
    // Promises advance only between events, and a cluster that is starting has few.
    for (let ms = 0; ms < 500; ms++) this.simulation.events.after(ms, () => undefined);
    await this.simulation.run(1000);
  }

  expectDamage(): void {
    for (const { storage } of this.victims) {
      storage.tainted = storage.faulty = true;
      storage.damages++;
    }
  }

  /** Returns what the nodes tell their operator. */
  complaints(): string[] {
    return this.simulation.nodes.flatMap(({ id, raft, stoppedWith }) => {
      if (raft !== null) return raft.explain().healthy ? [] : [`${id}: ${raft.explain().summary}`];
      if (!REFUSALS.test((stoppedWith as { code?: string } | null)?.code ?? ''))
        throw stoppedWith ?? new Error(`the start of node ${id} hangs`);
      return [`${id}: ${stoppedWith!.message}`];
    });
  }

  async #finish<T>(call: Promise<T>): Promise<T> {
    let hasEnded = false;
    call.finally(() => (hasEnded = true)).catch(() => undefined);
    await this.simulation.until('a call', () => hasEnded, 120_000);
    return call;
  }
}

/** Resolves to the virtual time that the run took. */
export async function runMishap(what: Case, seed: number, trace?: ScenarioOptions['trace']): Promise<number> {
  const { file, mishap, state, victims } = what;
  const random = new Random(seed);
  const ownSeed = (seed % 100_000_000) + (file.startsWith('page') || random.next() < 0.5 ? PAGED_SEEDS : 0);
  const isAlone = victims === 'a single node';
  const cluster = new ShopCluster(ownSeed, isAlone ? 1 : 3, trace);
  const { simulation } = cluster;
  const { nodes } = simulation;
  const copyAll = (): Copy[] => nodes.map(({ storage }) => copyOf(storage.disk));

  await cluster.day(random);
  if (random.next() < 0.5) await cluster.stop(true);
  let sources = copyAll();
  await cluster.start();
  await cluster.day(random);
  await simulation.run(500);
  const isRunning = state === 'running' || state === 'about to stop';
  if (!isRunning) await cluster.stop(state === 'stopped');
  if (mishap === "another node's")
    sources = isAlone ? [await stranger(ownSeed, random)] : [...copyAll().slice(1), copyAll()[0]!];

  cluster.victims = victims === 'one of three' ? [nodes[below(random, 3)]!] : nodes;
  cluster.expectDamage();
  const mishaps = cluster.victims.map(({ id, storage }) => {
    const done = new Mishap(storage.disk, file, mishap, sources[id - 1]!, random);
    simulation.trace(`${nameOf(what)}: node ${id}, ${done.paths.join(' ')}`);
    return done;
  });
  const continued = new Set(isRunning ? nodes : []);
  const serve = async (): Promise<boolean> => {
    const isServed = (await cluster.check(isAlone)) && (await cluster.work(3));
    const complaints = cluster.complaints();
    assert.ok(
      isServed || complaints.length > 0 || (await cluster.check(isAlone)),
      'calls fail, and no node says why',
    );
    return isServed;
  };
  if (isRunning) {
    await cluster.work(below(random, 4));
    if (state === 'running') await simulation.run(2000).then(serve);
    await cluster.stop(state === 'about to stop' || random.next() < 0.5);
  }
  await cluster.start();
  const isServed = await serve();
  // The others make up for one node, and a running node has all but its page files in memory.
  const mustServe =
    victims === 'one of three' || (isRunning && mishap === 'deleted' && !file.startsWith('page'));
  assert.ok(isServed || !mustServe, `the cluster does not serve: ${cluster.complaints().join('; ')}`);
  for (const node of nodes) if (node.raft?.status().quarantine === null) continued.add(node);
  // Its new page files may have the names of those that it lacked, so copying them in would be a second mishap.
  const needsNothing = mishap === 'newer' && isServed && cluster.complaints().length === 0;
  await cluster.stop(random.next() < 0.5);

  simulation.trace('the files are back');
  for (const [i, each] of mishaps.entries()) if (!needsNothing) each.undo(continued.has(cluster.victims[i]!));
  await cluster.start();
  // The nodes exchange the changes of CRDTs that one of them has missed.
  await simulation.run(3000);
  for (let i = 0; i < 20 && cluster.complaints().length > 0; i++) await simulation.run(500);
  assert.equal(
    cluster.complaints().join('; '),
    '',
    `with the files back: ${cluster.complaints().join('; ')}`,
  );
  assert.ok((await cluster.check(true)) && (await cluster.work(2)), 'calls fail although the files are back');
  return simulation.nowMs;
}

/** Returns the files of the node of another cluster. */
async function stranger(seed: number, random: Random): Promise<Copy> {
  const other = new ShopCluster(seed + 6, 1, undefined);
  await other.day(random);
  await other.stop(true);
  return copyOf(other.simulation.nodes[0]!.storage.disk);
}
