// @shares-process
import t from '../support/tap.ts';
import { builtInMachine } from '../../lib/built-in/machine.ts';
import { LockPart } from '../../lib/data/locks/state/lock-part.ts';
import { MapPart } from '../../lib/data/maps/state/map-part.ts';
import { QueuePart } from '../../lib/data/queues/state/queue-part.ts';
import { StackMachine } from '../../lib/data/stacks/state/stack-machine.ts';
import { collection, combine, defineMachine, definePart } from '../../lib/index.ts';
import { factoryOf, withFactory } from '../../lib/machine/factories.ts';

const definition = { name: 'shop', collections: { orders: collection() }, commands: { place: () => 1 } };

t.test('whatever the package has made, it can make again', async (t) => {
  const locks = new LockPart();
  for (const machine of [
    new StackMachine(),
    defineMachine(definition),
    builtInMachine({
      parts: [defineMachine(definition), definePart({ ...definition, name: 'own', op: 900 })],
    }),
    combine({
      name: 'stack',
      base: new StackMachine(),
      parts: [new MapPart({ locks }), locks, new QueuePart()],
    }),
  ]) {
    const other = factoryOf(machine)!();
    t.not(other, machine);
    t.strictSame([other.name, other.features], [machine.name, machine.features]);
  }
});

t.test('a subclass is not made again, nor a machine that contains one', async (t) => {
  class Audited extends QueuePart {}
  t.equal(factoryOf(new Audited()), null);
  t.equal(factoryOf(combine({ name: 'shop', parts: [new MapPart(), new Audited()] })), null);
});

t.test('a shared part is made once for each new machine', async (t) => {
  const shared = new LockPart();
  const factory = factoryOf(
    withFactory([shared, shared], (remake) => [remake(shared), remake(shared)], [shared]),
  )!;
  const [one, two] = [factory(), factory()];
  t.equal(one[0], one[1]);
  t.equal(new Set([shared, one[0], two[0]]).size, 3);
});
