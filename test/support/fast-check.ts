/**
 * fast-check with a fixed seed: every run of the tests tries the same cases, so a test that fails does so again, and
 * only after a change. `PROPERTY_SEED=2` tries other cases.
 */
import * as fc from 'fast-check';

const seed = Number(process.env['PROPERTY_SEED'] ?? 1);
if (!Number.isSafeInteger(seed)) throw new Error('PROPERTY_SEED must be a whole number');
fc.configureGlobal({ seed });

export default fc;

const SURROGATES = { first: 0xd800, count: 0x800 };

/** Any character, as the `unit` of strings. With `unit: 'binary'`, fast-check first spends a second on a table of all. */
export const anyCharacter: fc.Arbitrary<string> = fc.nat(0x10ffff - SURROGATES.count).map(
  (n) => String.fromCodePoint(n < SURROGATES.first ? n : n + SURROGATES.count),
  // With the way back, fast-check also tries strings such as `__proto__`.
  (text) => {
    const [character, ...more] = text as string;
    if (character === undefined || more.length > 0) throw new Error('not one character');
    const point = character.codePointAt(0)!;
    return point < SURROGATES.first ? point : point - SURROGATES.count;
  },
);
