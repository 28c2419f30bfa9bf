import { randomBytes } from 'node:crypto';
import { EventEmitter } from 'node:events';
import type { ServerResponse } from 'node:http';
import { Readable } from 'node:stream';
import t from '../../support/tap.ts';
import { type ArrivingRequest, BodyReservation, readBody } from '../../../lib/server/http/http-body.ts';
import { InputMemory, Upload } from '../../../lib/server/memory/input-memory.ts';
import fc from '../../support/fast-check.ts';
import { until } from '../../support/until.ts';

const KIB = 1 << 10;
const FOR_EVER_MS = 60_000;

/** A request whose body has `bytes`, with as much of its reply as a reservation looks at. */
function begin(memory: InputMemory, bytes: number, maxWaitMs = FOR_EVER_MS) {
  const req = { headers: { 'content-length': String(bytes) } };
  const outgoing = Object.assign(new EventEmitter(), { destroyed: false, req });
  const reservation = new BodyReservation(memory, outgoing as unknown as ServerResponse, 4 << 20, maxWaitMs);
  const end = (): void => {
    outgoing.destroyed = true;
    outgoing.emit('close');
  };
  /** Reads a body that has arrived in one piece, together with its end. */
  const read = (body: Buffer): Promise<Uint8Array> => {
    const incoming = Object.assign(new Readable({ read() {} }), req);
    incoming.push(body);
    incoming.push(null);
    return readBody(incoming as unknown as ArrivingRequest, bytes, reservation);
  };
  return { reserve: (more = bytes) => reservation.reserve(more), read, end };
}

t.test('the limit is never exceeded, and every request gets its turn', async (t) => {
  const sizes = fc.array(fc.integer({ min: 1, max: 8 }), { minLength: 1, maxLength: 40 });
  await fc.assert(
    fc.property(sizes, fc.iterator(fc.nat(), { minLength: Infinity }), async (bodies, dice) => {
      const max = 1_000 * KIB;
      const memory = new InputMemory(max, FOR_EVER_MS);
      const open = bodies.map((chunks) => ({ chunks, ...begin(memory, chunks * 60 * KIB), waits: false }));
      while (open.length > 0) {
        const ready = open.filter((one) => !one.waits);
        if (ready.length === 0 || memory.bytes > max) return false;
        const one = ready[dice.next().value! % ready.length]!;
        if (one.chunks-- > 0) {
          const wait = one.reserve(60 * KIB);
          one.waits = wait !== null;
          void wait?.then(() => (one.waits = false));
        } else {
          open.splice(open.indexOf(one), 1);
          one.end();
        }
        for (let i = 0; i < 4; i++) await Promise.resolve();
      }
      return memory.bytes === 0;
    }),
    { numRuns: 200 },
  );
  t.pass('for all sizes and orders');
});

t.test('requests are served in order, and small ones do not wait', async (t) => {
  const memory = new InputMemory(600 * KIB, FOR_EVER_MS);
  const [first, second] = [begin(memory, 300 * KIB), begin(memory, 280 * KIB)];
  t.strictSame([first.reserve(), second.reserve()], [null, null]);
  const order: string[] = [];
  const third = begin(memory, 200 * KIB).reserve()!;
  const fourth = begin(memory, 70 * KIB).reserve()!;
  const ends = [third.then(() => order.push('third')), fourth.then(() => order.push('fourth'))];
  t.equal(begin(memory, 64 * KIB).reserve(), null);
  await new Promise(setImmediate);
  t.strictSame(order, []);
  second.end();
  await Promise.all(ends);
  t.strictSame(order, ['third', 'fourth']);
});

t.test('a request that waits too long or is cancelled holds no memory', async (t) => {
  const memory = new InputMemory(100 * KIB, FOR_EVER_MS);
  const first = begin(memory, 164 * KIB);
  t.equal(first.reserve(), null, 'a request above the limit runs alone');
  const late = begin(memory, 80 * KIB, 1);
  await t.rejects(late.reserve()!, { code: 'BUSY', outcome: 'not_applied' });
  late.end();
  const leaving = begin(memory, 80 * KIB);
  const lost = t.rejects(leaving.reserve()!, { code: 'CONNECTION_LOST' });
  leaving.end();
  await lost;
  t.equal(memory.bytes, 164 * KIB);
  first.end();
  t.equal(memory.bytes, 0);
});

t.test('a body that grows after its client has gone takes no memory', async (t) => {
  const memory = new InputMemory(400 * KIB, FOR_EVER_MS);
  const request = begin(memory, 100 * KIB);
  request.end();
  await t.rejects(Promise.resolve(request.reserve()), { code: 'CONNECTION_LOST' });
  t.equal(memory.bytes, 0);
});

t.test('a body whose last piece has waited for memory arrives whole and leaves no timer', async (t) => {
  const timers = (): number => process.getActiveResourcesInfo().filter((kind) => kind === 'Timeout').length;
  const before = timers();
  const memory = new InputMemory(100 * KIB, FOR_EVER_MS);
  const [first, second] = [begin(memory, 100 * KIB), begin(memory, 100 * KIB)];
  const sent = randomBytes(100 * KIB);
  t.equal(first.reserve(), null);
  const body = second.read(sent);
  await until('the piece to wait', () => memory.wholes.waiting.size === 1);
  first.end();
  t.ok(sent.equals(await body), 'the body is whole');
  await new Promise(setImmediate);
  second.end();
  t.equal(memory.bytes, 0);
  t.ok(timers() <= before, 'no timer is left');
});

t.test('only an incomplete upload that others wait for counts as stalled', async (t) => {
  const memory = new InputMemory(400 * KIB, 5);
  const stalled = new Set<string>();
  const [complete, silent, waiting] = ['complete', 'silent', 'waiting'].map(
    (name) => new Upload(memory, () => stalled.add(name)),
  ) as [Upload, Upload, Upload];
  void complete.growTo(200 * KIB, 200 * KIB);
  complete.complete();
  void silent.growTo(KIB, 200 * KIB);
  const granted = waiting.growTo(KIB, 200 * KIB);
  await until('a stall', () => stalled.size > 0);
  t.strictSame([...stalled], ['silent']);
  silent.release();
  await granted;
  for (const upload of [complete, waiting]) upload.release();
  t.equal(memory.bytes, 0);
});

t.test('an upload that has skipped the line is counted, but does not delay those in it', async (t) => {
  const memory = new InputMemory(400 * KIB, FOR_EVER_MS);
  const uploads = Array.from({ length: 4 }, () => new Upload(memory, () => t.fail('no upload stalls')));
  const [, running, waiting, skipping] = uploads as [Upload, Upload, Upload, Upload];
  for (const upload of uploads) void upload.growTo(200 * KIB, 200 * KIB);
  await new Promise(setImmediate);
  t.ok(skipping.skipLine());
  t.strictSame([waiting.isWaiting, memory.bytes], [true, 600 * KIB]);
  running.release();
  t.strictSame([waiting.isWaiting, memory.bytes], [false, 600 * KIB]);
  for (const upload of uploads) upload.release();
  t.equal(memory.bytes, 0);
});
