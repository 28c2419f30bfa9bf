// @shares-process
// Earlier releases refuse to hold more than 4 GiB of a data type, or 256 MiB of counters, and so must all replicas until level 3.
import t from '../../support/tap.ts';
import { KeyedStore } from '../../../lib/bytes/keyed/keyed-store.ts';
import { CounterOp } from '../../../lib/data/counters/operations.ts';
import { CounterPart } from '../../../lib/data/counters/state/counter-part.ts';
import { MapOp } from '../../../lib/data/maps/operations.ts';
import { MapPart } from '../../../lib/data/maps/state/map-part.ts';
import { JobStore } from '../../../lib/data/queues/state/job-store.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import { StackTable } from '../../../lib/data/stacks/state/stack-table.ts';
import { featureOfLevel } from '../../../lib/machine/features.ts';
import { Status } from '../../../protocol/constants.ts';
import { PartRun } from '../../machine/support/part-run.ts';
import { run } from '../../machine/support/run-machine.ts';

const LIMIT_BYTES = 2 ** 32;

t.test('stacks', async (t) => {
  const creations = t.capture(StackTable.prototype, 'create', StackTable.prototype.create);
  for (const maxBytes of [undefined, LIMIT_BYTES - 1]) {
    const stacks = new StackMachine({ maxBytes });
    run(stacks, [StackOp.create, 's']);
    (creations()[0]!.receiver as StackTable).bytes = LIMIT_BYTES;
    t.equal(run(stacks, [StackOp.push, 's', 1]).status, Status.limit);
    stacks.activate(featureOfLevel(3));
    const wanted = maxBytes === undefined ? Status.ok : Status.limit;
    t.equal(run(stacks, [StackOp.push, 's', 1]).status, wanted, 'only a limit that was chosen stays');
  }
});

t.test('maps', async (t) => {
  const creations = t.capture(KeyedStore.prototype, 'map', KeyedStore.prototype.map);
  const maps = new PartRun(new MapPart());
  for (const map of (creations()[0]!.receiver as KeyedStore).maps) map.bytes = LIMIT_BYTES;
  t.equal(maps.run(MapOp.put, 'm', 'k', 1)[0], Status.limit);
  maps.part.activate(featureOfLevel(3));
  t.equal(maps.run(MapOp.put, 'm', 'k', 1)[0], Status.ok);
});

t.test('counters', async (t) => {
  const creations = t.capture(KeyedStore.prototype, 'map', KeyedStore.prototype.map);
  const counters = new PartRun(new CounterPart());
  for (const map of (creations()[0]!.receiver as KeyedStore).maps) map.bytes = 256 << 20;
  t.equal(counters.run(CounterOp.add, 'c', 1)[0], Status.limit);
  counters.part.activate(featureOfLevel(3));
  t.equal(counters.run(CounterOp.add, 'c', 1)[0], Status.ok);
});

t.test('queues', async (t) => {
  const jobs = new JobStore();
  t.notOk(jobs.hasRoomFor(LIMIT_BYTES + 1));
  jobs.level = 3;
  t.ok(jobs.hasRoomFor(LIMIT_BYTES + 1));
});
