// @shares-process
import assert from 'node:assert/strict';
import t from '../../support/tap.ts';
import { type KeySpan, WriteHolds } from '../../../lib/machine/write-holds.ts';
import { Random } from '../../support/random.ts';

const part = {};
const keyOf = (n: number): string => String(n).padStart(6, '0');
const spanOf = (from: number, length: number): KeySpan => ({
  part,
  from: keyOf(from),
  to: keyOf(from + length),
});

t.test('a hold blocks exactly the writes that overlap what was read', async (t) => {
  const random = new Random(1);
  const someSpan = (): KeySpan => spanOf(random.below(60), random.below(2) * random.below(12));
  for (let round = 0; round < 2000; round++) {
    const holds = new WriteHolds();
    const read = Array.from({ length: random.below(8) }, someSpan);
    holds.claim(1, read, 1000);
    const span = someSpan();
    const expected = read.some(({ from, to }) => from <= span.to && span.from <= to);
    assert.equal(
      holds.blockedUntilMs({ spans: [span] }, holds.newest),
      expected ? 1000 : 0,
      `round ${round}`,
    );
  }
  t.pass('2000 rounds');
});

t.test('a write is not compared with each range of a hold', async (t) => {
  let looks = 0;
  const read = Array.from({ length: 1000 }, (_, n) => ({
    ...spanOf(4 * n, 1),
    get from(): string {
      looks++;
      return keyOf(4 * n);
    },
  }));
  const holds = new WriteHolds();
  holds.claim(1, read, 1000);
  looks = 0;
  const spans = Array.from({ length: 1000 }, (_, n) => spanOf(4 * n + 2, 0));
  t.equal(holds.blockedUntilMs({ spans }, holds.newest), 0);
  t.ok(looks <= 20 * spans.length, `${looks} comparisons`);
});

t.test('a hold widens only when its transaction loses at something else', async (t) => {
  const at = (key: string): KeySpan => ({ part, from: key, to: key });
  const holds = new WriteHolds();
  const keys = ['jobs\0a', 'jobs\0b', 'jobs\0z', 'jobs2\0a', 'hits/12\0a', 'hits/13\0a', 'users\0a'];
  const loseAt = (stale: string, ...others: string[]): string[] => {
    holds.claim(1, [stale, ...others].map(at), 1000, [at(stale)]);
    return keys.filter((key) => holds.blockedUntilMs({ spans: [at(key)] }, holds.newest) > 0);
  };
  t.strictSame(loseAt('jobs\0a'), keys.slice(0, 1));
  t.strictSame(loseAt('jobs\0a', 'jobs\0b'), keys.slice(0, 2));
  t.strictSame(loseAt('jobs\0c'), keys.slice(0, 3));
  t.strictSame(loseAt('hits/10\0a'), keys.slice(0, 3));
  t.strictSame(loseAt('hits/11\0a'), [...keys.slice(0, 3), ...keys.slice(4, 6)]);
});
