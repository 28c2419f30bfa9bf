// Real nodes with real files and sockets, all started with the same options.
import { cpSync, existsSync, mkdtempSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import t, { type Test } from '../../../support/tap.ts';
import { builtInMachine, Client, RaftNode, type ReplicaOptions } from '../../../../lib/index.ts';
import { ANNOUNCE_MS } from '../../../../lib/node/0-base/peers/joining-nodes.ts';
import { ownHost } from '../../../../lib/node/optional/auto-id/own-address.ts';
import { SystemVolumeFiles } from '../../../../lib/node/optional/replicas/volume-files.ts';
import { Volume } from '../../../../lib/node/optional/replicas/volume.ts';
import { freePorts } from '../../../support/free-ports.ts';
import { until } from '../../../support/until.ts';

type Settings = Partial<ReplicaOptions>;

class Replicas {
  readonly dataDir: string;
  readonly nodes = new Set<RaftNode>();
  readonly #settings: Settings;
  readonly #ending = new AbortController();

  constructor(t: Test, settings: Settings) {
    // tap would remove its own directory before the teardown, while the nodes still write there.
    this.dataDir = mkdtempSync(path.join(tmpdir(), 'cordwood-replicas-'));
    this.#settings = settings;
    t.teardown(async () => {
      this.#ending.abort();
      await this.stopAll();
      rmSync(this.dataDir, { recursive: true });
    });
  }

  async start(more: Settings = {}): Promise<RaftNode> {
    const common = { dataDir: this.dataDir, joinSignal: this.#ending.signal };
    const node = await RaftNode.start({ autopilot: true, ...common, ...this.#settings, ...more });
    this.nodes.add(node);
    return node;
  }

  async startMany(count: number, more: (i: number) => Settings = () => ({})): Promise<RaftNode[]> {
    const nodes = await Promise.all(Array.from({ length: count }, (_, i) => this.start(more(i))));
    return nodes.sort((a, b) => a.id - b.id);
  }

  /** Without `transfer`, the others learn no more than from a crash. */
  stop(node: RaftNode, transfer = false): Promise<void> {
    this.nodes.delete(node);
    return node.close({ transfer });
  }

  async stopAll(): Promise<void> {
    await Promise.all([...this.nodes].map((node) => this.stop(node)));
  }

  /** Waits until the leader has these voters and learners. */
  async become(voters: readonly number[], learners?: readonly number[]): Promise<void> {
    let seen = '';
    const wanted = `${voters.join()} / ${learners?.join() ?? ''}`;
    await until(
      () => `${wanted}, not ${seen}`,
      () => {
        const view = [...this.nodes].find((node) => node.status().role === 'leader')?.members();
        if (view === undefined || view.changing) return false;
        const ids = (kind: string): number[] =>
          view.members.flatMap((one) => (one.kind === kind ? [one.id] : [])).sort((a, b) => a - b);
        seen = `${ids('voter').join()} / ${learners === undefined ? '' : ids('learner').join()}`;
        return seen === wanted;
      },
    );
  }
}

async function count(node: RaftNode): Promise<number> {
  const client = Client.local(node, { timeoutMs: 60_000 });
  const value = await client.counter('visits').add();
  await client.close();
  return value;
}

const list = async (): Promise<string[]> => (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
const quick = { heartbeatMs: 50, electionTimeoutMs: 500 };

t.jobs = 3;

t.test('with a list: free slots, a learner, a voter that goes, and one that comes back empty', async (t) => {
  const replicas = new Replicas(t, { cluster: await list(), replaceAfterMs: 1500, ...quick });
  const [one, two, three] = await replicas.startMany(3);
  t.strictSame([one!.id, two!.id, three!.id], [1, 2, 3]);
  t.equal(await count(two!), 1);

  const fourth = await replicas.start();
  t.equal(await count(fourth), 2, 'a further replica serves');
  await replicas.become([1, 2, 3], [4]);
  await replicas.stop(one!);
  await replicas.become([2, 3, 4], [1]);
  await replicas.stop(two!);
  t.equal(await count(fourth), 3, 'two of the first three are gone');

  rmSync(path.join(replicas.dataDir, '2'), { recursive: true });
  t.equal((await replicas.start()).id, 1, 'a slot with data is taken before an empty one');
  await replicas.become([1, 3, 4]);
  const empty = await replicas.start();
  t.equal(empty.id, 5);
  await replicas.become([1, 3, 5], [4]);
  t.equal(await count(empty), 4);
});

t.test('on a shared volume: a rolling deployment, and a start at new addresses', async (t) => {
  // Silence would take too long to notice, and the old replica has a whole election timeout to pass its vote on.
  const replicas = new Replicas(t, { voters: 3, replaceAfterMs: 600_000, electionTimeoutMs: 3000 });
  const old = await replicas.startMany(3, (instance) => ({ instance }));
  t.equal(await count(old[0]!), 1);
  const fresh = await replicas.startMany(3, (i) => ({ instance: 3 + i }));
  await replicas.become(
    [1, 2, 3],
    fresh.map(({ id }) => id),
  );
  for (const node of fresh) await node.ready();
  for (const node of old) await replicas.stop(node, true);
  await replicas.become(
    fresh.map(({ id }) => id),
    [1, 2, 3],
  );
  t.equal(await count(fresh[0]!), 2, 'none of the first three is left');

  await replicas.stopAll();
  rmSync(path.join(replicas.dataDir, '1'), { recursive: true });
  const again = await replicas.startMany(2, (instance) => ({ instance }));
  t.ok(
    again.every(({ id }) => id > 3),
    'the voters are started first',
  );
  t.equal(await count(again[0]!), 3);
});

t.test('the first node comes back empty, and begins no second cluster', async (t) => {
  const replicas = new Replicas(t, { voters: 1, replaceAfterMs: 600_000, electionTimeoutMs: 3000 });
  const first = await replicas.start();
  t.equal(await count(first), 1);
  const second = await replicas.start();
  await second.ready();
  await replicas.stop(first, true);
  await replicas.become([2], [1]);
  rmSync(path.join(replicas.dataDir, '1'), { recursive: true });
  t.equal(await count(await replicas.start()), 2);
});

t.test('an instance waits for its predecessor, which passes its leadership on', async (t) => {
  const replicas = new Replicas(t, { voters: 3, ...quick });
  const nodes = await Promise.all([0, 1, 2].map((instance) => replicas.start({ instance })));
  const old = await until('a leader', () => nodes.find((node) => node.status().role === 'leader'));
  const instance = nodes.indexOf(old);
  await t.rejects(replicas.start({ instance, takeoverMs: 0 }), { code: 'DIRECTORY_LOCKED' });
  const successor = replicas.start({ instance });
  await until('another leader', () => old.leader !== null && old.leader.id !== old.id);
  await replicas.stop(old, true);
  t.equal((await successor).id, old.id);
  t.equal(await count(await successor), 1);
});

t.test('a replica that was removed meanwhile joins as a new node', async (t) => {
  const replicas = new Replicas(t, { cluster: (await list()).slice(0, 1), ...quick });
  const voter = await replicas.start();
  const learner = await replicas.start();
  t.equal(await count(learner), 1);
  await replicas.stop(learner);
  await replicas.become([1], [2]);
  await voter.reconfigure({ voters: [1], learners: [] });
  const again = await replicas.start();
  t.equal(again.id, 3);
  t.equal(await count(again), 2);
  t.ok(existsSync(path.join(replicas.dataDir, '2.removed', 'identity')), 'its old data is kept');
});

t.test('a replica that is removed while it runs advises only a restart', async (t) => {
  const replicas = new Replicas(t, { cluster: (await list()).slice(0, 1), ...quick });
  const warnings: string[] = [];
  const ignore = (): void => undefined;
  const keep = (fields: object, message: string): void =>
    void warnings.push(`${message} ${(fields as { err?: Error }).err?.message ?? ''}`);
  const logger = { debug: ignore, info: ignore, warn: keep, error: keep };
  const voter = await replicas.start();
  const learner = await replicas.start({ logger });
  const failed = new Promise<Error>((resolve) => learner.onFailure(resolve));
  await replicas.become([1], [2]);
  t.equal(await count(learner), 1);
  await voter.reconfigure({ voters: [1], learners: [] });
  const advice =
    'the cluster has removed node 2, as it does after a long absence. Restart this replica: it joins as a new node';
  t.match(await failed, { code: 'NODE_REMOVED', message: advice });
  await until('a warning with that advice', () => warnings.some((text) => text.includes(advice)));
  t.notMatch(warnings.join('\n'), /--join|Stop it|Stop this node|new node ID/);
});

t.test('replicas with directories of their own share a list; a learner moves', async (t) => {
  const replicas = new Replicas(t, { cluster: await list(), ...quick });
  const own = (i: number): Settings => ({ dataDir: path.join(replicas.dataDir, `own-${i}`) });
  t.strictSame(
    (await replicas.startMany(3, own)).map(({ id }) => id),
    [1, 2, 3],
  );
  const [here, there] = await list();
  const learner = await replicas.start({ ...own(3), peerAddress: here });
  t.equal(await count(learner), 1);
  await replicas.stop(learner);
  const moved = await replicas.start({ ...own(3), peerAddress: there });
  t.equal(moved.id, learner.id);
  t.equal(await count(moved), 2);
});

t.test('too few replicas begin no cluster, and wrong options are refused at once', async (t) => {
  const replicas = new Replicas(t, {});
  const giveUp = new AbortController();
  const info = (_: object, line: string): void => {
    if (/replica-3 is not running/.test(line)) giveUp.abort();
  };
  const logger = { debug: info, info, warn: info, error: info };
  const settings = { voters: 3, logger, joinSignal: giveUp.signal };
  await Promise.all([1, 2].map(() => t.rejects(replicas.start(settings), { code: 'ABORTED' })));
  t.strictSame(readdirSync(path.join(replicas.dataDir, '1')), []);
  for (const [wrong, message] of [
    [{}, /needs either voters/],
    [{ voters: 3, cluster: ['a:1'] }, /needs either voters/],
    [{ voters: 3, autopilot: true, id: 1 }, /^id does not apply to replicas with autopilot/],
    [{ voters: 3, autopilot: false }, /^autopilot must be true/],
    [{ voters: 0 }, /^voters must be/],
    [{ voters: 3, join: true }, /^join does not apply/],
    [{ voters: 3, tls: {} }, /^tls needs the cluster option/],
    [{ voters: 3, heartbeat: 1 }, /unknown option: heartbeat/],
    [{ cluster: ['a:1'], peerAddress: 'a' }, /^peerAddress must be/],
  ] as const)
    await t.rejects(replicas.start(wrong as Settings), { code: 'BAD_OPTION', message });
});

t.test('a node that had a number continues as a replica', async (t) => {
  const replicas = new Replicas(t, { voters: 1, ...quick });
  const dataDir = path.join(replicas.dataDir, '1');
  const numbered = await RaftNode.start({
    id: 1,
    cluster: (await list()).slice(0, 1),
    dataDir,
    machine: builtInMachine(),
  });
  t.equal(await count(numbered), 1);
  await numbered.close();
  await t.rejects(replicas.start({ dataDir }), { code: 'BAD_OPTION', message: /move its files to/ });
  await replicas.start();
  t.equal(await count(await replicas.start()), 2);
});

t.test('all addresses change, and a copy with other addresses leaves the original alone', async (t) => {
  const replicas = new Replicas(t, quick);
  const startAll = (name: string, cluster: string[], count = 3): Promise<RaftNode[]> =>
    replicas.startMany(count, (i) => ({
      cluster,
      peerAddress: cluster[i]!,
      dataDir: path.join(replicas.dataDir, name, `disk-${i}`),
    }));
  t.equal(await count((await startAll('original', await list()))[0]!), 1);
  await replicas.stopAll();
  cpSync(path.join(replicas.dataDir, 'original'), path.join(replicas.dataDir, 'copy'), { recursive: true });
  const renamed = await list();
  const original = await startAll('original', renamed);
  for (const node of original) await node.ready();
  t.strictSame(
    original[0]!.members().members.map(({ peerAddress }) => peerAddress),
    renamed,
  );
  const copy = await startAll('copy', await list(), 2);
  t.strictSame([await count(copy[0]!), await count(copy[1]!), await count(original[2]!)], [2, 3, 2]);
});

t.test('a volume with a damaged file, and a copy of it that was made while it was in use', async (t) => {
  const replicas = new Replicas(t, { voters: 3, replaceAfterMs: 500, ...quick });
  const [dataDir, copyDir] = ['original', 'copy'].map((name) => path.join(replicas.dataDir, name)) as [
    string,
    string,
  ];
  t.equal(await count((await replicas.startMany(3, () => ({ dataDir })))[0]!), 1);
  await replicas.stopAll();
  cpSync(dataDir, copyDir, { recursive: true });
  for (const name of ['identity', 'identity.parity']) writeFileSync(path.join(dataDir, '1', name), 'damaged');
  const original = await replicas.startMany(3, () => ({ dataDir }));
  await replicas.become([2, 3, 4], [1]);
  t.ok(existsSync(path.join(dataDir, '1', 'log')), 'the damaged directory is left as it is');

  for (const slot of ['2', '3'])
    cpSync(path.join(dataDir, 'places', slot, 'note'), path.join(copyDir, 'places', slot, 'note'));
  const copy = await replicas.startMany(2, () => ({ dataDir: copyDir }));
  t.strictSame([await count(copy[0]!), await count(copy[1]!), await count(original[0]!)], [2, 3, 2]);

  const [stays, , killed] = original as [RaftNode, RaftNode, RaftNode];
  const { peerAddress } = stays.members().members.find(({ id }) => id === killed.id)!;
  t.match(peerAddress, /^127\.0\.0\.1:\d+$/, 'a replica is shown with its address, not its internal name');
  await replicas.stop(killed);
  await until('a warning with that address', () =>
    stays.explain().findings.some(({ message }) => message.includes(`cannot be reached at ${peerAddress}:`)),
  );
});

t.test('the only replica reports its damage, and begins no new cluster', async (t) => {
  const replicas = new Replicas(t, { voters: 1, ...quick });
  t.equal(await count(await replicas.start()), 1);
  await replicas.stopAll();
  const [log, aside] = [path.join(replicas.dataDir, '1', 'log'), path.join(replicas.dataDir, 'aside')];
  renameSync(log, aside);
  await t.rejects(replicas.start(), { code: 'LOG_DAMAGED' });
  await t.rejects(replicas.start(), { code: 'LOG_DAMAGED' }, 'also when the note says so');
  rmSync(log, { recursive: true, force: true });
  renameSync(aside, log);
  t.equal(await count(await replicas.start()), 2, 'a repaired directory is used again');
  await replicas.stopAll();
  rmSync(path.join(replicas.dataDir, '1', 'identity'));
  await t.rejects(replicas.start(), { code: 'LOG_DAMAGED' }, 'and without an identity');
});

t.test('all voters close together beside one learner; a copy with the same list is refused', async (t) => {
  const replicas = new Replicas(t, { cluster: await list(), electionTimeoutMs: 2000 });
  const [dataDir, copyDir] = [path.join(replicas.dataDir, 'original'), path.join(replicas.dataDir, 'copy')];
  const voters = await replicas.startMany(3, () => ({ dataDir }));
  t.equal(await count(voters[0]!), 1);
  const isCopied = (file: string): boolean => !/LOCK|\.(new|tmp)$/.test(file);
  cpSync(dataDir, copyDir, { recursive: true, filter: isCopied });
  await t.rejects(replicas.start({ dataDir: copyDir }), { code: 'WRONG_NODE', message: /is a copy/ });
  const learner = await replicas.start({ dataDir });
  await learner.ready({ timeoutMs: 60_000 });
  await Promise.all(voters.map((node) => replicas.stop(node, true)));
  await replicas.become([4], [1, 2, 3]);
  t.equal(await count(learner), 2);
});

t.test('all voters close together beside a learner that joined a while ago', async (t) => {
  const replicas = new Replicas(t, { cluster: await list(), electionTimeoutMs: 2000 });
  const voters = await replicas.startMany(3);
  const learner = await replicas.start();
  await learner.ready({ timeoutMs: 60_000 });
  // For so long the voters might stay anyway, because they expect a learner.
  await sleep(2 * ANNOUNCE_MS);
  await Promise.all(voters.map((node) => replicas.stop(node, true)));
  await replicas.become([4], [1, 2, 3]);
  t.equal(await count(learner), 1);
});

t.test('three voters are scaled down to one, and up again', async (t) => {
  const replicas = new Replicas(t, { voters: 3, peerListen: '127.0.0.1:0', ...quick });
  const [one, two, three] = await replicas.startMany(3);
  t.equal(await count(one!), 1);
  for (const node of [one!, three!]) await replicas.stop(node, true);
  t.equal(await count(two!), 2);
  await replicas.become([2], [1, 3]);
  await until(
    'the stand-in to be closed',
    () => two!.members().members.filter(({ live }) => live).length === 1,
  );
  t.equal(await count(two!), 3);
  await replicas.startMany(2);
  await replicas.become([1, 2, 3]);
});

for (const how of ['voters', 'cluster'])
  t.test(
    `with ${how}, a returning replica waits for a slot that the last replica has borrowed`,
    async (t) => {
      let returning: Promise<RaftNode[]> | undefined;
      const quiet = (): void => undefined;
      const info = (_fields: object, message: string): void => {
        if (message.includes('temporarily runs')) returning ??= replicas.startMany(2);
      };
      const logger = { debug: quiet, info, warn: quiet, error: quiet };
      const settings = how === 'voters' ? { voters: 3 } : { cluster: await list() };
      const replicas: Replicas = new Replicas(t, { ...settings, ...quick, logger, replaceAfterMs: 2000 });
      const [one, two, three] = await replicas.startMany(3);
      t.equal(await count(two!), 1);
      for (const node of [one!, three!]) await replicas.stop(node, true);
      await until('a borrowed slot', () => returning !== undefined);
      t.strictSame(
        (await returning!).map(({ id }) => id),
        [1, 3],
      );
      t.strictSame(readdirSync(replicas.dataDir).sort(), ['1', '2', '3', 'places']);
      await replicas.become([1, 2, 3], []);
      t.equal(
        (await replicas.start()).id,
        4,
        'an additional replica does not wait for slots that are in use',
      );
    },
  );

t.test('the wait for a borrowed slot can be aborted', async (t) => {
  const replicas = new Replicas(t, { voters: 1 });
  await replicas.start();
  const borrowing = await new Volume(new SystemVolumeFiles(replicas.dataDir), ownHost).announceBorrowing();
  const abort = new AbortController();
  const quiet = (): void => undefined;
  const info = (_fields: object, message: string): void => {
    if (message.includes('has borrowed a slot')) abort.abort();
  };
  const logger = { debug: quiet, info, warn: quiet, error: quiet };
  await t.rejects(replicas.start({ joinSignal: abort.signal, logger }), { code: 'ABORTED' });
  await borrowing!.release();
});

t.test('the directory of a removed node is reported until an operator deletes it', async (t) => {
  const replicas = new Replicas(t, { voters: 1, ...quick, replaceAfterMs: 500 });
  const voter = await replicas.start();
  const report = (): string =>
    voter.explain().findings.find(({ code }) => code === 'DIRECTORY_UNUSED')?.message ?? '';
  const learner = await replicas.start();
  await replicas.become([1], [2]);
  await replicas.stop(learner);
  t.equal(report(), '', 'a member may return');
  await voter.reconfigure({ voters: [1], learners: [] });
  const directory = path.join(replicas.dataDir, '2');
  await until('the slot to be reported', () => report().includes(`: ${directory}. `));
  t.ok(voter.explain().healthy);
  await voter.ready();
  await replicas.start();
  await until('its new name to be reported', () => report().includes(`: ${directory}.removed. `));
  t.ok(existsSync(path.join(`${directory}.removed`, 'identity')));
  rmSync(`${directory}.removed`, { recursive: true });
  await until('the end of the finding', () => report() === '');
});

t.test('a replica never takes the directory of another cluster, and a copy can be renamed', async (t) => {
  const [one, two] = (await freePorts(2)).map((port) => ({ cluster: [`127.0.0.1:${port}`] }));
  const replicas = new Replicas(t, one!);
  const refused = (settings: Settings, message: RegExp): Promise<unknown> =>
    t.rejects(replicas.start(settings), { code: 'WRONG_CLUSTER', message });
  await Client.local(await replicas.start(), { timeoutMs: 30_000 })
    .stack('orders')
    .push('real');
  await replicas.stopAll();
  await refused({ clusterName: 'production' }, /the directory has no clusterName/);
  await replicas.start({ clusterName: 'production', formerClusterName: '' });
  const staging = { ...two, clusterName: 'staging' };
  await refused(staging, /"production", but this node has the clusterName "staging"/);
  await replicas.stopAll();
  await refused(staging, /"production"/);
  await refused({ cluster: undefined, voters: 1, clusterName: 'staging' }, /"production"/);
  await refused(two!, /this node has no clusterName/);

  const copy = new Replicas(t, staging);
  cpSync(replicas.dataDir, copy.dataDir, { recursive: true });
  t.equal(
    await Client.local(await copy.start({ formerClusterName: 'production' }), { timeoutMs: 30_000 })
      .stack('orders')
      .top(),
    'real',
  );
  await copy.stopAll();

  await refused({ clusterName: 'renamed' }, /"production"/);
  await replicas.start({ formerClusterName: 'production' });
  await replicas.stopAll();
  await replicas.start({ clusterName: 'renamed', formerClusterName: '' });
  await replicas.stopAll();

  // Without its notes, the copy has the name that its directory has recorded.
  rmSync(path.join(copy.dataDir, 'places'), { recursive: true });
  await t.rejects(copy.start({ clusterName: '' }), { code: 'WRONG_CLUSTER', message: /"staging"/ });
  t.equal(
    await Client.local(await copy.start(), { timeoutMs: 30_000 })
      .stack('orders')
      .top(),
    'real',
  );
  await copy.stopAll();

  await replicas.start({ clusterName: 'renamed' });
  await refused(staging, /"renamed"/);
  await replicas.stopAll();
  await replicas.start({ clusterName: 'final', formerClusterName: 'renamed' });
  await refused({}, /"final", but this node has no clusterName.*formerClusterName/);
});

t.test('the name that a cluster has given up does not open its directory', async (t) => {
  const replicas = new Replicas(t, { cluster: [`127.0.0.1:${(await freePorts(1))[0]}`] });
  await replicas.start({ clusterName: 'first' });
  await replicas.stopAll();
  await replicas.start({ clusterName: 'production', formerClusterName: 'first' });
  await replicas.stopAll();
  await t.rejects(replicas.start({ clusterName: 'first' }), {
    code: 'WRONG_CLUSTER',
    message: /"production"/,
  });
  await replicas.start({ clusterName: 'first', formerClusterName: 'production' });
  await replicas.stopAll();

  const copy = new Replicas(t, { cluster: [`127.0.0.1:${(await freePorts(1))[0]}`], clusterName: 'staging' });
  cpSync(replicas.dataDir, copy.dataDir, { recursive: true });
  await t.rejects(copy.start(), { code: 'WRONG_CLUSTER', message: /"first".*formerClusterName/ });
  await copy.start({ formerClusterName: 'first' });
});
