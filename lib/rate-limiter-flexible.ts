/**
 * `cordwood/rate-limiter-flexible`: a limiter for rate-limiter-flexible. See docs/moving-from-redis.md.
 *
 * @module cordwood/rate-limiter-flexible
 */
export * from './extensions/adapters/rate-limiter-flexible.ts';
