// @shares-process
import t from '../../support/tap.ts';
import { Components } from '../../../lib/node/driver/components.ts';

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
