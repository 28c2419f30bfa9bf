// @shares-process
import t from '../support/tap.ts';
import { builtInMachine } from '../../lib/built-in/machine.ts';
import { CounterOp } from '../../lib/data/counters/operations.ts';
import { LockOp } from '../../lib/data/locks/operations.ts';
import { MapOp } from '../../lib/data/maps/operations.ts';
import { MapPart } from '../../lib/data/maps/state/map-part.ts';
import { QueueOp } from '../../lib/data/queues/operations.ts';
import { StackOp } from '../../lib/data/stacks/operations.ts';
import { encodeValue } from '../../protocol/msgpack/msgpack.ts';
import { PartRun } from './support/part-run.ts';

const machine = builtInMachine();

function makesRoom(command: unknown): boolean {
  const bytes = encodeValue(command);
  return machine.makesRoom!(bytes, 0, bytes.length);
}

t.test('commands that only remove or change data are accepted on a nearly full disk', async (t) => {
  const commands: unknown[][] = [
    [StackOp.pop, 's'],
    [StackOp.popMany, 's', 5],
    [StackOp.drop, 's'],
    [MapOp.delete, 'm', 'k'],
    [
      MapOp.transact,
      [['m', 'k', 3]],
      [
        ['m', 'k'],
        ['m', 'l'],
      ],
    ],
    [QueueOp.take, 'q'],
    [QueueOp.ack, 'q', 1, 1],
    [QueueOp.retry, 'q'],
    [QueueOp.cancel, 'q', 'key'],
    [QueueOp.drop, 'q'],
    [LockOp.renew, 'l', 'me', 5000],
    [LockOp.release, 'l', 'me'],
    [CounterOp.delete, 'c'],
  ];
  for (const command of commands) t.ok(makesRoom(command), JSON.stringify(command));
});

t.test('commands that add data, and unknown ones, are refused on a nearly full disk', async (t) => {
  const commands: unknown[] = [
    [StackOp.create, 's'],
    [StackOp.push, 's', 1],
    [StackOp.pushMany, 's', [1]],
    [MapOp.put, 'm', 'k', 1],
    [
      MapOp.transact,
      [],
      [
        ['m', 'k'],
        ['m', 'l', 1],
      ],
    ],
    [QueueOp.push, 'q', 1],
    [QueueOp.schedule, 'q', 'daily', 1000, 1],
    [LockOp.acquire, 'l', 'me', 5000, false],
    [CounterOp.add, 'c', 1],
    [999, 's'],
    [],
    null,
    'drop',
  ];
  for (const command of commands) t.notOk(makesRoom(command), JSON.stringify(command));
});

t.test('a put that only prolongs an entry is accepted', async (t) => {
  const maps = new MapPart();
  const put = (key: string, value: string, ttlMs?: number): unknown[] =>
    ttlMs === undefined ? [MapOp.put, 'm', key, value] : [MapOp.put, 'm', key, value, null, ttlMs];
  const isAccepted = (command: unknown): boolean => {
    const bytes = encodeValue(command);
    return maps.makesRoom(bytes, 0, bytes.length);
  };
  const part = new PartRun(maps);
  part.run(...put('kept', 'here', 1000));
  part.run(...put('lasting', 'here'));
  t.ok(isAccepted(put('kept', 'here', 1000)));
  t.notOk(isAccepted(put('kept', 'here and more', 1000)));
  t.notOk(isAccepted(put('lasting', 'here', 1000)));
  t.notOk(isAccepted(put('new', 'here', 1000)));
});
