// @shares-process
import t from '../../support/tap.ts';
import { PeerFile } from '../../../lib/log/directory/peer-file.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { bootstrapOf } from '../../../lib/node/0-base/options/options.ts';
import { PeerRegistry } from '../../../lib/node/0-base/peers/peer-registry.ts';
import { systemRuntime } from '../../../lib/util/runtime.ts';
import { failFiles } from '../../support/fail-files.ts';

/** Opens the file `peers` as node 1 does at startup. */
function start(disk: MemoryDisk): PeerRegistry {
  const memory = new PeerFile(disk, 'data');
  memory.mergeUnread(disk);
  memory.suspendWrites();
  const ignore = (): void => undefined;
  const registry = new PeerRegistry(
    {
      id: 1,
      cluster: { clusterId: 'c' },
      memory,
      logger: { debug: ignore, info: ignore, warn: ignore, error: ignore },
      runtime: systemRuntime,
      isFresh: () => true,
      hasServed: () => false,
      graceMs: 100,
      isCommitted: () => true,
      onEvicted: ignore,
    },
    bootstrapOf([1, 2, 3].map((id) => ({ id, peerAddress: `127.0.0.1:${id}` }))),
    0,
  );
  registry.open(ignore);
  return registry;
}

for (const call of ['open', 'read'] as const)
  t.test(`an exclusion survives a crash while the list of peers fails to ${call}`, async (t) => {
    const disk = new MemoryDisk();
    disk.mkdir('data');
    new PeerFile(disk, 'data').remember(2, 'two');
    const failing = new Set(['data/peers', 'data/peers.parity']);
    failFiles(disk, failing, call, 'EIO');
    start(disk).turnedAway(3, 'INCARNATION_CHANGED', 'node 1 has another directory');
    const afterCrash = (): unknown[] => {
      disk.crash(() => 0);
      const registry = start(disk);
      return [registry.eviction?.code, registry.incarnationOf(2)];
    };
    t.strictSame(afterCrash(), ['INCARNATION_CHANGED', undefined], 'while the error lasts');
    failing.clear();
    t.strictSame(afterCrash(), ['INCARNATION_CHANGED', 'two'], 'the earlier records return');
  });
