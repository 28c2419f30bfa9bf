// @shares-process
import t from '../../support/tap.ts';
import { collection, CommandError, defineMachine, type StateMachine } from '../../../lib/index.ts';
import { supportedFeatures } from '../../../lib/machine/features.ts';
import { faultErrors } from '../../../lib/testing/expected-errors.ts';
import { simulate } from '../../../lib/testing.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';

interface SeatHold {
  readonly seat: string;
  readonly forMs: number;
}

/** Seats that are free again after some time. */
const withCollections = (): StateMachine =>
  defineMachine({
    name: 'seats',
    collections: { seats: collection<number>(), ends: collection<string>() },
    commands: {
      hold({ seats, ends }, { seat, forMs }: SeatHold, { timeMs }) {
        if (seats.has(seat)) throw new CommandError('taken');
        seats.set(seat, timeMs + forMs);
        ends.set(`${timeMs + forMs} ${seat}`, seat);
      },
    },
    queries: { held: ({ seats }) => seats.size },
    dueMs({ ends }) {
      for (const key of ends.keys()) return parseInt(key);
      return null;
    },
    tick({ seats, ends }, { timeMs }) {
      for (const [key, seat] of ends.entries({ before: `${timeMs + 1}` })) {
        ends.delete(key);
        if (!seats.delete(seat)) throw new Error('ended twice');
      }
    },
  });

/** The same with one value as the state. */
const withOneValue = (): StateMachine =>
  defineMachine<Map<string, number>, [string, SeatHold]>({
    name: 'seats',
    version: 1,
    initial: () => new Map(),
    apply(seats, [, { seat, forMs }], { timeMs }) {
      if (seats.has(seat)) throw new CommandError('taken');
      seats.set(seat, timeMs + forMs);
    },
    query: (seats) => seats.size,
    dueMs: (seats) => (seats.size === 0 ? null : Math.min(...seats.values())),
    tick(seats, { timeMs }) {
      for (const [seat, endMs] of seats) if (endMs <= timeMs) seats.delete(seat);
    },
    save: (seats) => [...seats],
    load: (saved) => new Map(saved as [string, number][]),
  });

for (const [name, machine] of Object.entries({ withCollections, withOneValue })) {
  t.test(`${name}: timers run, whatever happens to the nodes`, async (t) => {
    let most = 0;
    const { seeds } = await simulate({
      machine,
      seeds: 4,
      expectedErrors: [...faultErrors, 'BAD_COMMAND'],
      step: ({ client, rng }) => {
        const seat = String(Math.floor(rng.next() * 20));
        return client.send(['hold', { seat, forMs: 1 + Math.floor(rng.next() * 500) }]);
      },
      invariant: ({ ask }) => {
        most = Math.max(most, ask(['held']) as number);
      },
      // Nobody sends a command any more.
      last: async ({ client }) => {
        while ((await client.ask(['held'])) !== 0);
      },
    });
    t.equal(seeds, 4);
    t.ok(most > 3, `${most} at a time`);
  });

  t.test(`${name}: dueMs of the program is called only after changes`, async (t) => {
    const out = new ByteWriter();
    const made = machine();
    t.strictSame(supportedFeatures(made), ['revisions', 'timers']);
    const body = encodeValue(['hold', { seat: 'a', forMs: 5 }]);
    made.apply(body, 0, body.length, out, { index: 1, timeMs: 1000 });
    t.equal(made.dueMs!(), 1005);
    made.tick!({ index: 2, timeMs: 1005, revision: 1, newLeader: false });
    t.equal(made.dueMs!(), null);
  });
}

t.test('invalid definitions are refused', async (t) => {
  const whole = { name: 'a', version: 1, initial: () => ({}), apply: () => 1, query: () => 1 };
  const parts = { name: 'a', collections: {}, commands: {} };
  for (const definition of [whole, parts] as never[]) {
    t.throws(() => defineMachine({ ...(definition as object), dueMs: () => 1 } as never), /needs tick/);
    t.throws(() => defineMachine({ ...(definition as object), tick: () => {} } as never), /needs dueMs/);
    t.throws(
      () => defineMachine({ ...(definition as object), dueMs: () => 1, tick: async () => {} } as never),
      {
        code: 'BAD_OPTION',
        message: /tick/,
      },
    );
    const wrong = defineMachine({ ...(definition as object), dueMs: () => 'soon', tick: () => {} } as never);
    t.throws(() => (wrong as StateMachine).dueMs!(), /milliseconds since 1970 or null, not soon/);
    t.strictSame(supportedFeatures(defineMachine(definition)), ['revisions'], 'without timers');
  }
});
