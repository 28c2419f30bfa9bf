/**
 * fast-check with a fixed seed: every run of the tests tries the same cases, so a test that fails does so again, and
 * only after a change. `PROPERTY_SEED=2` tries other cases.
 */
import fc from 'fast-check';

const seed = Number(process.env['PROPERTY_SEED'] ?? 1);
if (!Number.isSafeInteger(seed)) throw new Error('PROPERTY_SEED must be a whole number');
fc.configureGlobal({ seed });

export default fc;
