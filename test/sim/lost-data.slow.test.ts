// @shares-process
// What no node can read fails alone, and an operator can get rid of it.
import t from '../support/tap.ts';
import { RefusalLists } from '../../lib/machine/sessions/refusal-lists.ts';
import type { Place } from '../../lib/bytes/paging/pool-content.ts';
import { MapOp } from '../../lib/data/maps/operations.ts';
import { collection, defineMachine, type StateMachine } from '../../lib/index.ts';
import { pagedPartsOf } from '../../lib/machine/paged-parts.ts';
import { RepairNotices, type RepairNoticesDeps } from '../../lib/node/7-repair/data/loss/repair-notices.ts';
import { decodeRepairNotice } from '../../protocol/peer/peer-repair.ts';
import { decodeValue, encodeValue } from '../../protocol/msgpack/msgpack.ts';
import { namespacePrefix } from '../../protocol/namespaces.ts';
import { all, DamagedCluster, keyOf, upTo } from './support/damaged-cluster.ts';
import { valueOf } from './support/paged-cluster.ts';
import { forgetReadAhead, isLeafOf, rot } from './support/rot.ts';
import { INTERNALS } from '../../lib/node/8-api/requests/internals.ts';

function findingOf({ leader }: DamagedCluster, text: RegExp): string | undefined {
  return leader.raft!.explain().findings.find(({ message }) => text.test(message))?.message;
}

const IN_APP = namespacePrefix('app');
const DEFAULT = new Uint8Array(0);

for (const [nodes, bad, good, owner] of [
  [1, DEFAULT, IN_APP, '"map"'],
  [3, IN_APP, DEFAULT, '"map" in the namespace "app"'],
] as const)
  t.test(`a timer of ${owner} that all of ${nodes} have lost stops no timer of other data`, async (t) => {
    const cluster = new DamagedCluster(nodes);
    const { client, simulation } = cluster;
    const put = (prefix: Uint8Array, ttlMs: number): Promise<unknown> =>
      cluster.one(
        client.command(Buffer.concat([prefix, encodeValue([MapOp.put, 'v', 'k', 1, null, ttlMs])])),
      );
    const ended = (): number =>
      [...pagedPartsOf(cluster.leader.raft![INTERNALS].state.machine)].reduce(
        (sum, { machine }) => sum + (machine.counts?.()['map_ended_total'] ?? 0),
        0,
      );
    await put(bad, 4000);
    await put(good, 12_000);
    await cluster.one(client.queue('q').push(1, { delayMs: 9000 }));
    await cluster.saveAll();
    for (const node of cluster.nodes) t.ok(rot(node, (_, store) => store.owner === owner) > 0);
    await simulation.run(16_000);
    t.equal(ended(), 1);
    t.match(await cluster.one(client.queue('q').take()), { value: 1 });
    t.match(findingOf(cluster, /are suspended, because/), `timers of ${owner} are suspended`);
    const rewinds = cluster.count('rewinds');
    for (const node of cluster.nodes) node.crash(true);
    t.strictSame(await cluster.done([client.stack('s').push(2)]), [1]);
    t.equal(cluster.count('rewinds'), rewinds);

    t.match(await cluster.one(client.admin.discardLost()), { discarded: { length: 3 }, left: { length: 0 } });
    t.equal(findingOf(cluster, /are suspended, because/), undefined);
    await simulation.run(6000);
    const before = ended();
    await put(bad, 100);
    await simulation.run(500);
    t.equal(ended(), before + 1);
    await cluster.healed();
  });

