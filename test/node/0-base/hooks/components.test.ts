// @shares-process
import t from '../../../support/tap.ts';
import { Components } from '../../../../lib/node/0-base/hooks/components.ts';

const componentsOf = (all: unknown[]): Components => new Components(Object.entries(all), {});

t.test('the members of a group take their turns one by one', async (t) => {
  const [worker, timer] = [{ turn: () => undefined }, { nextTurnMs: () => 120 }];
  const components = componentsOf([null, 7, {}, timer, componentsOf([worker, {}, timer]), componentsOf([])]);
  t.strictSame(components.turnTakersOf('3'), [timer]);
  t.strictSame(components.turnTakersOf('4'), [worker, timer]);
  t.strictSame(components.turnTakersOf('5'), []);
  for (const name of ['2', '6'])
    t.throws(() => components.turnTakersOf(name), { message: /no component "\d" that takes turns/ });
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
  const fields = ['a', 'b', 'c'].map((name) => [name, { peerUp: () => calls.push(name) }] as const);
  new Components(fields, { peerUp: ['c', 'a'] }).peerUp(2);
  t.strictSame(calls, ['c', 'a']);
  t.throws(() => new Components(fields, { peerDown: ['a'] }), { message: /"a" with the hook peerDown/ });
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
