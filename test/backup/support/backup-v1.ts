import { readFileSync } from 'node:fs';
import path from 'node:path';
import { Readable } from 'node:stream';
import { gunzipSync } from 'node:zlib';
import type { Test } from 'tap';
import type { Repository } from '../../../lib/backup/repository.ts';
import { findRestorePoint } from '../../../lib/backup/restore-point.ts';
import { root } from '../../support/root.ts';

/** Returns the objects of a `plain` and of an encrypted backup that version 0.3.0 has written. */
export function backupsOfV1(): [kind: string, objects: Map<string, Buffer>][] {
  const text = gunzipSync(readFileSync(path.join(root, 'test/fixtures/backup-v1.json.gz'))).toString();
  return Object.entries(JSON.parse(text) as Record<string, Record<string, string>>).map(([kind, objects]) => [
    kind,
    new Map(Object.entries(objects).map(([name, bytes]) => [name, Buffer.from(bytes, 'base64')])),
  ]);
}

/** Reads all of one of them. */
export async function checkBackupOfV1(t: Test, repository: Repository): Promise<void> {
  const whole = async (chunks: AsyncIterable<Uint8Array>): Promise<Buffer> =>
    Buffer.concat(await Readable.from(chunks).toArray());
  const point = await findRestorePoint(repository, {});
  t.match(point.base.about, {
    clusterId: 'shop',
    machine: 'stack',
    meta: { index: 2, config: { voters: [1] } },
  });
  t.ok((await whole(point.base.content())).equals(Buffer.alloc((4 << 20) + 5, 'state')));
  t.equal(String(await whole(point.journal!.content())), 'journal');
  const entries: string[] = [];
  for await (const { bytes } of point.entries())
    entries.push(
      ...Buffer.from(bytes)
        .toString()
        .match(/entry \d/g)!,
    );
  t.strictSame(entries, ['entry 3', 'entry 4', 'entry 5']);
}
