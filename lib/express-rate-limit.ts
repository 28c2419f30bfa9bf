/**
 * `cordwood/express-rate-limit`: a store for express-rate-limit. See docs/moving-from-redis.md.
 *
 * @module cordwood/express-rate-limit
 */
export * from './extensions/adapters/express-rate-limit.ts';
