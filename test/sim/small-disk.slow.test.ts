// @shares-process
import t from '../support/tap.ts';
import { PagedCluster } from './support/paged-cluster.ts';

t.test(
  'a disk that is too small for a catch-up is a warning, and a problem once one is needed',
  async (t) => {
    const cluster = new PagedCluster(3, { options: { minFreeBytes: 8 << 10 } });
    const { simulation } = cluster;
    await cluster.put(400);
    const small = simulation.nodes.find((node) => node !== cluster.leader)!;
    const severity = (): string | undefined =>
      small.raft?.explain().findings.find(({ code }) => code === 'DISK_TOO_SMALL')?.severity;
    await cluster.save(small);
    small.storage.fill(700_000);
    await cluster.put(1);
    await simulation.until('the warning', () => severity() === 'warning', 30_000);

    small.crash(false);
    await cluster.put(1, false);
    await cluster.done([simulation.client({ timeoutMs: 30_000 }).admin.vacuum()], false);
    small.start();
    await simulation.until('the problem', () => severity() === 'problem', 30_000);
    t.match(small.raft!.explain(), { healthy: false, summary: /cannot catch up/ });

    small.storage.empty();
    await cluster.verify();
    t.equal(severity(), undefined);
  },
);
