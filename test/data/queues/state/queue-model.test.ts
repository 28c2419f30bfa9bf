// @shares-process
// Random commands on several queues, with thousands of jobs, beside a model that keeps them in plain lists.
import t from '../../../support/tap.ts';
import { Status } from '../../../../protocol/constants.ts';
import { QueueOp as Op } from '../../../../lib/data/queues/operations.ts';
import { chunked, collect } from '../../../machine/support/run-machine.ts';
import { randomFrom } from '../../../support/random.ts';
import { Queues } from '../support/queues.ts';

interface ModelJob {
  readonly id: number;
  readonly value: string;
  token: number;
  tries: number;
}

const NAMES = ['a', 'b', 'c'];

for (const seed of [1, 2, 3, 4]) {
  t.test(`random commands match a simple model of queues (seed ${seed})`, async (t) => {
    const pick = randomFrom(seed);
    const queues = new Queues();
    const waiting = new Map<string, ModelJob[]>(NAMES.map((name) => [name, []]));
    const taken = new Map<string, ModelJob[]>(NAMES.map((name) => [name, []]));
    for (let i = 0; i < 6000; i++) {
      // Long runs of one kind fill and empty whole pages.
      const isFilling = Math.floor(i / 1000) % 2 === 0;
      const name = NAMES[pick(NAMES.length)]!;
      const roll = pick(100) + (isFilling ? 0 : 30);
      const jobs = waiting.get(name)!;
      const held = taken.get(name)!;
      if (roll < 50) {
        const values = Array.from({ length: 1 + pick(5) }, () =>
          'x'.repeat(pick(pick(20) === 0 ? 3000 : 60)),
        );
        const [, first] = queues.run(Op.pushMany, name, values) as [number, number];
        for (const [n, value] of values.entries()) jobs.push({ id: first + n, value, token: 0, tries: 0 });
      } else if (roll < 90) {
        const [status, answer] = queues.run(Op.take, name);
        const job = jobs.shift();
        if (job === undefined) {
          if (status !== Status.empty) t.fail(`${name} gave a job that was not there`);
          continue;
        }
        job.token = queues.revision;
        job.tries++;
        const expected = [job.id, job.token, job.tries, 30_000, job.value];
        if (JSON.stringify(answer) !== JSON.stringify(expected)) t.strictSame(answer, expected);
        held.push(job);
      } else if (held.length > 0) {
        const [job] = held.splice(pick(held.length), 1);
        const isBack = pick(10) < 3;
        const [status] = queues.run(isBack ? Op.giveBack : Op.ack, name, job!.id, job!.token);
        if (status !== Status.ok) t.equal(status, Status.ok);
        if (!isBack) continue;
        job!.tries--;
        const place = jobs.findIndex(({ id }) => id > job!.id);
        jobs.splice(place === -1 ? jobs.length : place, 0, job!);
      }
      if (i % 1500 === 700) await queues.part.restore(chunked(collect(queues.part.snapshot())));
    }
    for (const name of NAMES) {
      const [, [counts]] = queues.ask(Op.info, name) as [number, [number[]]];
      t.strictSame(counts, [waiting.get(name)!.length, 0, taken.get(name)!.length, 0]);
      t.ok(counts[0]! > 50, `${counts[0]} wait`);
    }
  });
}