t.test('lost pages of keys are discarded, and counts and timers follow', async (t) => {
  const cluster = new DamagedCluster(3);
  const { client, simulation } = cluster;
  const map = client.map<string>('v');
  const ttlMs = 30_000;
  await cluster.done<unknown>([
    ...upTo(120).map((n) => map.put(keyOf(n), 'x'.repeat(n % 10 === 0 ? 900 : 300), { ttlMs })),
    ...upTo(120).map((n) => client.counter(keyOf(n).padEnd(100)).add(1, { ttlMs })),
  ]);
  await cluster.saveAll();
  for (const node of cluster.nodes) {
    const isOfMap = (place: Place): boolean =>
      [50, 62, 119].some((n) => isLeafOf(place, 0, `v\0${keyOf(n)}`)) || place.owner === 1;
    const isOfCounter = (place: Place): boolean =>
      isLeafOf(place, 0, keyOf(5)) || isLeafOf(place, 1, keyOf(100));
    rot(node, (place, { owner }) =>
      owner === '"map"' ? isOfMap(place) : owner === '"counter"' && isOfCounter(place),
    );
    // What it has read ahead is still good.
    node.crash(false);
  }
  await t.rejects(cluster.done([map.get(keyOf(50))]), { code: 'DATA_LOST' });
  await t.rejects(cluster.one(client.counter(keyOf(5).padEnd(100)).get()), { code: 'DATA_LOST' });
  await simulation.run(1000);
  const rewinds = cluster.count('rewinds');
  await t.rejects(cluster.one(map.put(keyOf(50), 'new')), {
    code: 'DATA_LOST',
    message: /the keys from the key "key 00\d*" in the map "v" up to/,
  });
  t.equal(cluster.count('rewinds'), rewinds, 'the leader has kept that out of the log');

  const plan = await cluster.one(client.admin.discardLost({ dryRun: true }));
  t.match(plan, { discarded: { length: 6 }, left: { length: 0 } });
  t.strictSame(await cluster.one(client.admin.discardLost()), plan);
  t.equal(await cluster.one(map.get(keyOf(50))), undefined);
  const { length } = await cluster.one(all(map.list()));
  t.ok(length > 80 && length < 110, `${length} keys`);
  t.equal(await cluster.one(map.count()), length);
  await cluster.one(map.put(keyOf(50), 'new'));
  await cluster.healed();
  for (const node of cluster.nodes) node.crash(true);
  await cluster.put(0);
  await simulation.run(ttlMs);
  t.match(await cluster.done([all(map.list())]), { 0: { length: 1 } });
  await simulation.run(ttlMs);
  t.match(await cluster.one(all(map.list())), { length: 1, 0: { value: 'new' } });
  t.strictSame(await cluster.one(all(client.counters())), []);
  await cluster.verify();
});

for (const options of [{}, { priority: 3 }, { key: 'k' }, { group: 'g' }])
  t.test(`a lost job is named, and can be removed: ${JSON.stringify(options)}`, async (t) => {
    const cluster = new DamagedCluster(1);
    const queue = cluster.client.queue('mail');
    const id = await cluster.one(queue.push(valueOf(1), options));
    await cluster.saveAll();
    t.ok(rot(cluster.leader, ({ span }) => span !== null) > 0);
    await cluster.one(queue.push('next'));
    await t.rejects(cluster.one(queue.job(id)), {
      code: 'DATA_LOST',
      message: new RegExp(`Cannot read job ${id} in the queue "mail": `),
    });
    if ('key' in options) {
      // The key, which a discard must free, is stored with the value.
      await t.rejects(cluster.one(queue.discard(id)), { code: 'DATA_LOST' });
      t.match(await cluster.one(cluster.client.admin.discardLost()), {
        discarded: { length: 1, 0: `job ${id} in the queue "mail"` },
      });
      t.not(await cluster.one(queue.push('later', options)), id);
    } else t.equal(await cluster.one(queue.discard(id)), 1);
    t.match(await cluster.one(queue.take()), { value: 'next' });
    await cluster.healed();
  });

