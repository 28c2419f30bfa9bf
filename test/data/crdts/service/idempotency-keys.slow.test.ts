// @shares-process
import t, { type Test } from '../../../support/tap.ts';
import type { RaftNode } from '../../../../lib/built-in/node.ts';
import { Client, type Merged } from '../../../../lib/client.ts';
import { RememberedKeys } from '../../../../lib/data/crdts/service/remembered-keys.ts';
import { SimMemory } from '../../../../lib/testing/cluster/sim-memory.ts';
import { PeerKind } from '../../../../protocol/constants.ts';
import { peerFrameKind } from '../../../../protocol/peer/peer-frame.ts';
import { FULL_DISK_BYTES, setFree } from '../../../node/support/disk-faults.ts';
import { NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { replacing } from '../../../support/replacing.ts';
import { until } from '../../../support/until.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

t.jobs = 3;

function mergedOf(t: Test, node: RaftNode): Merged {
  const client = Client.local(node, { timeoutMs: 60_000 });
  t.teardown(() => client.close());
  return client.merged;
}

/** One change of each kind, each with a key of its own. */
async function changeAll(merged: Merged): Promise<unknown[]> {
  return [
    await merged.counter('likes').add(5, { idempotencyKey: 'add' }),
    await merged.set('tags').add('new', { idempotencyKey: 'insert' }),
    await merged.set('tags').remove('old', { idempotencyKey: 'remove' }),
    await merged.map('settings').put('theme', 'dark', { idempotencyKey: 'put' }),
    await merged.map('settings').delete('font', { idempotencyKey: 'delete' }),
    await merged.counter('views').drop({ idempotencyKey: 'drop' }),
  ];
}

async function stateOf(merged: Merged): Promise<string> {
  const [tags, settings] = [merged.set('tags'), merged.map('settings')];
  const counters = [merged.counter('likes').get(), merged.counter('views').get()];
  const rest = [tags.has('new'), tags.has('old'), settings.get('theme'), settings.get('font')];
  return (await Promise.all([...counters, ...rest])).join();
}

t.test(
  'no repeat undoes a later change: at any node, at one that was away, and after restarts',
  async (t) => {
    const cluster = await NodeCluster.start(t, 3, { electionTimeoutMs: 400 });
    const leader = await cluster.leader();
    const away = (leader.id % 3) + 1;
    await cluster.stop(away);
    const merged = mergedOf(t, leader);
    const first = await changeAll(merged);
    t.strictSame(first, [5, true, false, undefined, false, undefined]);
    await merged.set('tags').remove('new');
    await merged.set('tags').add('old');
    await merged.map('settings').put('theme', 'light');
    await merged.map('settings').put('font', 'serif');
    await merged.counter('views').add(42);
    const later = '5,42,false,true,light,serif';

    let hasKeys = false;
    cluster.onFrame = (to, bytes, start) => {
      hasKeys ||= to === away && peerFrameKind(bytes, start) === PeerKind.mergedKeys;
    };
    await cluster.startNode(away);
    for (const round of ['running', 'restarted']) {
      for (const node of cluster.nodes) {
        const other = mergedOf(t, node);
        await until('the changes to arrive', async () => hasKeys && (await stateOf(other)) === later);
        t.strictSame(await changeAll(other), first, `${round} node ${node.id}`);
        t.equal(await stateOf(other), later);
      }
      if (round === 'restarted') break;
      for (const id of [1, 2, 3]) await cluster.stop(id);
      for (const id of [1, 2, 3]) await cluster.startNode(id);
    }
    const map = mergedOf(t, cluster.node(away)).map('settings');
    await t.rejects(map.put('theme', 'blue', { idempotencyKey: 'put' }), { code: 'KEY_REUSED' });
  },
);

t.test('an addition that was repeated at nodes which had not heard of it counts once', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { electionTimeoutMs: 400 });
  await mergedOf(t, await cluster.leader())
    .counter('likes')
    .add(100);
  const counterAt = (id: number, name = 'likes') => mergedOf(t, cluster.node(id)).counter(name);
  const allShow = (sum: number, name?: string): Promise<unknown> =>
    until(`all nodes to show ${sum}`, async () =>
      (await Promise.all(cluster.ids.map((id) => counterAt(id, name).get()))).every((one) => one === sum),
    );
  await allShow(100);
  for (const id of [1, 2, 3]) await cluster.stop(id);
  for (const id of [3, 1, 2]) {
    await cluster.startNode(id);
    t.equal(await counterAt(id).add(5, { idempotencyKey: 'like' }), 105);
    if (id !== 1) await counterAt(id, 'views').add(7, { idempotencyKey: 'view' });
    await cluster.stop(id);
  }
  for (const id of [1, 2]) await cluster.startNode(id);
  await cluster.leader();
  await counterAt(1, 'views').drop();
  await allShow(0, 'views');
  for (const round of [1, 2]) {
    await cluster.startNode(3);
    await counterAt(3).add(1000);
    await allShow(105 + 1000 * round);
    await allShow(0, 'views');
    for (const id of [1, 2, 3]) await cluster.stop(id);
    for (const id of [1, 2]) await cluster.startNode(id);
  }
});

