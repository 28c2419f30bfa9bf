// @shares-process
// Under load, a call at the leader still takes one round trip. Time is virtual, so only the network and the disk take any.
import t from '../../support/tap.ts';
import { Client } from '../../../lib/built-in/client.ts';
import { Random } from '../../support/random.ts';
import { Deployment } from '../pairs/deployment.ts';
import { loadServer } from '../pairs/pair-run.ts';

await loadServer();

interface Setting {
  readonly nodes: number;
  readonly tripMs: number;
  readonly syncMs: number;
  readonly ratePerS: number;
}

/** Measures calls that arrive at random, after a warm-up of three round trips. */
async function measure({ nodes, tripMs, syncMs, ratePerS }: Setting) {
  const timeouts = { heartbeatMs: 100, electionTimeoutMs: 1000 };
  const deployment = new Deployment({ seed: 1, nodes, snapshotLogBytes: 1 << 30, timeouts });
  const { simulation } = deployment;
  const delayMs = tripMs / 2;
  Object.assign(simulation.conditions, {
    minDelayMs: delayMs,
    maxDelayMs: delayMs,
    minDiskMs: syncMs,
    maxDiskMs: syncMs,
  });
  const random = new Random(1);
  const figures: { aloneMs: number; p50: number; p99: number; entriesPerMs: number }[] = [];
  await deployment.run(async () => {
    const raft = await deployment.inNode(await deployment.ready(), async (node) => node);
    const client = Client.local(raft);
    await client.stack('s').push(0);
    for (const call of [() => client.stack('s').push(1), () => client.stack('s').top()]) {
      const timed = async (): Promise<number> => {
        const sinceMs = simulation.nowMs;
        await call();
        return simulation.nowMs - sinceMs;
      };
      await deployment.sleep(500);
      const aloneMs = await timed();
      const [startMs, startIndex] = [simulation.nowMs, raft.status().commitIndex];
      const calls: Promise<number>[] = [];
      while (calls.length < 1500) {
        await deployment.sleep((-Math.log(1 - random.next()) * 1000) / ratePerS);
        const took = timed();
        if (simulation.nowMs > startMs + 3 * tripMs) calls.push(took);
      }
      const sorted = (await Promise.all(calls)).sort((a, b) => a - b);
      const entriesPerMs = (raft.status().commitIndex - startIndex) / (simulation.nowMs - startMs);
      figures.push({ aloneMs, p50: sorted[750]! / aloneMs, p99: sorted[1485]! / aloneMs, entriesPerMs });
    }
  });
  return { write: figures[0]!, read: figures[1]! };
}

const shown = ({ p50, p99 }: { p50: number; p99: number }): string =>
  `p50 ${p50.toFixed(2)}, p99 ${p99.toFixed(2)}`;

for (const nodes of [3, 5])
  for (const ratePerS of [500, 5000])
    t.test(`${nodes} nodes that are 70 ms apart, at ${ratePerS} calls a second`, async (t) => {
      const { write, read } = await measure({ nodes, tripMs: 70, syncMs: 0, ratePerS });
      t.strictSame([write.aloneMs, read.aloneMs].map(Math.round), [70, 70]);
      t.ok(write.p50 <= 1.05 && write.p99 <= 1.15, `writes: ${shown(write)}`);
      t.ok(read.p50 <= 1.1 && read.p99 <= 1.2, `reads: ${shown(read)}`);
    });

t.test('nodes in zones that are 2 ms apart', async (t) => {
  const { write, read } = await measure({ nodes: 3, tripMs: 2, syncMs: 0, ratePerS: 5000 });
  t.ok(write.p50 <= 1.1, `writes: ${shown(write)}`);
  t.ok(read.p50 <= 1.3, `reads: ${shown(read)}`);
});

t.test('a slow disk builds no queue of small batches', async (t) => {
  const { write } = await measure({ nodes: 3, tripMs: 0.1, syncMs: 5, ratePerS: 5000 });
  // A write waits for the sync in progress, and then for its own.
  t.ok(
    write.p50 <= 1.7 && write.p99 <= 2.3,
    `against ${write.aloneMs.toFixed(1)} ms for a single write: ${shown(write)}`,
  );
  t.ok(write.entriesPerMs <= 1, `${write.entriesPerMs.toFixed(2)} entries a millisecond`);
});
