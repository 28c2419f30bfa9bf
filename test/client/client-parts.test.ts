// @shares-process
import t from '../support/tap.ts';
import { AddressBook } from '../../lib/client/link/address-book.ts';
import { Call, Ordering, Retry, type CallRoute } from '../../lib/client/calls/call.ts';
import { Deadlines } from '../../lib/client/calls/deadlines.ts';
import { CallQueue, Chunk, FrameStore } from '../../lib/client/calls/call-queue.ts';
import { checkedAddress } from '../../lib/client/options.ts';
import { RequestRing } from '../../lib/client/link/request-ring.ts';
import { ClientSession } from '../../lib/client/calls/client-session.ts';
import { Kind, Status } from '../../protocol/constants.ts';
import fc from '../support/fast-check.ts';

const route: CallRoute = {
  queue: new CallQueue(),
  kind: Kind.command,
  flags: 0,
  retry: Retry.always,
  isWrite: true,
  numbered: false,
  isOrdered: false,
  ordering: Ordering.none,
  overtakes: false,
};
const nothing = (): void => {};
const makeCall = (order: number): Call => new Call(route, order, nothing, nothing, new Chunk(), 0, 0);

t.test('session: the lowest open number is always right', async (t) => {
  await fc.assert(
    fc.property(fc.array(fc.nat({ max: 5000 }), { maxLength: 300 }), (steps) => {
      const session = new ClientSession(1);
      const open = new Set<number>();
      for (const step of steps) {
        if (step % 3 !== 0 || open.size === 0) {
          // Now and then many at once, so that the ring grows with gaps in it.
          for (let i = 0; i <= (step > 4900 ? 1500 : 0); i++) open.add(session.allocateSeq());
        } else {
          const seq = [...open][step % open.size]!;
          open.delete(seq);
          session.release(seq);
        }
        const lowest = open.size === 0 ? session.nextSeq : Math.min(...open);
        if (session.lowest !== lowest) throw new Error(`lowest ${session.lowest}, not ${lowest}`);
      }
    }),
    { numRuns: 100 },
  );
  const session = new ClientSession(1);
  for (let i = 0; i < 10; i++) session.allocateSeq();
  t.equal(session.full(11), false);
  t.equal(session.full(10), true, 'the next window would reach 10');
  session.release(1);
  t.equal(session.full(10), false);
  session.release(1);
  t.equal(session.lowest, 2, 'released twice is released once');
});

t.test('ring: calls are found by their ids, even when ids wrap', async (t) => {
  await fc.assert(
    fc.property(
      fc.constantFrom(1, 2 ** 32 - 300, 2 ** 31 - 100),
      fc.array(fc.nat({ max: 1000 }), { maxLength: 2000 }),
      (firstId, steps) => {
        const ring = new RequestRing(firstId);
        const calls = new Map<number, Call>();
        let order = 0;
        for (const step of steps) {
          if (step % 5 < 3) {
            const call = makeCall(order++);
            const id = ring.add(call);
            if (id === 0 || calls.has(id)) throw new Error(`id ${id} given twice`);
            calls.set(id, call);
          } else if (calls.size > 0) {
            const id = [...calls.keys()][step % calls.size]!;
            if (ring.remove(id) !== calls.get(id)) throw new Error(`id ${id} lost`);
            if (ring.remove(id) !== null) throw new Error(`id ${id} found twice`);
            calls.delete(id);
          }
        }
        if (ring.size !== calls.size) throw new Error('size');
        const all = ring.calls();
        const expected = [...calls.values()].sort((a, b) => a.order - b.order);
        if (all.length !== expected.length || all.some((call, i) => call !== expected[i]))
          throw new Error('calls');
      },
    ),
    { numRuns: 50 },
  );
  t.equal(new RequestRing().remove(12345), null);
});

t.test('queue: calls are always in the order in which they were made', async (t) => {
  await fc.assert(
    fc.property(fc.array(fc.nat({ max: 100 }), { maxLength: 200 }), (steps) => {
      const queue = new CallQueue<Call>();
      const away: Call[] = [];
      let order = 0;
      for (const step of steps) {
        if (step % 4 === 0) queue.append(makeCall(order++));
        else if (step % 4 === 1 && queue.head !== null) {
          away.push(queue.head);
          queue.remove(queue.head);
        } else if (step % 4 === 2 && away.length > 0) {
          queue.return(away.splice(step % away.length, 1)[0]!);
        } else if (queue.length > 0) {
          let call = queue.head!;
          for (let i = 0; i < step % queue.length; i++) call = call.queueNext!;
          queue.remove(call);
          queue.remove(call);
        }
        let count = 0;
        for (let call = queue.head; call !== null; call = call.queueNext) {
          if (call.queueNext !== null && call.queueNext.order <= call.order) throw new Error('order');
          if (call.queueNext !== null && call.queueNext.queuePrevious !== call) throw new Error('links');
          count++;
        }
        if (count !== queue.length) throw new Error('length');
      }
    }),
  );
  t.pass();
});

t.test('queue: several refusals of one batch cause only one delay', async (t) => {
  const queue = new CallQueue<Call>();
  for (let i = 0; i < 100; i++) queue.refused(Status.busy, 'BUSY', 1000, 0.5);
  t.equal(queue.holdUntil, 1002);
  for (let i = 0; i < 100; i++) queue.refused(Status.busy, 'BUSY', 1003, 0.5);
  t.equal(queue.holdUntil, 1007, 'the next one holds it longer');
  t.ok(queue.probing);
  queue.accepted();
  t.notOk(queue.probing);
  t.equal(queue.holdUntil, 0);
});