t.test('a lost page of jobs is discarded, and their queue continues', async (t) => {
  const cluster = new DamagedCluster(1);
  const { client } = cluster;
  for (const name of ['bad', 'good'])
    await cluster.done(upTo(40).map((n) => client.queue(name).push(keyOf(n).padEnd(300))));
  await cluster.saveAll();
  t.equal(
    rot(cluster.leader, (place, { owner }) => owner === '"queue"' && isLeafOf(place, 2, '')),
    1,
  );
  await t.rejects(cluster.one(client.queue('bad').take()), { code: 'DATA_LOST' });
  t.match(
    findingOf(cluster, /Cannot read/),
    /the waiting jobs from the first .* up to job \d+ in the queue "bad"/,
  );
  t.equal(cluster.leader.raft!.explain().healthy, false);
  t.match(await cluster.one(client.admin.discardLost()), { discarded: { length: 1 }, left: { length: 0 } });
  const { waiting } = (await cluster.one(client.queue('bad').stats()))!;
  t.ok(waiting > 20 && waiting < 40, `${waiting} jobs`);
  t.match(await cluster.one(client.queue('bad').take()), { value: keyOf(40 - waiting).padEnd(300) });
  t.match(await cluster.one(client.queue('good').take()), { value: keyOf(0).padEnd(300) });
  await cluster.healed();
});

for (const nodes of [1, 3])
  t.test(`a delayed job that all of ${nodes} have lost stops no other timer of its queue`, async (t) => {
    const cluster = new DamagedCluster(nodes);
    const { client, simulation } = cluster;
    const queue = client.queue('q');
    await cluster.one(queue.push(valueOf(1), { delayMs: 4000 }));
    await cluster.one(queue.push('good', { delayMs: 5000 }));
    await cluster.saveAll();
    for (const node of cluster.nodes)
      t.equal(
        rot(node, ({ span }) => span !== null),
        1,
      );
    cluster.nodes.forEach(forgetReadAhead);
    await simulation.run(12_000);
    t.match(await cluster.one(queue.take({ leaseMs: 1000 })), { value: 'good' });
    t.match(findingOf(cluster, /timers/), 'the timers of the lost keys of "queue" are suspended');

    await cluster.saveAll();
    for (const node of cluster.nodes) node.crash(true);
    await cluster.done([client.stack('s').push(1)]);
    const rewinds = cluster.count('rewinds');
    await simulation.run(100_000);
    t.equal(cluster.count('rewinds'), rewinds, 'the pause is in the snapshot, and the leader renews it');
    t.match(await cluster.one(queue.stats()), { waiting: 1, delayed: 1, taken: 0 });
    t.match(await cluster.one(client.admin.discardLost()), { discarded: { length: 1 } });
    t.match(await cluster.one(queue.stats()), { waiting: 1, delayed: 0 });
    t.equal(findingOf(cluster, /timers/), undefined);
    await cluster.healed();
  });

t.test('keys that a member may still read are not discarded with an inner page', async (t) => {
  const cluster = new DamagedCluster(3);
  const map = cluster.client.map<string>('v');
  await cluster.done(upTo(60).map((n) => map.put(keyOf(n), 'x'.repeat(300))));
  await cluster.saveAll();
  const { leader } = cluster;
  for (const node of cluster.nodes) {
    const isHit = (place: Place): boolean =>
      node === leader ? place.owner === 0 && place.height > 0 : isLeafOf(place, 0, `v\0${keyOf(30)}`);
    t.equal(
      rot(node, (place, { owner }) => owner === '"map"' && isHit(place)),
      1,
    );
  }
  await t.rejects(cluster.one(map.get(keyOf(30))), { code: 'DATA_LOST' });
  // It may have handed over during its repair.
  await cluster.simulation.run(3000);
  if (cluster.leader !== leader) await cluster.one(cluster.client.admin.transferLeadershipTo(leader.id));
  t.match(await cluster.one(cluster.client.admin.discardLost()), {
    discarded: { length: 0 },
    left: { length: 1, 0: /transfer the leadership/ },
  });
  await cluster.one(
    cluster.client.admin.transferLeadershipTo(cluster.nodes.find((node) => node !== leader)!.id),
  );
  await cluster.simulation.run(1000);
  t.match(await cluster.one(cluster.client.admin.discardLost()), { discarded: { length: 1 } });
  await cluster.healed();
  const { length } = await cluster.one(all(map.list()));
  t.ok(length > 40 && length < 60, `${length} keys`);
});

