// Run directly, this writes test/fixtures/pages-v1.json.gz to stdout. What is in the repository must stay as it is.
import { gzipSync } from 'node:zlib';
import { MapOp } from '../../../lib/data/maps/operations.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { PagedReplica } from '../../bytes/paging/paged-replica.ts';
import { applyAll } from '../../machine/support/run-machine.ts';
import { Random } from '../../support/random.ts';

export const KEYS = 300;

/** Values in a page, in a slab of their own, and one in two slabs. */
export function valueOf(n: number): Buffer {
  return Buffer.alloc(n === 7 ? 300_000 : n % 10 === 0 ? 900 : 40, `${n} `);
}

if (process.argv[1]?.endsWith('page-fixture.js') === true) {
  const replica = new PagedReplica(new MemoryDisk(), 1 << 20, new Random(1));
  replica.state.applyConfig({ index: 1, timeMs: 0 }, ['revisions', 'timers', 'map']);
  for (let n = 0; n < KEYS; n++)
    applyAll(
      replica.state,
      [{ body: [MapOp.put, 'm', `${n}`, valueOf(n)] }, { body: [StackOp.push, 's', valueOf(n)] }],
      n,
    );
  await replica.finish(replica.save());
  const { disk } = replica;
  const paths = disk.files().filter((path) => /\.(snap|pages)$/.test(path));
  const files = paths.map((path) => [path, Buffer.from(disk.content(path)).toString('base64')]);
  process.stdout.write(gzipSync(JSON.stringify(Object.fromEntries(files)), { level: 9 }));
}
