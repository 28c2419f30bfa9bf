// @shares-process
// Whichever keys are discarded in the middle of a recorded log, the rest of it runs, and lists and jobs agree.
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { gunzipSync } from 'node:zlib';
import { Queue, Worker } from 'bullmq';
import t from '../../support/tap.ts';
import { isInRanges, type LostRange } from '../../../lib/bytes/keyed/discard.ts';
import { createCordwoodBackend } from '../../../lib/extensions/bullmq/public.ts';
import { combine } from '../../../lib/index.ts';
import { pagedPartsOf } from '../../../lib/machine/paged-parts.ts';
import { startTestNode } from '../../../lib/testing.ts';
import { Twins } from '../../bytes/paging/twins.ts';
import { until } from '../../support/until.ts';
import { COMMANDS_BY_RULES, RulesPart } from '../../../lib/extensions/bullmq/state/bull-part.ts';
import { BULL_OP, List } from '../../../lib/extensions/bullmq/state/calls.ts';
import type { Store } from '../../../lib/extensions/bullmq/state/store.ts';
import { LOSS } from '../../../lib/machine/abilities.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { decodeValue, encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { someRange, withMaps } from '../../machine/support/lost-ranges.ts';
import { randomFrom } from '../../support/random.ts';
import { root } from '../../support/root.ts';

const file = path.join(root, 'test/fixtures/bullmq-rules-2.json.gz');
const { commands } = JSON.parse(gunzipSync(readFileSync(file)).toString()) as {
  commands: [unknown, number][];
};
const log = commands.slice(0, 700).map(([command, timeMs]) => ({ bytes: encodeValue(command), timeMs }));

/** Positions of tables in the store, which has them by name. */
const [CONTENTS, JOBS, QUEUES, SETTINGS] = [1, 4, 11, 13];
const all = (owner: number): LostRange => ({ owner, key: Buffer.alloc(0), before: null });

function faultsOf(store: Store): string[] {
  const { queues, jobs, contents, lists, leases, leaseEnds, schedulers } = store.tables;
  const faults: string[] = [];
  for (const queue of [...queues.keys()].map((name) => store.queue(name)))
    for (const list of Object.values(List)) {
      const ids = [...lists.entries({ prefix: `${list}${queue.name}\0` })].map(([, id]) => id);
      if (ids.length !== queue.count(list)) faults.push(`the length of list ${list}`);
      if (list !== List.schedulers && ids.some((id) => store.job(queue, id)?.state !== list))
        faults.push(`a job of list ${list}`);
    }
  if (jobs.size !== contents.size || lists.size !== jobs.size + schedulers.size) faults.push('sizes');
  if ([...leases.entries()].filter(([, [, endMs]]) => endMs > 0).length !== leaseEnds.size)
    faults.push('leases');
  return faults;
}

for (let seed = 0; seed < 15; seed++)
  t.test(`seed ${seed}`, async (t) => {
    const pick = randomFrom(seed + 15 * Number(process.env['PROPERTY_SEED'] ?? 1));
    const [part, maps] = withMaps(() => new RulesPart(COMMANDS_BY_RULES));
    for (const feature of part.features) part.activate(feature);
    const owners = new Set([
      seed % maps.length,
      ...Array.from({ length: pick(2) * pick(8) }, () => pick(maps.length)),
    ]);
    const discardAt = 200 + pick(300);
    const faults: unknown[] = [];
    for (const [at, { bytes, timeMs }] of log.entries()) {
      const meta = { index: at + 1, revision: at + 1, timeMs };
      if (at === discardAt) {
        const ranges = [...owners].map((owner) => someRange(maps, owner, pick));
        const jobs = (): string[] => part.look('', ({ tables }) => [...tables.jobs.keys()]);
        const isLost = (key: string): boolean =>
          [CONTENTS, JOBS].some((owner) => isInRanges(ranges, owner, Buffer.from(key)));
        const kept = jobs().filter((key) => !isLost(key));
        part[LOSS].discard!(ranges, at + 1);
        const left = new Set(jobs());
        faults.push(...kept.filter((key) => !left.has(key)));
        faults.push(...part.look('', faultsOf));
      }
      if ((part.dueMs!() ?? Infinity) <= timeMs) part.tick!({ ...meta, newLeader: false });
      const out = new ByteWriter();
      if (part.apply(bytes, 0, bytes.length, out, meta) === 0) continue;
      const error = String(decodeValue(out.take()));
      if (/undefined|null/.test(error)) faults.push(error);
    }
    t.strictSame([...faults, ...part.look('', faultsOf)], []);
  });

t.test('a queue keeps its settings, and a scheduler continues without its next job', async (t) => {
  const part = new RulesPart(COMMANDS_BY_RULES);
  await using node = await startTestNode({ machine: combine({ name: 'jobs', parts: [part] }) });
  const options = { connection: node.client };
  const queue = new Queue('q', options, createCordwoodBackend);
  await queue.pause();
  await queue.setGlobalConcurrency(3);
  await queue.upsertJobScheduler(
    's',
    { every: 50, limit: 3 },
    { name: 'tick', data: 7, opts: { attempts: 4 } },
  );
  part[LOSS].discard!([all(JOBS), all(SETTINGS)], 1000);
  await queue.setGlobalRateLimit(100, 1000);
  t.strictSame([await queue.isPaused(), await queue.getGlobalConcurrency()], [true, 3]);
  await queue.resume();
  const runs: unknown[] = [];
  const worker = new Worker(
    'q',
    async (job) => runs.push([job.name, job.data, job.opts.attempts]),
    options,
    createCordwoodBackend,
  );
  await until('three runs', () => runs.length === 3);
  t.strictSame(runs, Array(3).fill(['tick', 7, 4]));
  await worker.close();
  part[LOSS].discard!([all(QUEUES), all(SETTINGS)], 2000);
  t.ok(await queue.isPaused());
  await queue.close();
});

t.test('a discard does not fill the cache with the jobs that it looks up', async (t) => {
  const twins = new Twins(() => [
    BULL_OP,
    'add',
    ['bull:q', [[null, 'job', '{}'.padEnd(400), '{}', 1, null]]],
  ]);
  const { pager } = twins.paged;
  pager.budgetBytes = 0;
  let peakBytes = 0;
  const maintain = pager.maintain.bind(pager);
  pager.maintain = () => {
    peakBytes = Math.max(peakBytes, pager.status.cacheBytes);
    maintain();
  };
  const lost = { owner: JOBS, key: Buffer.from('bull:q\u0000220'), before: Buffer.from('bull:q\u0000230') };
  for (const { machine } of [twins.paged, twins.plain])
    for (const part of pagedPartsOf(machine))
      if (part.machine.name === 'bullmq') part.machine[LOSS]!.discard!([lost], 1);
  pager.maintain();
  t.ok(peakBytes < 500_000, `${peakBytes} bytes`);
  t.equal(twins.paged.hash(), twins.plain.hash());
});
