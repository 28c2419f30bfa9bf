// A removal takes space before it frees any. A disk that the data has filled must still be emptied.
import t from '../support/tap.ts';
import type { CordwoodError } from '../../protocol/errors.ts';
import { PagedCluster } from './support/paged-cluster.ts';

const keyOf = (n: number): string => `k${String(n).padStart(6, '0')}`;

for (const [nodes, bytes] of [
  [3, 400],
  [1, 2000],
] as const)
  t.test(`scattered deletions of ${bytes} bytes empty the full disks of ${nodes}`, async (t) => {
    const cluster = new PagedCluster(nodes, { options: { snapshotLogBytes: 1 << 30 } });
    const { simulation } = cluster;
    const map = simulation.client({ timeoutMs: 60_000 }).map('sessions');
    await cluster.put(1);
    for (const { storage } of simulation.nodes) storage.fill(1 << 20);
    /** Resolves to false if it is refused for seconds. */
    const change = async (changes: Parameters<typeof map.transact>[0]['changes']): Promise<boolean> => {
      for (let tries = 0; tries < 8; tries++) {
        const call = map.transact({ changes }).catch((error: unknown) => (error as CordwoodError).code);
        const [outcome] = await cluster.done([call], false);
        if (typeof outcome !== 'string') return true;
        if (outcome !== 'DISK_FULL') throw new Error(outcome);
        await simulation.run(500);
      }
      return false;
    };
    const value = Buffer.alloc(bytes, 1);
    const putFrom = (first: number): Promise<boolean> =>
      change(Array.from({ length: 8000 / bytes }, (_, i) => ({ key: keyOf(first + i), value })));
    let count = 0;
    while (await putFrom(count)) count += 8000 / bytes;
    t.ok(count * bytes > 400_000, `${count} keys fit`);

    // A quarter of the keys, of which each page has some.
    const doomed = [0, 4].flatMap((rest) => [...Array(count).keys()].filter((n) => n % 8 === rest));
    for (let at = 0; at < doomed.length; at += 5) {
      const changes = doomed.slice(at, at + 5).map((n) => ({ key: keyOf(n), delete: true as const }));
      if (!(await change(changes))) throw new Error(`refused after ${at} of ${doomed.length} deletions`);
    }
    for (let i = 0; i < 4; i++) t.ok(await putFrom(count + 20 * i));
    t.strictSame(await cluster.done([map.get(keyOf(4)), map.get(keyOf(5))]), [undefined, value]);
    await cluster.verify();
    t.equal(simulation.counts.get('starts'), nodes);
  });