/**
 * What happens to one key at nodes that are cut off from each other, and its value in the end. A step is a node, then
 * `=` with a value or `-` for a removal, and then its idempotency key, if any. All nodes begin with the value 0.
 */
const STORIES: readonly (readonly [steps: string, left: number | undefined])[] = [
  ['1=1a 2=1a', 1],
  ['1=1a 2=1a 3=1a', 1],
  ['1=1a 1- 2=1a', undefined],
  ['1=1a 1- 2=1a 3=1a', undefined],
  ['1=1a 2=1a 2-', undefined],
  ['1=1a 2=1a 2=2 2-', undefined],
  ['1=1a 2=1a 2- 2=2', 2],
  ['1=1a 1=2 2=1a', 2],
  ['1=1a 2=2 2=1a', 2],
  ['1=1a 2=2 3=1a', 2],
  ['1=2 2=1a 3=1a', 1],
  ['1-a 1=2 2-a', 2],
  ['1-a 2=2 2-a', 2],
  ['1-a 2=2 2-a 2-', undefined],
  ['1=2 2-a 3-a', 2],
  ['1=1a 1=2b 1=3c 2=1a 2=2b 2=3c', 3],
  ['1=1a 1=2b 2=2b 2=1a', 2],
  ['1=1a 1-b 2=1a 2-b', undefined],
  ['1-a 1=2b 2=2b 2-a', 2],
];

t.test('changes of sets and maps that were repeated at nodes which had not heard of them', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { electionTimeoutMs: 400 });
  const at = (id: number): Merged => mergedOf(t, cluster.node(id));
  const change = (merged: Merged, story: string, step: string): Promise<unknown> => {
    const [, value, key] = /^\d(?:=(\d)|-)(\w)?$/.exec(step)!;
    const once = (kind: string) => (key === undefined ? {} : { idempotencyKey: `${kind} ${key} ${story}` });
    const [set, map] = [merged.set('set'), merged.map('map')];
    return Promise.all(
      value === undefined
        ? [set.remove(story, once('set')), map.delete(story, once('map'))]
        : [set.add(story, once('set')), map.put(story, Number(value), once('map'))],
    );
  };
  const allShow = async (expected: typeof STORIES): Promise<void> => {
    for (const id of cluster.ids) {
      const merged = at(id);
      for (const [story, value] of expected)
        await until(`node ${id} to have ${value} after ${story}`, async () => {
          const found = [await merged.map('map').get(story), await merged.set('set').has(story)];
          return found[0] === value && found[1] === (value !== undefined);
        });
    }
  };
  const leader = at((await cluster.leader()).id);
  await Promise.all(STORIES.map(([story]) => change(leader, story, '1=0')));
  await allShow(STORIES.map(([story]) => [story, 0]));
  for (const id of [1, 2, 3]) await cluster.stop(id);
  // Node 2 runs last and stays up, because only its memory has the values that its repeats have replaced.
  const withThird = STORIES.filter(([story]) => story.includes(' 3'));
  const turns = [
    { id: 1, stories: STORIES },
    { id: 2, stories: withThird },
    { id: 3, stories: withThird },
    { id: 2, stories: STORIES.filter((one) => !withThird.includes(one)) },
  ];
  for (const [turn, { id, stories }] of turns.entries()) {
    await cluster.startNode(id);
    const merged = at(id);
    await Promise.all(
      stories.map(async ([story]) => {
        for (const step of story.split(' ')) if (step.startsWith(`${id}`)) await change(merged, story, step);
      }),
    );
    if (turn < turns.length - 1) await cluster.stop(id);
  }
  for (const id of [1, 3]) await cluster.startNode(id);
  for (const round of ['met', 'restarted']) {
    await until('equal data', () =>
      cluster.nodes.every((node) => node.merged()!.peers.every(({ standing }) => standing === 'equal')),
    );
    await t.resolves(allShow(STORIES), round);
    for (const id of [1, 2, 3]) await cluster.stop(id);
    for (const id of [1, 2, 3]) await cluster.startNode(id);
  }
});

