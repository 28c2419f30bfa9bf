// `node large-parity.js CHECKOUT` writes test/fixtures/parity-0.3.0.gz to stdout. CHECKOUT is version 0.3.0, built. What is in the
// repository must stay as it is.
import { gzipSync } from 'node:zlib';
import path from 'node:path';
import { withFile } from '../../../lib/log/disk/disk.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import type * as Parity from '../../../lib/log/parity/parity-file.ts';

export const PATH = '/d/file';

/** A file that is too large to get a copy, with a last stripe that is short. Its few bytes that are set differ in each row. */
export function largeFile(): Buffer {
  const content = Buffer.alloc((65 << 20) + 5000);
  for (let at = 0; at < content.length; at += 100_003) content.writeUInt32LE(at + 1, at);
  return content;
}

export function diskWith(files: Readonly<Record<string, Uint8Array>>): MemoryDisk {
  const disk = new MemoryDisk();
  disk.mkdir('/d');
  for (const [name, content] of Object.entries(files))
    withFile(disk, disk.open(name, 'create'), (fd) => disk.write(fd, [content], 0));
  return disk;
}

if (process.argv[1]?.endsWith('large-parity.js') === true) {
  const old = (await import(
    `${path.resolve(process.argv[2]!)}/dist/lib/log/parity/parity-file.js`
  )) as typeof Parity;
  const disk = diskWith({ [PATH]: largeFile() });
  const fault = old.writeParity(disk, PATH);
  if (fault !== null) throw new Error(fault);
  process.stdout.write(gzipSync(disk.content(`${PATH}.parity`), { level: 9 }));
}
