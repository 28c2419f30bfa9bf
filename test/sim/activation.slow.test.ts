// @shares-process
// A cluster whose nodes get a new part one by one, under faults: it is activated once, and replicas stay equal.
import t from '../support/tap.ts';
import { combine, StackMachine } from '../../lib/index.ts';
import { faultErrors } from '../../lib/testing/expected-errors.ts';
import { simulate } from '../../lib/testing.ts';
import type { CordwoodError } from '../../protocol/errors.ts';
import { Notes, NoteOp } from '../machine/combined/notes.ts';

t.test('a part that nodes get one by one is activated once, and replicas stay equal', async (t) => {
  let activated = 0;
  let ticks = 0;
  const { seeds } = await simulate({
    machine: () => combine({ name: 'stack', base: new StackMachine(), parts: [new Notes()] }),
    step: async ({ client, rng }) => {
      const key = `k${Math.floor(rng.next() * 5)}`;
      if (rng.next() < 0.5) await client.stack('s').push(key);
      else await client.send([NoteOp.put, key, 'text', Math.floor(rng.next() * 300)]);
    },
    last: async ({ client }) => {
      try {
        await client.send([NoteOp.put, 'last', 'text', 1]);
      } catch (error) {
        // A member that has permanently lost its disk keeps a part from being activated.
        if ((error as CordwoodError).code !== 'UNSUPPORTED') throw error;
      }
      const [text, revision] = await client.ask<[null, number]>([NoteOp.get, 'none']);
      t.equal(text, null);
      if (revision > 0) activated++;
      ticks += (await client.ask<[number, number]>([NoteOp.ticks]))[0];
    },
    seeds: 12,
    expectedErrors: faultErrors,
  });
  t.ok(activated > seeds / 2);
  t.ok(ticks > seeds);
});
