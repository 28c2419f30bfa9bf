import { Decoder } from '@msgpack/msgpack';
import type { Replacements } from './replacements.ts';

/**
 * Stops the msgpack library from caching more keys. Its cache belongs to the process, and evicts by `Math.random`. So the
 * random numbers that are left for a run would depend on what earlier runs have decoded.
 */
export function freezeKeyCache(replace: Replacements): void {
  replace.in(Reflect.get(new Decoder(), 'keyDecoder') as object, { store: () => undefined });
}
