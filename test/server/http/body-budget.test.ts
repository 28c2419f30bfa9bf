import { EventEmitter } from 'node:events';
import type { ServerResponse } from 'node:http';
import { Readable } from 'node:stream';
import { setImmediate } from 'node:timers/promises';
import t from '../../support/tap.ts';
import { type ArrivingRequest, BodyBudget, readBody } from '../../../lib/server/http/http-body.ts';
import fc from '../../support/fast-check.ts';

const KIB = 1 << 10;
const FOR_EVER_MS = 60_000;

/** As much of a reply as the budget looks at. */
function reply(): ServerResponse & { end(): void } {
  const emitter = new EventEmitter();
  return Object.assign(emitter, {
    closed: false,
    destroyed: false,
    end(this: { closed: boolean } & EventEmitter) {
      this.closed = true;
      this.emit('close');
    },
  }) as unknown as ServerResponse & { end(): void };
}

t.test('the limit is never exceeded, and every request gets its turn', async (t) => {
  const sizes = fc.array(fc.integer({ min: 1, max: 8 }), { minLength: 1, maxLength: 40 });
  await fc.assert(
    fc.asyncProperty(sizes, fc.infiniteStream(fc.nat()), async (bodies, dice) => {
      const max = 1_000 * KIB;
      const budget = new BodyBudget(max, 8 * 60 * KIB);
      const open = bodies.map((chunks) => {
        const outgoing = reply();
        return { chunks, outgoing, reservation: budget.open(outgoing, FOR_EVER_MS), waits: false };
      });
      while (open.length > 0) {
        const ready = open.filter((one) => !one.waits);
        if (ready.length === 0 || budget.held > max) return false;
        const one = ready[dice.next().value % ready.length]!;
        if (one.chunks-- > 0) {
          const wait = one.reservation.reserve(60 * KIB);
          one.waits = wait !== null;
          void wait?.then(() => (one.waits = false));
        } else {
          open.splice(open.indexOf(one), 1);
          one.outgoing.end();
        }
        await Promise.resolve();
        await Promise.resolve();
      }
      return budget.held === 0;
    }),
    { numRuns: 200 },
  );
  t.pass('held its word');
});

t.test('requests are served in order, and small ones do not wait', async (t) => {
  const budget = new BodyBudget(400 * KIB, 200 * KIB);
  const [first, second] = [reply(), reply()];
  t.equal(budget.open(first, FOR_EVER_MS).reserve(264 * KIB), null);
  const order: string[] = [];
  await budget.open(second, FOR_EVER_MS).reserve(200 * KIB);
  const third = budget.open(reply(), FOR_EVER_MS).reserve(200 * KIB)!;
  const fourth = budget.open(reply(), FOR_EVER_MS).reserve(70 * KIB)!;
  const ends = [third.then(() => order.push('third')), fourth.then(() => order.push('fourth'))];
  t.equal(budget.open(reply(), FOR_EVER_MS).reserve(64 * KIB), null);
  await Promise.resolve();
  t.strictSame(order, []);
  first.end();
  await Promise.all(ends);
  t.strictSame(order, ['third', 'fourth']);
});

t.test('a request that waits too long or is cancelled gets no room and holds none', async (t) => {
  const budget = new BodyBudget(100 * KIB, 100 * KIB);
  const first = reply();
  await budget.open(first, FOR_EVER_MS).reserve(164 * KIB);
  await t.rejects(budget.open(reply(), 1).reserve(80 * KIB)!, { code: 'BUSY', outcome: 'not_applied' });
  const leaving = reply();
  const lost = t.rejects(budget.open(leaving, FOR_EVER_MS).reserve(80 * KIB)!, { code: 'CONNECTION_LOST' });
  leaving.end();
  await lost;
  t.equal(budget.held, 100 * KIB);
  first.end();
  t.equal(budget.held, 0);
});

t.test('a body that grows after its client has gone takes no room', async (t) => {
  const budget = new BodyBudget(400 * KIB, 200 * KIB);
  const outgoing = reply();
  const reservation = budget.open(outgoing, FOR_EVER_MS);
  outgoing.destroyed = true;
  outgoing.end();
  await t.rejects(Promise.resolve(reservation.reserve(100 * KIB)), { code: 'CONNECTION_LOST' });
  t.equal(budget.held, 0);
});

t.test('a body whose last piece had to wait for room leaves no timer', async (t) => {
  const timers = (): number => process.getActiveResourcesInfo().filter((kind) => kind === 'Timeout').length;
  const before = timers();
  const budget = new BodyBudget(200 * KIB, 200 * KIB);
  const [first, second] = [reply(), reply()];
  await budget.open(first, FOR_EVER_MS).reserve(100 * KIB);
  const incoming = Object.assign(new Readable({ read() {} }), { headers: { 'content-length': 100 * KIB } });
  incoming.push(Buffer.alloc(100 * KIB));
  incoming.push(null);
  const limits = { maxBytes: 200 * KIB, silenceMs: FOR_EVER_MS };
  const body = await readBody(
    incoming as unknown as ArrivingRequest,
    limits,
    budget.open(second, FOR_EVER_MS),
  );
  t.equal(body.length, 100 * KIB);
  first.end();
  await setImmediate();
  second.end();
  t.strictSame([budget.held, timers() <= before], [0, true]);
});