t.test('deadlines: no call ends early, or more than a tick late', async (t) => {
  await fc.assert(
    fc.property(
      fc.double({ min: 0, max: 1e6, noNaN: true }),
      fc.array(fc.tuple(fc.double({ min: 0, max: 20_000, noNaN: true }), fc.boolean()), { maxLength: 100 }),
      fc.array(fc.double({ min: 0, max: 7000, noNaN: true }), { maxLength: 30 }),
      (start, timeouts, advances) => {
        let now = start;
        const expired = new Set<Call>();
        const deadlines = new Deadlines(
          now,
          (call) => {
            if (call.deadline > now) throw new Error('early');
            deadlines.remove(call);
            expired.add(call);
          },
          () => undefined,
        );
        const calls = timeouts.map(([timeoutMs, remove], i) => {
          const call = makeCall(i);
          deadlines.add(call, now + timeoutMs);
          if (remove) deadlines.remove(call);
          return { call, remove };
        });
        for (const advance of advances) {
          now += advance;
          deadlines.advance(now);
          for (const { call, remove } of calls) {
            if (remove ? expired.has(call) : call.deadline + 20 < now && !expired.has(call))
              throw new Error('late');
          }
        }
        if (deadlines.size !== calls.filter(({ call, remove }) => !remove && !expired.has(call)).length) {
          throw new Error('size');
        }
      },
    ),
  );
  t.pass();
});

t.test('frame store: a chunk is overwritten only after it was returned', async (t) => {
  const store = new FrameStore();
  const first = store.chunkFor(100);
  first.writer.bytes(Buffer.alloc(130_000, 1));
  const second = store.chunkFor(10_000);
  t.not(second, first);
  second.writer.u8(1);
  store.recycle(first);
  second.writer.bytes(Buffer.alloc(130_000, 2));
  t.equal(store.chunkFor(10_000), first);
  t.equal(first.writer.position, 0);
  const large = new FrameStore();
  const chunk = large.chunkFor(1 << 20);
  chunk.writer.bytes(Buffer.alloc(1 << 20));
  large.recycle(chunk);
  t.not(large.chunkFor(100), chunk, 'what a large frame needed is not kept');
  const half = large.chunkFor((1 << 20) + 1);
  half.writer.bytes(Buffer.alloc((1 << 20) + 1));
  large.recycle(half);
  t.not(large.chunkFor(100), half, 'nor if there would be room in it');
});

t.test('address book: addresses are tried in the right order', async (t) => {
  let random = 0;
  const book = new AddressBook(['a:1', 'b:1', 'c:1'], () => random);
  const none = new Set<string>();
  t.equal(book.next('c:1', none, 0), 'c:1', 'the preferred one');
  t.equal(book.next('c:1', new Set(['c:1', 'b:1']), 0), 'a:1');
  book.failed('a:1', 0, 'refused');
  t.not(book.next(null, none, 0), 'a:1');
  t.equal(book.next(null, new Set(['b:1', 'c:1']), 0), null, 'left alone for a while');
  t.equal(book.next(null, new Set(['b:1', 'c:1']), 10), 'a:1');
  random = 0.999;
  for (let i = 0; i < 50; i++) book.failed('a:1', 0, 'refused');
  t.ok(book.switchAt('a:1') <= 500, 'backoff is bounded');
  book.failed('b:1', 0, 'is no node', 'PROTOCOL_ERROR');
  book.failed('a:1', 0, 'is no node', 'PROTOCOL_ERROR');
  t.notOk(book.hopeless, 'one has not been tried');
  book.failed('c:1', 0, 'refused');
  t.notOk(book.hopeless, 'one may be there later');
  book.failed('c:1', 0, 'is no node', 'PROTOCOL_ERROR');
  t.ok(book.hopeless);
  book.met('b:1', 7);
  t.equal(book.addressOf(7), 'b:1');
  t.equal(book.learn('http://D:2', 8), 'd:2');
  t.equal(book.addressOf(8), 'd:2');
  t.equal(book.learn('nonsense', 9), null);
  book.met('d:2', 7);
  t.equal(book.addressOf(7), 'd:2', 'a node has one address');
  book.learn('e:1', 7);
  t.equal(book.addressOf(7), 'd:2', 'where it was met');
  book.failed('d:2', 0, 'refused');
  t.equal(book.addressOf(7), 'e:1', 'until it is found to have moved');
  for (let i = 0; i < 1000; i++) book.learn(`x:${i + 1}`, 100 + i);
  t.equal(book.learn('y:1', 5000), null, 'a node cannot fill it');
});

t.test('nodes are found although their addresses change at each start', async (t) => {
  const book = new AddressBook(['service:1'], () => 0);
  for (let i = 0; i < 100; i++) {
    book.learn(`pod-${i}:1`, 1);
    book.failed(`pod-${i}:1`, 0, 'gone');
  }
  t.equal(book.learn('pod-100:1', 1), 'pod-100:1');
  t.equal(book.addressOf(1), 'pod-100:1');
  t.equal(book.next(null, new Set(['pod-100:1']), 0), 'service:1', 'what was given stays');
});

t.test('addresses', async (t) => {
  t.equal(checkedAddress('http://LocalHost:80/'), 'localhost:80');
  t.equal(checkedAddress('[::1]:9'), '[::1]:9');
  for (const bad of ['', 'a', 'a:', ':1', 'a:b', 'a:65536', 'a:0']) {
    t.throws(() => checkedAddress(bad), { code: 'BAD_OPTION' }, bad);
  }
});
