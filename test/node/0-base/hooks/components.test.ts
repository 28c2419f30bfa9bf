// @shares-process
import t from '../../../support/tap.ts';
import { Components } from '../../../../lib/node/0-base/hooks/components.ts';

const componentsOf = (all: unknown[]): Components => new Components(Object.entries(all), {});

t.test('the next turn is the earliest that any component asks for', (t) => {
  const all = [null, 7, {}, { nextTurnMs: (now: number) => now + 30 }, { nextTurnMs: () => 120 }];
  t.equal(componentsOf(all).nextTurnMs(50), 80);
  t.equal(componentsOf(all).nextTurnMs(100), 120);
  t.equal(componentsOf([{}]).nextTurnMs(100), Infinity);
  t.end();
});

t.test('all are closed at once, and awaited even if one fails', async (t) => {
  const events: string[] = [];
  let finish = (): void => undefined;
  const slow = new Promise<void>((resolve) => (finish = resolve));
  const closed = componentsOf([
    { close: () => slow.then(() => void events.push('slow')) },
    {
      close() {
        throw new Error('broken');
      },
    },
    { close: () => void events.push('quick') },
  ]).close();
  t.strictSame(events, ['quick']);
  finish();
  await t.rejects(closed, { message: 'broken' });
  t.strictSame(events, ['quick', 'slow']);
});

t.test('hooks are called in the stated order, not in the order of construction', async (t) => {
  const calls: string[] = [];
  const fields = ['a', 'b', 'c'].map((name) => [name, { turn: () => calls.push(name) }] as const);
  const components = new Components(fields, { turn: ['c', 'a'] });
  components.stage(['b']).turn(0);
  components.turn(0);
  t.strictSame(calls, ['b', 'c', 'a']);
  t.throws(() => components.stage(['d']), { message: /no component "d" with the hook turn/ });
  t.throws(() => new Components(fields, { peerUp: ['a'] }), { message: /"a" with the hook peerUp/ });
});

t.test('a kind of frame has one owner, also across nested groups', async (t) => {
  const senders: number[] = [];
  const owner = { peerFrames: { kinds: [7], handle: (from: number) => senders.push(from) } };
  const nested = componentsOf([owner]);
  const isHandled = (kind: number): boolean =>
    componentsOf([nested]).handlePeerFrame(2, kind, new Uint8Array(0), 0, 0);
  t.strictSame([isHandled(7), isHandled(8), senders], [true, false, [2]]);
  t.throws(() => componentsOf([owner, nested]), { message: /claim 7/ });
});
