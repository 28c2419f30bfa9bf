// @shares-process
// Entries that a release has logged must give the same answers and the same snapshot in every later version.
import { createHash } from 'node:crypto';
import { encode } from '@msgpack/msgpack';
import t from '../../../support/tap.ts';
import { QueueOp as Op } from '../../../../lib/data/queues/operations.ts';
import { Status } from '../../../../protocol/constants.ts';
import { collect } from '../../../machine/support/run-machine.ts';
import { randomFrom } from '../../../support/random.ts';
import { NewJobs } from '../support/queues.ts';

/** What version 0.2.0 computes for this test. */
const RECORDED = 'ae90f7ecc76b5e25e2a8b1315aae65befe11004d5434b80ce97870b3ed8a2c1c';

t.test('level 3 behaves as in version 0.2.0', async (t) => {
  const pick = randomFrom(1);
  const jobs = new NewJobs().withQueue({ leaseMs: 300, maxTries: 2, backoffMs: 10, groupMaxTaken: 2 });
  jobs.run(Op.schedule, 'q', 'k0', 300, null);
  const hash = createHash('sha256');
  const held: number[][] = [];
  const maybe = (given: unknown): unknown => (pick(3) === 0 ? given : null);
  const someJob = (): number[] => held.splice(pick(held.length), 1)[0]?.slice(0, 2) ?? [1, 1];
  const someId = (): number => Math.max(1, (held.at(-1)?.[0] ?? 0) + pick(9) - 5);
  const push = (): unknown[] => {
    const options = [`g${pick(2)}`, 1, 1, 20, 200, 300].map(maybe);
    return [Op.push, 'q', 'v', maybe(50), `k${pick(9)}`, ...options, null, maybe(true)];
  };
  const commands: (() => unknown[])[] = [
    push,
    push,
    () => [Op.takeMany, 'q', 1 + pick(3)],
    () => [Op.takeMany, 'q', 1],
    () => [Op.ack, 'q', ...someJob(), maybe(1)],
    () => [Op.fail, 'q', ...someJob(), 'no'],
    () => [Op.giveBack, 'q', ...someJob(), maybe(30)],
    () => (pick(2) === 0 ? [Op.cancel, 'q', `k${pick(9)}`] : [Op.cancel, 'q', null, someId()]),
    () => [Op.retry, 'q', maybe(someId())],
  ];
  for (let step = 1; step <= 3000; step++) {
    const command = commands[pick(commands.length)]!();
    const [status, answer] = jobs.run(...command);
    if (command[0] === Op.takeMany && status === Status.ok) held.push(...(answer as number[][]));
    hash.update(encode([status, answer]));
    jobs.pass(pick(30), pick(1000) === 0);
    if (step % 300 !== 0) continue;
    hash.update(collect(jobs.part.snapshot()));
    await jobs.restart();
  }
  t.ok(Object.values(jobs.stats()!.totals).every((total) => total > 10));
  t.equal(hash.digest('hex'), RECORDED);
});
