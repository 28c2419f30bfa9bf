// @shares-process
import { encode } from '@msgpack/msgpack';
import t from '../../../support/tap.ts';
import { RELEASE_2 } from '../../../../lib/machine/features.ts';
import { Status } from '../../../../protocol/constants.ts';
import { QueueOp as Op } from '../../../../lib/data/queues/operations.ts';
import { randomFrom } from '../../../support/random.ts';
import { Jobs, type Taken } from '../support/queues.ts';
import { chunked, collect } from '../../../machine/support/run-machine.ts';

const readyOf = (jobs: Jobs): number => {
  const bytes = encode([Op.take, 'q']);
  return jobs.part.stock(bytes, 0, bytes.length)!.ready;
};

t.test('higher priorities come first, and equal ones in the order of their pushes', (t) => {
  const jobs = new Jobs();
  for (const [value, priority] of Object.entries({ a: 0, b: -1, c: 5, d: 0, e: 5, f: 1000, g: -1000 }))
    jobs.push(value, { priority });
  const first = jobs.take()!;
  jobs.run(Op.giveBack, 'q', first.id, first.token);
  t.strictSame(jobs.drain(), ['f', 'c', 'e', 'a', 'd', 'b', 'g']);
  t.equal(jobs.run(Op.push, 'q', 1, null, null, null, 1001)[0], Status.badCommand);
  t.end();
});

t.test('groups take turns, however many jobs they have and whatever their priority', (t) => {
  const jobs = new Jobs();
  jobs.run(Op.pushMany, 'q', new Array(10_000).fill('big'), null, 'big', 1000);
  jobs.push('none');
  jobs.push('small 1', { group: 'small' });
  jobs.push('small 2', { group: 'small' });
  t.strictSame(jobs.drain(6), ['big', 'none', 'small 1', 'big', 'small 2', 'big']);
  t.strictSame(jobs.ask(Op.groups, 'q'), [Status.ok, [false, [['big', 9997, 0, 9997, 0, 0, 0]]]]);
  t.end();
});

t.test('no minute has more tries than the rate of a group or of the queue', (t) => {
  const jobs = new Jobs();
  jobs.set({ groupPerMinute: 2, perMinute: 5 });
  jobs.run(Op.setGroup, 'q', 'vip', null, 0);
  jobs.push('a', { group: 'a' });
  t.strictSame(jobs.drain(), ['a']);
  jobs.pass(59_000);
  for (let i = 0; i < 4; i++) jobs.push('a', { group: 'a' });
  t.strictSame(jobs.drain(), ['a'], 'the group was remembered while it had no jobs');
  jobs.pass(1000);
  t.strictSame(jobs.drain(), ['a']);
  for (let i = 0; i < 9; i++) jobs.push('vip', { group: 'vip' });
  t.strictSame(jobs.drain(), ['vip', 'vip', 'vip']);
  jobs.pass(59_000);
  t.equal(readyOf(jobs), 1);
  t.end();
});

t.test('changed limits reach thousands of groups in steps, and hold meanwhile', (t) => {
  const jobs = new Jobs();
  for (let i = 0; i < 2500; i++) jobs.run(Op.pushMany, 'q', [1, 2], null, `g${i}`);
  for (let i = 0; i < 2500; i++) jobs.take();
  jobs.set({ groupMaxTaken: 1 });
  t.equal(jobs.take(), null);
  jobs.pass(0);
  t.equal(readyOf(jobs), 0);
  jobs.set({ groupMaxTaken: 2 });
  t.ok(jobs.pass(0) > 1);
  t.equal(readyOf(jobs), 2500);
  jobs.run(Op.drop, 'q');
  jobs.pass(0);
  t.strictSame([jobs.bytes, jobs.part.dueMs()], [0, null], 'nothing is left of a dropped queue');
  t.end();
});

interface ModelJob {
  readonly id: number;
  readonly group: string;
  readonly priority: number;
  held: Taken | null;
}

for (const seed of [1, 2]) {
  t.test(`random commands match a simple model of groups (seed ${seed})`, async (t) => {
    const pick = randomFrom(seed);
    const jobs = new Jobs();
    const limits = { groupMaxTaken: 2, groupPerMinute: 33 };
    jobs.set({ ...limits, leaseMs: 600_000_000, backoffMs: 0, maxTries: 30_000 });
    const names = ['', 'a', 'b', 'c', 'd'];
    let all: ModelJob[] = [];
    const starts: { readonly group: string; readonly timeMs: number }[] = [];
    let line: string[] = [];
    const waitingIn = (group: string): ModelJob[] => all.filter((job) => job.group === group && !job.held);
    const roomOf = (group: string): number => {
      if (group === '') return waitingIn(group).length;
      const taken = all.filter((job) => job.group === group && job.held).length;
      const started = starts.filter((one) => one.group === group && one.timeMs + 60_000 > jobs.timeMs).length;
      const room = Math.min(limits.groupMaxTaken - taken, limits.groupPerMinute - started);
      return Math.max(0, Math.min(waitingIn(group).length, room));
    };
    const follow = (): void => {
      const ready = names.filter((group) => roomOf(group) > 0);
      line = [
        ...line.filter((group) => ready.includes(group)),
        ...ready.filter((group) => !line.includes(group)),
      ];
      const room = names.reduce((sum, group) => sum + roomOf(group), 0);
      if (readyOf(jobs) !== room) t.equal(readyOf(jobs), room, 'jobs that are ready');
    };
    let takes = 0;
    for (let i = 0; i < 3000; i++) {
      const roll = pick(100);
      const held = all.filter((job) => job.held);
      if (roll < 22) {
        const group = names[pick(names.length)]!;
        const priority = pick(3) === 0 ? pick(5) - 2 : 0;
        all.push({ id: jobs.push(i, { group: group || undefined, priority }), group, priority, held: null });
      } else if (roll < 58) {
        const group = line.shift();
        const [job] = waitingIn(group ?? '-').sort((a, b) => b.priority - a.priority || a.id - b.id);
        const taken = jobs.take();
        if (taken?.id !== job?.id) t.equal(taken?.id, job?.id, `step ${i}`);
        if (job !== undefined) {
          job.held = taken;
          starts.push({ group: job.group, timeMs: jobs.timeMs });
          takes++;
        }
      } else if (roll < 88 && held.length > 0) {
        const job = held[pick(held.length)]!;
        const isDone = pick(10) < 7;
        if (isDone) jobs.ack(job.held!);
        else jobs.fail(job.held!, 'no');
        job.held = null;
        if (isDone) all = all.filter((other) => other !== job);
      } else if (roll < 90 && all.length > held.length) {
        const waiting = all.filter((job) => !job.held);
        const job = waiting[pick(waiting.length)]!;
        jobs.run(Op.cancel, 'q', null, job.id);
        all = all.filter((other) => other !== job);
      }
      // Each try has a time of its own. So groups become ready one by one, and the model knows their order.
      follow();
      jobs.pass(100);
      follow();
      if (i % 700 === 350) {
        await jobs.part.restore(chunked(collect(jobs.part.snapshot())));
        jobs.part.activate(RELEASE_2);
      }
    }
    t.ok(takes > 500, `${takes} takes`);
    for (const job of all) jobs.run(Op.cancel, 'q', null, job.id);
    jobs.pass(600_000_000);
    t.equal(jobs.bytes, new Jobs().withQueue({ perMinute: 0 }).bytes, 'nothing is left');
  });
}
