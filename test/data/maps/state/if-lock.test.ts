// @shares-process
import { decode, encode } from '@msgpack/msgpack';
import t from '../../../support/tap.ts';
import { combine } from '../../../../lib/machine/combined/combine.ts';
import { LockPart } from '../../../../lib/data/locks/state/lock-part.ts';
import { MapPart } from '../../../../lib/data/maps/state/map-part.ts';
import type { StateMachine } from '../../../../lib/machine/state-machine.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import { LockOp } from '../../../../lib/data/locks/operations.ts';
import { MapOp } from '../../../../lib/data/maps/operations.ts';
import { chunked, collect } from '../../../machine/support/run-machine.ts';

function newMachine(): StateMachine {
  const locks = new LockPart();
  return combine({ name: 'm', parts: [new MapPart({ locks }), locks] });
}

let revision = 0;
function run(machine: StateMachine, ...command: unknown[]): [number, unknown] {
  const bytes = encode(command);
  const out = new ByteWriter(64);
  const meta = { index: 1, timeMs: 1000, revision: ++revision };
  const status = machine.apply(bytes, 0, bytes.length, out, meta);
  return [status, decode(out.take())];
}

const featureOf = (machine: StateMachine, ...command: unknown[]): string | null => {
  const bytes = encode(command);
  return machine.featureOf!(bytes, 0, bytes.length);
};

t.test('only the holder of a lock can make changes that name the lock', async (t) => {
  const machine = newMachine();
  for (const feature of ['map', 'lock', 'map.ifLock']) machine.activate!(feature);
  const [, claim] = run(machine, LockOp.acquire, 'l', 'a', 1000) as [number, [number]];
  const lock = ['l', claim[0]];
  t.equal(run(machine, MapOp.put, 'm', 'k', 1, null, null, lock)[0], Status.ok);
  t.equal(run(machine, MapOp.transact, [], [['m', 'j', 1]], lock)[0], Status.ok);
  t.equal(run(machine, MapOp.delete, 'm', 'j', null, lock)[0], Status.ok);
  run(machine, LockOp.release, 'l', 'a');
  run(machine, LockOp.acquire, 'l', 'b', 1000);
  const refused = [Status.conflict, `the lock "l" is not held with the token ${claim[0]} any more`];
  t.strictSame(run(machine, MapOp.put, 'm', 'k', 2, null, null, lock), refused);
  t.strictSame(run(machine, MapOp.transact, [], [['m', 'k', 2]], lock), refused);
  t.strictSame(run(machine, MapOp.delete, 'm', 'k', null, lock), refused);
  t.equal(run(machine, MapOp.put, 'm', 'k', 3, null, null, null)[0], Status.ok, 'nil names no lock');
  for (const wrong of [['l'], ['', 1], ['l', 0], 'l', ['l', 1, 1]])
    t.equal(run(machine, MapOp.put, 'm', 'k', 2, null, null, wrong)[0], Status.badCommand);
});

t.test('until all nodes support it, every node refuses ifLock with the same message', async (t) => {
  const old = combine({ name: 'm', parts: [new MapPart()] });
  const machine = newMachine();
  const put = [MapOp.put, 'm', 'k', 1, null, null, ['l', 5]];
  for (const each of [old, machine]) each.activate!('map');
  t.strictSame(run(machine, ...put), run(old, ...put));
  t.equal(run(machine, ...put)[0], Status.badCommand);
  t.equal(featureOf(machine, ...put), 'map.ifLock');
  t.equal(featureOf(old, ...put), 'map');
  t.equal(featureOf(machine, MapOp.put, 'm', 'k', 1, null, 5), 'map');
  t.equal(featureOf(machine, MapOp.transact, [], [], ['l', 5]), 'map.ifLock');
  t.equal(featureOf(machine, MapOp.delete, 'm', 'k', null, ['l', 5]), 'map.ifLock');
});

t.test('a node that starts from a snapshot supports ifLock, too', async (t) => {
  const machine = newMachine();
  const put = [MapOp.put, 'm', 'k', 1, null, null, ['l', 5]];
  machine.activate!('map');
  const before = collect(machine.snapshot());
  machine.activate!('map.ifLock');
  const restored = newMachine();
  await restored.restore(chunked(collect(machine.snapshot()), 100), machine.version);
  t.equal(run(restored, ...put)[0], Status.conflict);
  await restored.restore(chunked(before, 100), machine.version);
  t.equal(run(restored, ...put)[0], Status.badCommand, 'and not from one from before');
});
