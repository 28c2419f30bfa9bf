/** The second part of `npm run chaos:disk-full`: the data outgrows the memory, and then the disks. */
import assert from 'node:assert/strict';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Client } from '../../../lib/built-in/client.ts';
import type { TestCluster } from '../../support/cluster/test-cluster.ts';
import { until } from '../../support/until.ts';

export const PAGED_DISK_MIB = 400;
export const PAGED_ARGS: readonly string[] = ['--max-memory-mb', '200'];
const VALUE_BYTES = 4000;
const AT_ONCE = 32;
const valueOf = (n: number): Buffer => Buffer.alloc(VALUE_BYTES, `${n} `);
/** Consecutive values have distant keys, so each removal changes another page. */
const keyOf = (n: number): string => `${Math.imul(n, 2_654_435_761) >>> 0}`;

interface Kind {
  add(client: Client, n: number): Promise<unknown>;
  /** Removes the value `n`, or any if the data type chooses, and resolves to it. */
  remove(client: Client, n: number): Promise<unknown>;
}

const KINDS: Readonly<Record<string, Kind>> = {
  map: {
    add: (client, n) => client.map('m').put(keyOf(n), valueOf(n)),
    async remove(client, n) {
      const value = await client.map('m').get(keyOf(n));
      await client.map('m').delete(keyOf(n));
      return value;
    },
  },
  queue: {
    add: (client, n) => client.queue('q').push(valueOf(n)),
    async remove(client) {
      const job = (await client.queue('q').take({ leaseMs: 600_000 }))!;
      await job.ack();
      return job.value;
    },
  },
  stack: {
    add: (client, n) => client.stack('s').push(valueOf(n)),
    remove: (client) => client.stack('s').pop(),
  },
};

/** Resolves to whether the call was accepted. */
async function accepts(call: Promise<unknown>): Promise<boolean> {
  try {
    await call;
    return true;
  } catch (error) {
    if (!CordwoodError.is(error) || error.code !== 'DISK_FULL') throw error;
    assert.equal(error.outcome, 'not_applied');
    return false;
  }
}

const inParallel = (work: () => Promise<void>): Promise<unknown> =>
  Promise.all(Array.from({ length: AT_ONCE }, work));

export async function outgrowDisks(cluster: TestCluster, say: (text: string) => void): Promise<void> {
  const client = await cluster.client({ timeoutMs: 120_000 });
  for (const [name, kind] of Object.entries(KINDS)) {
    const stored: number[] = [];
    let next = 0;
    await inParallel(async () => {
      for (let n = next++; await accepts(kind.add(client, n)); n = next++) stored.push(n);
    });
    const mib = Math.round((stored.length * VALUE_BYTES) / 2 ** 20);
    say(`a ${name} is refused after ${mib} MiB; all nodes are killed, and it is emptied`);
    assert.ok(mib > PAGED_DISK_MIB / 3, 'the last one has given its space back');
    for (const node of cluster.nodes) await node.kill();
    for (const node of cluster.nodes) node.start();
    const missing = new Set(stored);
    await inParallel(async () => {
      while (stored.length > 0) {
        const value = Buffer.from((await kind.remove(client, stored.pop()!)) as Uint8Array);
        const n = Number.parseInt(value.toString('latin1', 0, 10), 10);
        assert.ok(missing.delete(n) && valueOf(n).equals(value), `value ${n}`);
      }
    });
    await until('a write', () => accepts(client.map('m').put('again', name)));
    await cluster.converged();
  }
}
