// @shares-process
import t from '../../support/tap.ts';
import { OPERATIONS } from '../../../lib/built-in/tables.ts';
import { decodeValue, encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { StackOp, Stacks } from '../../../lib/data/stacks/operations.ts';
import { Counters } from '../../../lib/data/counters/operations.ts';
import { Locks } from '../../../lib/data/locks/operations.ts';
import { Maps } from '../../../lib/data/maps/operations.ts';
import { QueueOp, Queues } from '../../../lib/data/queues/operations.ts';
import type { Operation } from '../../../protocol/operations/operation.ts';
import { Status } from '../../../protocol/constants.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { isLevel, needsShared } from '../../../lib/machine/features.ts';
import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import { CounterPart } from '../../../lib/data/counters/state/counter-part.ts';
import { LockPart } from '../../../lib/data/locks/state/lock-part.ts';
import { MapPart } from '../../../lib/data/maps/state/map-part.ts';
import { QueuePart } from '../../../lib/data/queues/state/queue-part.ts';

/** The commands of version 0.1.0, with the number of their fields. This list never grows. */
const FIRST_COMMANDS: Readonly<Record<number, number>> = {
  ...{ 1: 1, 2: 2, 3: 1, 4: 1, 5: 2, 6: 2, 20: 6, 21: 4, 22: 3, 40: 7, 41: 3, 42: 2, 60: 2, 61: 1 },
  ...{ 70: 4, 71: 3, 72: 2, 73: 3, 74: 4, 75: 4, 76: 4, 77: 3, 78: 3, 79: 2, 80: 4, 81: 2, 82: 1 },
};

t.test('every command and field that version 0.1.0 does not know waits for its feature', async (t) => {
  const machine = builtInMachine();
  for (const { op, right, sends, table, audit } of OPERATIONS) {
    if (op === undefined || right === 'read' || table.name === 'merged') continue;
    for (let count = 1; count <= sends.length; count++) {
      const command = encodeValue([op, ...Array<null>(count).fill(null)]);
      const feature = machine.featureOf!(command, 0, command.length);
      const waits = needsShared(feature) || isLevel(feature ?? '');
      t.equal(waits, count > (FIRST_COMMANDS[op] ?? 0), `${audit} with ${count} fields`);
    }
  }
});

t.test('an operation that is declared but has no case is refused, and not taken for another', async (t) => {
  const parts = [
    [Stacks.drop, () => new StackMachine()],
    [Stacks.top, () => new StackMachine()],
    [Counters.delete, () => new CounterPart()],
    [Locks.release, () => new LockPart()],
    [Locks.holders, () => new LockPart()],
    [Maps.delete, () => new MapPart()],
    [Maps.count, () => new MapPart()],
    [Queues.drop, () => new QueuePart()],
    [Queues.info, () => new QueuePart()],
  ] as const;
  const meta = { index: 1, revision: 1, timeMs: 1 };
  const FREE_OP = 127;
  for (const [like, make] of parts) {
    const operations = like.table.operations as Record<string, Operation>;
    operations['unwritten'] = { ...like, op: FREE_OP };
    const part = make();
    delete operations['unwritten'];
    const run = (how: 'apply' | 'query', request: unknown[]): [number, unknown] => {
      const [bytes, out] = [encodeValue(request), new ByteWriter(64)];
      return [part[how](bytes, 0, bytes.length, out, meta), decodeValue(out.take())];
    };
    for (const op of [StackOp.push, QueueOp.push]) run('apply', [op, 'name', 1]);
    const texts = like.sends.filter(({ isOptional }) => isOptional !== true).map(({ name }) => name);
    const answer = run(like.right === 'write' ? 'apply' : 'query', [FREE_OP, ...texts]);
    t.match(answer, [Status.badCommand, /has no case/], `like ${like.audit}`);
  }
});
