// @shares-process
import t from '../support/tap.ts';
import { ByteWriter } from '../../protocol/byte-writer.ts';
import { decodeValue, encodeValue } from '../../protocol/msgpack/msgpack.ts';
import type { Collection } from '../../lib/machine/defined/collection.ts';
import { engineFeature } from '../../lib/machine/features.ts';
import { collection, CommandError, defineMachine, ReplicatedState } from '../../lib/machine/index.ts';
import { encodeCommand } from '../../protocol/client/client-codec.ts';
import { FRAME_HEADER_BYTES } from '../../protocol/constants.ts';

type Run = (all: Collection<unknown>, input: unknown, meta: object) => unknown;

/** Runs one command at a level of the engine. */
function applied(run: Run, level = 3, input: unknown = null) {
  const state = new ReplicatedState(
    defineMachine({
      name: 'test',
      collections: { all: collection<unknown>() },
      commands: { run: ({ all }, given: unknown, meta) => run(all, given, meta) },
    }),
  );
  state.applyConfig({ index: 1, timeMs: 1 }, level >= 3 ? [engineFeature(level)] : []);
  const frames = new ByteWriter();
  encodeCommand(frames, 0, 0, 0, 0, encodeValue(['run', input]));
  const out = new ByteWriter();
  state.applyBatch(frames.buffer, 0, frames.position, { index: 2, timeMs: 2 }, [
    { end: frames.position, out },
  ]);
  return {
    answer: decodeValue(out.buffer, FRAME_HEADER_BYTES, out.position),
    hash: state.answersHash,
    digest: state.effects!.history.at(-1)!.digest,
  };
}

const setting =
  (...writes: (readonly [string, number])[]): Run =>
  (all) => {
    for (const [key, value] of writes) all.set(key, value);
  };

t.test('the digest of a command depends on what it leaves behind, not on how it got there', async (t) => {
  const many = Array.from({ length: 40 }, (_, i) => [`k${i}`, i] as const);
  const { digest } = applied(setting(...many));
  t.equal(applied(setting(...many.toReversed())).digest, digest);
  t.equal(applied(setting(...many.map(([key]) => [key, -1] as const), ...many)).digest, digest);
  t.not(applied(setting(...many, ['k39', 0])).digest, digest);
  t.not(applied(setting(['a', 1], ['b', 2])).digest, applied(setting(['a', 2], ['b', 1])).digest);
  const failing =
    (value: number): Run =>
    (all) => {
      all.set('a', value);
      throw new Error(`${value}`);
    };
  t.equal(applied(failing(1)).digest, applied(failing(2)).digest, 'what is rolled back does not count');
  t.not(applied(() => `${'x'.repeat(99)}1`).digest, applied(() => `${'x'.repeat(99)}2`).digest);
});

t.test('digests are stored and compared between releases, so they never change', async (t) => {
  t.match(applied(setting(['a', 1], ['b', 2])), { digest: 2532289706, hash: 3291643731 });
});

t.test('writes count in the sum that nodes compare only once earlier releases are gone', async (t) => {
  t.equal(applied(setting(['a', 1]), 2).hash, applied(setting(['a', 2]), 2).hash);
  t.not(applied(setting(['a', 1]), 3).hash, applied(setting(['a', 2]), 3).hash);
});

t.test('a long text keeps its byte order mark, except in the entries of earlier releases', async (t) => {
  const text = `\ufeff${'x'.repeat(300)}`;
  const input = { [text]: [text, 2 ** 60] };
  const seen: Run = (_, given) =>
    Object.entries(given as typeof input).map(([key, [value, number]]) => [
      key.length,
      `${value}`.length,
      number,
    ]);
  t.strictSame(applied(seen, 3, input).answer, [[301, 301, 2 ** 60]]);
  t.strictSame(applied(seen, 2, input).answer, [[300, 300, 2 ** 60]]);
});

t.test('a command that returns its facts answers as it did before they had a version', async (t) => {
  t.strictSame(applied((_, __, meta) => meta).answer, { index: 2, timeMs: 2 });
  const storing =
    (facts?: object): Run =>
    (all, _, meta) =>
      all.set('a', facts ?? meta).update('a', facts ?? meta);
  t.equal(applied(storing()).digest, applied(storing({ index: 2, timeMs: 2 })).digest);
});

t.test('the reason of a refusal counts from level 8 on, and its message never does', async (t) => {
  const sums = (level: number, message: string, reason?: string): number[] => {
    const { digest, hash } = applied(() => {
      throw new CommandError(message, { reason });
    }, level);
    return [digest, hash];
  };
  const plain = sums(7, 'No.');
  t.strictSame(sums(7, 'No.', 'dup'), plain);
  t.strictSame(sums(7, 'No order a\x1fb.'), plain, 'a message with the separator');
  t.strictSame(sums(8, 'No order a\x1fb.'), plain);
  t.strictSame(sums(8, 'Taken.', 'dup'), sums(8, 'No.', 'dup'));
  const long = 'x'.repeat(200);
  const all = [undefined, 'dup', 'duplicate', `${long}1`, `${long}2`].map((reason) => sums(8, 'No.', reason));
  t.equal(new Set(all.flat()).size, 10);
});
