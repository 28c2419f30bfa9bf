// @shares-process
// Whichever keys of whichever tables are discarded, each job that is left runs once, and nothing else stays behind.
import t from '../../../support/tap.ts';
import { isInRanges } from '../../../../lib/bytes/keyed/discard.ts';
import { QueueOp, Queues as Table } from '../../../../lib/data/queues/operations.ts';
import { LOSS } from '../../../../lib/machine/abilities.ts';
import { someRange, withMaps } from '../../../machine/support/lost-ranges.ts';
import { randomFrom } from '../../../support/random.ts';
import { RecordedJobs } from '../support/attempts.ts';

/** Positions of tables in the store. */
const [QUEUES, NAMES, TIMERS] = [0, 1, 7];
const OF_JOBS = [2, 3, 4, 5, 10];
const HOUR_MS = 3_600_000;

/** Fills all tables. */
function fill(jobs: RecordedJobs, pick: (below: number) => number): void {
  jobs.set({ groupPerMinute: 1000, perMinute: 5000, maxFailed: 1000, keepResultMs: 5000, maxTries: 100 });
  jobs.run(QueueOp.schedule, 'q', 'daily', 1000 * HOUR_MS, 'scheduled');
  jobs.run(QueueOp.push, 'gone', 1);
  jobs.run(QueueOp.drop, 'gone');
  for (let n = 0; n < 120; n++) {
    const key = `k${pick(25)}`;
    const options = [
      {},
      { key },
      { key, debounce: true },
      { group: `g${pick(4)}` },
      { priority: 2 },
      { delayMs: 900 },
    ];
    jobs.add('x'.repeat(pick(8) === 0 ? 900 : 9), options[pick(options.length)]);
    const [job] = pick(2) === 0 ? jobs.takeAs('worker') : [];
    const fate = pick(6);
    if (job === undefined || fate > 3) continue;
    if (fate === 0) jobs.ack(job);
    else if (fate === 1) jobs.run(QueueOp.cancel, 'q', null, job.id);
    else jobs.report(Table.fail, job, { reason: 'no', final: true });
    if (fate === 3 && pick(2) === 0) jobs.run(QueueOp.retry, 'q', job.id);
  }
  jobs.send(Table.takeFailed, { count: 3 });
  jobs.send(Table.pause, { group: 'g0' });
}

// Each table is the first to lose keys once.
for (let seed = 0; seed < 31; seed++)
  t.test(`seed ${seed}`, async (t) => {
    const pick = randomFrom(seed + 31 * Number(process.env['PROPERTY_SEED'] ?? 1));
    const [jobs, maps] = withMaps(() => new RecordedJobs());
    fill(jobs, pick);
    const owners = [
      seed % maps.length,
      ...Array.from({ length: pick(2) * pick(12) }, () => pick(maps.length)),
    ];
    const lacksName = owners.includes(QUEUES) && owners.includes(NAMES);
    const ranges = [...new Set(owners)].map((owner) => someRange(maps, owner, pick));
    const idsIn = (owner: number): number[] => {
      const ids: number[] = [];
      for (const cursor = maps[owner]!.cursor(); cursor.next();) {
        const key = cursor.key.buffer.subarray(0, cursor.key.position);
        if (key.readUInt32BE() === 1 && !isInRanges(ranges, owner, key)) ids.push(key.readUIntBE(4, 6));
      }
      return ids;
    };
    const left = OF_JOBS.flatMap(idsIn).sort((a, b) => a - b);
    jobs.part[LOSS].discard!(ranges, ++jobs.revision);
    if (lacksName && jobs.ask(QueueOp.info, 'lost-1')[0] === 0) {
      t.equal(jobs.part.counts()['queues'], 1);
      jobs.run(QueueOp.drop, 'lost-1');
    } else {
      const total = (): number => jobs.counts.reduce((sum, count) => sum + count);
      const found = left.filter((id) => jobs.job(id) !== null);
      // A retry removes a job that a debounced push has superseded.
      t.ok(found.length >= left.length - 2 && total() === found.length, `${total()} of ${left.length}`);
      jobs.send(Table.resume);
      for (const { name: group } of jobs.send(Table.groups)!['groups'] as { name: string }[])
        jobs.send(Table.resume, { group });
      const ran: number[] = [];
      for (let round = 0; round < 6; round++) {
        jobs.pass(HOUR_MS);
        jobs.run(QueueOp.retry, 'q');
        for (let job; (job = jobs.take()) !== null; jobs.ack(job)) ran.push(job.id);
      }
      t.equal(new Set(ran).size, ran.length);
      t.strictSame(jobs.counts, [0, 0, 0, 0]);
      jobs.run(QueueOp.unschedule, 'q', 'daily');
    }
    jobs.pass(HOUR_MS);
    // The heads of the queue, its name, and the row of its jobs without a group.
    const used = maps.flatMap(({ count }, owner) => Array<number>(count).fill(owner));
    t.strictSame(
      used.filter((owner) => ![QUEUES, NAMES, 13, 14, 24].includes(owner)),
      [],
    );
    t.ok(used.length <= 5 && maps[TIMERS]!.count === 0, used.join());
  });

t.test('lost notes leave a job in its group, and lost limits name the queues that they pause', async (t) => {
  const jobs = new RecordedJobs();
  const id = jobs.add(1, { group: 'g', delayMs: 100 });
  const key = Buffer.from([0, 0, 0, 1, 0, 0, 0, 0, 0, id]);
  jobs.part[LOSS].discard!([{ owner: 12, key, before: Buffer.concat([key, Buffer.of(0)]) }], ++jobs.revision);
  t.match(jobs.job(id), { group: 'g' });
  const limits = { owner: 13, key: Buffer.alloc(0), before: null };
  t.match(jobs.part[LOSS].effectOfDiscard!(limits, [limits]), /paused: "q"$/);
  jobs.part[LOSS].discard!([limits], ++jobs.revision);
  t.match(jobs.part[LOSS].effectOfDiscard!(limits, [limits]), /"q" \(paused already\)$/);
});
