/**
 * `cordwood/express-session`: a store for express-session and @fastify/session. See docs/moving-from-redis.md.
 *
 * @module cordwood/express-session
 */
export * from './extensions/adapters/express-session.ts';
