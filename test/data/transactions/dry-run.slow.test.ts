// @shares-process
// A transaction is atomic only if each part's dry run refuses all that its `apply` would refuse.
import { encode } from '@msgpack/msgpack';
import t from '../../support/tap.ts';
import { sampledSeeds } from '../../support/sampled-seeds.ts';
import { BUILT_IN } from '../../../lib/built-in/data-types.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { QueueOp } from '../../../lib/data/queues/operations.ts';
import { TransactionOp } from '../../../lib/data/transactions/operations.ts';
import type { MachinePart } from '../../../lib/machine/combined/combine.ts';
import { operationsOf } from '../../../lib/operations/data-type.ts';
import { Status } from '../../../protocol/constants.ts';
import type { Field } from '../../../protocol/operations/fields.ts';
import type { Operation } from '../../../protocol/operations/operation.ts';
import { PartRun } from '../../machine/support/part-run.ts';
import { Random } from '../../support/random.ts';

const operations = operationsOf(BUILT_IN).filter(({ inTransactions }) => inTransactions === true);
const changes = operations.filter(({ right }) => right === 'write');
const conditions = operations.filter(({ right }) => right === 'read');

function contentOf({ type, min, max, isOptional }: Field, random: Random): unknown {
  if (isOptional === true && random.below(3) > 0) return null;
  if (type === 'text') return random.pick(['a', 'a', 'a', 'b', 'b', 'b', 'a\0']);
  if (type === 'flag') return random.below(2) === 0;
  if (type === 'values') return ['x', 'y'].slice(random.below(2));
  if (type === 'lock') return ['a', 1];
  return type === 'integer' || type === 'time' ? random.pick([min, max, 1, 1, 2, 50]) : 'x';
}

function stateOf(run: PartRun<MachinePart>): string {
  const view = run.part.snapshot();
  let state = '';
  for (const chunk of view.chunks()) state += Buffer.from(chunk).toString('latin1');
  view.release();
  return state;
}

t.test('random transactions make all their changes or none', async (t) => {
  const seen = new Map<number, number>();
  const faults: string[] = [];
  const statuses = [Status.ok, Status.conflict, Status.limit, Status.notFound, Status.badCommand];
  const isFrequent = (status: number): boolean => seen.get(status)! > 20;
  for (const seed of sampledSeeds(1, 20, () => statuses.every(isFrequent))) {
    const random = new Random(seed);
    const machine = builtInMachine();
    for (const feature of machine.features!) machine.activate!(feature);
    const run = new PartRun(machine as unknown as MachinePart);
    run.run(QueueOp.set, 'a', [null, null, null, null, 4]);
    const taken: unknown[][] = [];
    const stepOf = ({ op, sends }: Operation): unknown[] => {
      if (op === QueueOp.ack && taken.length > 0) return random.pick(taken.slice(-3));
      const fields = sends.map((field) => contentOf(field, random));
      while (fields.at(-1) === null) fields.pop();
      return [op, ...fields];
    };
    const some = (of: readonly Operation[], most: number) =>
      Array.from({ length: random.below(most + 1) }, () => stepOf(random.pick(of)));
    for (let i = 0; i < 300; i++) {
      const queue = random.pick(['a', 'b']);
      const [found, job] = run.run(QueueOp.take, queue, 40) as [number, number[]];
      if (found === Status.ok) taken.push([QueueOp.ack, queue, job[0], job[1]]);
      run.pass(random.below(30));
      const ofOneType = changes.filter(({ table }) => table === changes[i % changes.length]!.table);
      const command = [
        TransactionOp.commit,
        some(conditions, i % 2),
        some(i % 3 === 0 ? changes : ofOneType, 4),
      ];
      const before = stateOf(run);
      const [status, answer] = run.raw(encode(command)) as [number, unknown[]];
      seen.set(status, (seen.get(status) ?? 0) + 1);
      if (status === Status.ok ? answer[0] === 0 : stateOf(run) !== before)
        faults.push(`seed ${seed}: ${JSON.stringify([command, status, answer])}`);
    }
  }
  t.strictSame(faults.slice(0, 3), []);
  for (const status of statuses) t.ok(isFrequent(status), `status ${status}: ${seen.get(status)}`);
});

t.test('other operations, and transactions within transactions, are refused', async (t) => {
  const machine = builtInMachine();
  for (const feature of machine.features!) machine.activate!(feature);
  const run = new PartRun(machine as unknown as MachinePart);
  for (const { op, inTransactions, right, name } of operationsOf(BUILT_IN)) {
    const step = [op ?? 0, 'a'];
    const refusal = [Status.badCommand, [0, ['notInTransactions']]];
    if (operations.some((other) => other.op === op) && inTransactions !== true) continue;
    if (inTransactions !== true || right === 'read')
      t.strictSame(run.run(TransactionOp.commit, [], [step]), refusal, name);
    if (inTransactions !== true || right === 'write')
      t.strictSame(run.run(TransactionOp.commit, [step], []), refusal, name);
  }
});
