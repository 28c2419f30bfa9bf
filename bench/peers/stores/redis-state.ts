import { connect, type Socket } from 'node:net';
import type { Absent } from '../contestant.ts';
import { NO_REDIS, startSyncedRedis } from './redis-server.ts';

/** A store of values by key. */
export interface StateSystem {
  readonly name: string;
  set(key: string, value: string): Promise<unknown>;
  get(key: string): Promise<unknown>;
  stop(): Promise<void>;
}

/** The task of a state store with ETags: change the value together with its version, if the version is as expected. */
const SET = `
local version = redis.call('HGET', KEYS[1], 'version')
if version and ARGV[1] ~= '' and version ~= ARGV[1] then return redis.error_reply('mismatch') end
redis.call('HSET', KEYS[1], 'data', ARGV[2])
return redis.call('HINCRBY', KEYS[1], 'version', 1)`;

/**
 * Starts a Redis that syncs its log for each write, and uses it with the commands of a sidecar. There is only one copy,
 * on one disk.
 */
export async function startRedisState(directory: string): Promise<StateSystem | Absent> {
  const name = 'Redis, one server';
  const started = await startSyncedRedis(directory);
  if (started === null) return { name, why: NO_REDIS };
  const { server, port } = started;
  const socket = connect(port, '127.0.0.1').setNoDelay();
  const call = callsOn(socket);
  return {
    name,
    set: (key, value) => call('EVAL', SET, '1', key, '', value),
    get: (key) => call('HGETALL', key),
    stop: async () => {
      socket.destroy();
      await server.kill();
    },
  };
}

/** Returns a function that sends commands on one connection. Each call resolves to its reply, unchanged. */
function callsOn(socket: Socket): (...words: string[]) => Promise<Buffer> {
  const waiting: { resolve: (reply: Buffer) => void; reject: (error: Error) => void }[] = [];
  let rest: Buffer = Buffer.alloc(0);
  socket.on('error', (error) => {
    for (const { reject } of waiting.splice(0)) reject(error);
  });
  socket.on('data', (bytes: Buffer) => {
    rest = rest.length === 0 ? bytes : Buffer.concat([rest, bytes]);
    let at = 0;
    for (let end: number; (end = replyEnd(rest, at)) !== -1; at = end) {
      const { resolve, reject } = waiting.shift()!;
      if (rest[at] === 0x2d) reject(new Error(`redis: ${rest.toString('latin1', at + 1, end - 2)}`));
      else resolve(rest.subarray(at, end));
    }
    rest = rest.subarray(at);
  });
  return (...words) =>
    new Promise((resolve, reject) => {
      waiting.push({ resolve, reject });
      const parts = words.map((word) => `$${Buffer.byteLength(word)}\r\n${word}\r\n`);
      socket.write(`*${words.length}\r\n${parts.join('')}`);
    });
}

/**
 * Returns the position after one reply: a line, a line with a length and that many bytes, or a line with a number of
 * replies. Returns −1 if the reply is incomplete.
 */
function replyEnd(bytes: Buffer, at: number): number {
  const line = bytes.indexOf('\r\n', at);
  if (line === -1) return -1;
  const number = Number(bytes.toString('latin1', at + 1, line));
  let end = line + 2;
  if (bytes[at] === 0x24 && number >= 0) end += number + 2;
  else if (bytes[at] === 0x2a) for (let i = 0; i < number && end !== -1; i++) end = replyEnd(bytes, end);
  return end <= bytes.length ? end : -1;
}
