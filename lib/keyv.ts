/**
 * `cordwood/keyv`: a store for Keyv, and so for cache-manager and the cache of NestJS. See docs/moving-from-redis.md.
 *
 * @module cordwood/keyv
 */
export * from './extensions/adapters/keyv.ts';