for (const [nodes, offset] of [
  [1, 4096],
  [3, 4096],
  [1, 8192],
  [1, 0],
] as const)
  t.test(`the part of a stack at ${offset} that all of ${nodes} have lost is cut out`, async (t) => {
    const cluster = new DamagedCluster(nodes);
    const { client } = cluster;
    const values = upTo(40).map((n) => keyOf(n).padEnd(300));
    await cluster.done(values.map((value) => client.stack('s').push(value)));
    await cluster.saveAll();
    for (const node of cluster.nodes) {
      t.equal(
        rot(node, ({ span }) => span?.offset === offset),
        1,
      );
      node.crash(false);
    }
    await t.rejects(cluster.done([client.stack('s').popMany(40)]), { code: 'DATA_LOST' });
    t.match(await cluster.one(client.admin.discardLost()), { discarded: { length: 1 }, left: { length: 0 } });
    // Each takes 305 bytes, and a slab 4096.
    const left = values.filter((_, n) => 305 * (n + 1) <= offset || 305 * n >= offset + 4096);
    await cluster.one(client.stack('s').push('new'));
    await cluster.healed();
    t.strictSame(await cluster.one(client.stack('s').popMany(50)), [...left, 'new'].reverse());
  });

t.test('a lost page of a collection is discarded', async (t) => {
  const machine = (): StateMachine =>
    defineMachine({
      name: 'notes',
      collections: { notes: collection<string>() },
      commands: { add: ({ notes }, key: string) => void notes.set(key, 'x'.repeat(300)) },
      queries: { size: ({ notes }) => notes.size },
    });
  const cluster = new DamagedCluster(1, { machine });
  const { client } = cluster;
  const add = (n: number): Promise<unknown> => client.command(encodeValue(['add', keyOf(n)]));
  const size = async (): Promise<number> =>
    decodeValue((await cluster.one(client.query(encodeValue(['size', null])))).body) as number;
  await cluster.done(upTo(40).map(add));
  await cluster.saveAll();
  t.equal(
    rot(cluster.leader, (place) => isLeafOf(place, 0, '')),
    1,
  );
  cluster.leader.crash(false);
  await t.rejects(cluster.done([add(0)]), { code: 'DATA_LOST' });
  t.match(await cluster.one(client.admin.discardLost()), {
    discarded: { length: 1, 0: /collection "notes"/ },
  });
  const left = await size();
  t.ok(left > 20 && left < 40, `${left} keys`);
  await cluster.done(upTo(40).map(add));
  t.equal(await size(), 40);
});

async function withMemberDown(): Promise<{ cluster: DamagedCluster; away: number }> {
  const cluster = new DamagedCluster(3);
  await cluster.done(upTo(4).map((n) => cluster.client.stack('s').push(valueOf(n))));
  await cluster.done(upTo(4).map((n) => cluster.client.queue('q').push(valueOf(n))));
  await cluster.saveAll();
  const away = cluster.nodes.find((node) => node !== cluster.leader)!;
  away.crash(true);
  for (const node of cluster.nodes) if (node !== away) rot(node, ({ span }) => span !== null);
  return { cluster, away: away.id };
}

