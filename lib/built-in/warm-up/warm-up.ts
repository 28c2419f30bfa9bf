import { loadAll } from '../../server/load-protocols.ts';
import { systemRuntime } from '../../util/runtime.ts';
import { Client } from '../client.ts';
import { BUILT_IN } from '../data-types.ts';
import { PROTOCOL_IMPORTS } from '../protocol-imports.ts';
import { ScratchCluster } from './scratch-cluster.ts';

const ROUNDS = 250;
/** On a slow host, the warm-up ends early. */
const MAX_MS = 10_000;
const MAX_CALLS = 80;
const KEYS = 8000;
/** One is kept in a page of the tree, and one outside. V8 discards optimized code when it meets a branch that never ran. */
const VALUES = [Buffer.alloc(60, 'x'), Buffer.alloc(1000, 'x'), Buffer.alloc(1000, 'y')];
/** V8 also discards it when the last object of a class is collected, so the scratch nodes stay until a real one has started. */
const KEEP_MS = 60_000;

/**
 * Lets V8 compile what a node needs for the most common commands, by running them on a scratch cluster. Resolves to the
 * number of commands, also if `signal` ends it early.
 */
export async function warmUp(signal: AbortSignal): Promise<number> {
  await loadAll(BUILT_IN, PROTOCOL_IMPORTS);
  const cluster = new ScratchCluster();
  try {
    const client = Client.local(await cluster.start(signal));
    return await exercise(client, signal).finally(() => client.close());
  } finally {
    await cluster.close();
    systemRuntime.timer(KEEP_MS, () => cluster.nodes.splice(0), true);
  }
}

async function exercise(client: Client, signal: AbortSignal): Promise<number> {
  const [map, queue] = [client.map('scratch'), client.queue('scratch')];
  const untilMs = systemRuntime.now() + MAX_MS;
  const stop = new AbortController();
  const working = queue.work(() => undefined, { concurrency: MAX_CALLS, signal: stop.signal });
  // It is awaited below.
  working.catch(() => undefined);
  let sent = 0;
  const call = (): Promise<unknown> => {
    const value = VALUES[++sent % VALUES.length]!;
    // Keys come in order and out of it, for the first time and again.
    const key = `key-${sent % 5 === 0 ? (sent * 7919) % Math.min(sent, 997) : sent % KEYS}`;
    if (sent % 7 === 0) return queue.push(value);
    return sent % 23 === 0 ? map.get(key) : map.put(key, value);
  };
  try {
    for (let round = 0; round < ROUNDS && !signal.aborted && systemRuntime.now() < untilMs; round++)
      await Promise.all(Array.from({ length: 1 + ((round * 37) % MAX_CALLS) }, call));
  } finally {
    stop.abort();
    await working;
  }
  return sent;
}