t.test('a key reaches a node with its change, also by way of a third node', async (t) => {
  let isBridged = false;
  const cluster = await NodeCluster.start(t, 3, {
    electionTimeoutMs: 400,
    through: (id, transport) =>
      replacing(transport, {
        send: (to, ...message) => (isBridged && id + to === 4) || transport.send(to, ...message),
      }),
  });
  await cluster.leader();
  const [first, far] = [1, 3].map((id) => mergedOf(t, cluster.node(id)).counter('likes'));
  await first!.add(100);
  await until('the first change to arrive', async () => (await far!.get()) === 100);
  isBridged = true;
  await first!.add(5, { idempotencyKey: 'like' });
  await until('the change to arrive', async () => (await far!.get()) === 105);
  t.equal(await far!.add(5, { idempotencyKey: 'like' }), 105);
});

t.test('a drop whose leader was lost before it recorded the answer is not repeated', async (t) => {
  let isCutOff = (_id: number): boolean => false;
  const cluster = await NodeCluster.start(t, 3, {
    electionTimeoutMs: 400,
    through: (id, transport) =>
      replacing(transport, { send: (...message) => isCutOff(id) || transport.send(...message) }),
  });
  const old = await cluster.leader();
  const { core } = old[INTERNALS];
  const hasDropped = (): boolean =>
    core.config.decisions !== undefined && core.configIndex <= core.commitIndex;
  isCutOff = (id) => id === old.id && hasDropped();
  const once = { idempotencyKey: 'drop' };
  const first = mergedOf(t, old)
    .counter('likes')
    .drop(once)
    .catch(() => undefined);
  await until('the drop to be committed', hasDropped);
  const next = await until('another leader', () =>
    cluster.nodes.find(
      (node) => node !== old && node[INTERNALS].core.role === 'leader' && node[INTERNALS].core.termCommitted,
    ),
  );
  const likes = mergedOf(t, next).counter('likes');
  await likes.add(42);
  await likes.drop(once);
  t.equal(await likes.get(), 42);
  await first;
});

t.test('a repeat is answered while memory or disk are full', async (t) => {
  const ram = new SimMemory();
  const cluster = await NodeCluster.start(t, 1, { ramOf: () => ram });
  const node = await cluster.leader();
  const likes = mergedOf(t, node).counter('likes');
  await likes.add(5, { idempotencyKey: 'first' });
  const check = async (code: string): Promise<void> => {
    await until(code, () => node.explain().findings.some((finding) => finding.code === code));
    await t.rejects(likes.add(1, { idempotencyKey: 'second' }), { code });
    t.equal(await likes.add(5, { idempotencyKey: 'first' }), 5);
  };
  ram.fill();
  await check('MEMORY_FULL');
  setFree(cluster, 1, FULL_DISK_BYTES);
  await check('DISK_FULL');
});

t.test("another node's keys neither expire nor push out newer ones", async (t) => {
  const answerAt = (timeMs: number) => ({ timeMs, command: 0, status: 0, body: Uint8Array.of(1), runs: [] });
  const [own, ahead, behind] = [new RememberedKeys(), new RememberedKeys(), new RememberedKeys()];
  own.add('own', answerAt(2_000));
  ahead.add('ahead', answerAt(10 ** 12));
  for (let i = 0; i < 50_000; i++) behind.add(`old ${i}`, answerAt(1_000));
  t.equal(own.hear(ahead.encode(), 2_000).news.length, ahead.encode().length);
  t.equal(own.hear(ahead.encode(), 2_000).news.length, 0, 'only news go to the journal');
  own.hear(behind.encode(), 2_000);
  t.strictSame(
    ['own', 'ahead', 'old 0', 'old 49999'].map((key) => own.get(key) !== undefined),
    [true, true, false, true],
  );
  t.throws(() => own.hear(ahead.encode().subarray(0, -1), 2_000), { code: 'PROTOCOL_ERROR' });
});
