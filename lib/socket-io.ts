/**
 * `cordwood/socket.io`: an adapter for Socket.IO 4. See docs/moving-from-redis.md.
 *
 * @module cordwood/socket.io
 */
export * from './extensions/adapters/socket-io.ts';