t.test(
  'while a member is down, what needs lost data stays out of the log, which is kept for its copy',
  async (t) => {
    const { cluster } = await withMemberDown();
    const { client } = cluster;
    await t.rejects(cluster.one(client.stack('s').top()), { code: 'DATA_LOST' });
    await t.rejects(cluster.one(client.queue('q').job(1)), { code: 'DATA_LOST' });
    const rewinds = cluster.count('rewinds');
    await t.rejects(cluster.one(client.stack('s').pop()), { code: 'DATA_LOST', outcome: 'not_applied' });
    await t.rejects(cluster.one(client.admin.discardLost()), { code: 'UNREACHABLE' });
    t.equal(await cluster.one(client.stack('other').push(1)), 1);
    t.equal(cluster.count('rewinds'), rewinds);
    await cluster.put(1);
    await cluster.healed();
    t.ok(valueOf(3).equals((await cluster.one(client.stack('s').pop())) as Buffer));
  },
);

t.test('removing the member that is down gives up no command that it may have run', async (t) => {
  const { cluster, away } = await withMemberDown();
  const { client, simulation } = cluster;
  client
    .stack('s')
    .pop()
    .catch(() => undefined);
  await simulation.run(300);
  // After a restart, nobody can vouch that the member has not run the command.
  for (const node of cluster.nodes.filter(({ id }) => id !== away)) {
    node.crash(false);
    node.start();
  }
  await simulation.run(5000);
  const { findings } = cluster.nodes.find(({ id }) => id !== away)!.raft!.explain();
  t.match(
    findings.find(({ code }) => code === 'QUARANTINED')?.message,
    /Do not remove them.*cordwood recover/,
  );
  const operator = simulation.client({ timeoutMs: 60_000 });
  t.match(await cluster.one(operator.admin.remove(away)), { done: true });
  await cluster.halted(cluster.nodes.filter(({ id }) => id !== away));
});

t.test('a removal beside a lost page of keys does not need it', async (t) => {
  const cluster = new DamagedCluster(1);
  const map = cluster.client.map('v');
  await cluster.done(upTo(24).map((n) => map.put(keyOf(n), 'x'.repeat(300))));
  await cluster.saveAll();
  t.equal(
    rot(cluster.leader, (place, { owner }) => owner === '"map"' && isLeafOf(place, 0, '')),
    1,
  );
  cluster.leader.crash(false);
  await t.rejects(cluster.done([map.get(keyOf(0))]), { code: 'DATA_LOST' });
  // The second leaf becomes sparse, and would be merged with the first.
  t.ok((await cluster.done(upTo(10).map((n) => map.delete(keyOf(13 + n))))).every(Boolean));
});

t.test('members that stand before different commands of an entry refuse both', (t) => {
  const ids = [1, 2, 3];
  const all = ids.map((id): RepairNotices => {
    const send = (peer: number, _: number, [frame]: [Uint8Array]): void =>
      all[peer - 1]!.handle(id, decodeRepairNotice(frame, 0, frame.length));
    return new RepairNotices(
      {
        core: {
          config: { members: ids.map((each) => ({ id: each })) },
          configIndex: 1,
          commitIndex: 9,
        },
        options: {
          id,
          electionTimeoutMs: 100,
          heartbeatMs: 1,
          runtime: { now: () => 0 },
          logger: { error: () => undefined },
        },
        log: { snapshots: { latest: null } },
        transport: { send, flush: () => undefined },
        registry: { supports: () => true },
        connected: new Set(ids),
        state: { refusals: new RefusalLists() },
      } as unknown as RepairNoticesDeps,
      { repeatsOf: () => [] },
    );
  });
  const turn = (now: number, offsets: (number | null)[]): void =>
    all.forEach((notices, i) => notices.turn(now, { index: 9, lostAt: offsets[i]!, unansweredThrough: 9 }));
  for (const now of [0, 1]) turn(now, [0, 64, null]);
  t.strictSame(all[0]!.refused, [], 'one of them may still get the data');
  for (const now of [2, 3]) turn(now, [0, 64, 0]);
  for (const { refused } of all)
    t.strictSame(
      refused.map(({ offset }) => offset),
      [0, 64],
    );
  t.end();
});
