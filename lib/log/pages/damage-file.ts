// The file `damaged`, which lists the page files that a node knows to have bad pages.
import { DAMAGE_FILE } from '../directory-layout.ts';
import { attempt } from '../disk/disk-error.ts';
import { type Disk, readSmallFile, replaceSmallFile, withFile, writeFully } from '../disk/disk.ts';

const DAMAGE_FORMAT = 'format 1';
const DAMAGE_SPARE = `${DAMAGE_FILE}.spare`;
/** Room for the numbers of about 500 files. */
const SPARE_BYTES = 4096;
const MAX_DAMAGE_BYTES = 1 << 20;

/** Returns the numbers of page files. They only say where to look, so they need no checksum. */
export function readDamaged(disk: Disk, directory: string): number[] {
  const path = `${directory}/${DAMAGE_FILE}`;
  if (!disk.exists(path)) return [];
  const [format, ...lines] = Buffer.from(readSmallFile(disk, path, MAX_DAMAGE_BYTES))
    .toString()
    .split('\n');
  if (format !== DAMAGE_FORMAT || lines.length === 0) throw new Error(`${path} has an unknown format`);
  return lines.filter((line) => line !== '').map(Number);
}

/** Writes in place, into a file that is kept as a spare while there are no numbers. So a full disk takes them, too. */
export function writeDamaged(disk: Disk, directory: string, numbers: readonly number[]): void {
  const [path, spare] = [`${directory}/${DAMAGE_FILE}`, `${directory}/${DAMAGE_SPARE}`];
  const text = [DAMAGE_FORMAT, ...numbers].join('\n').padEnd(SPARE_BYTES, '\n');
  if (numbers.length === 0) {
    if (disk.exists(path)) disk.rename(path, spare);
    else if (!disk.exists(spare)) writeText(disk, directory, DAMAGE_SPARE, text);
  } else if (attempt(() => overwrite(disk, directory, path, spare, Buffer.from(text))) === null)
    writeText(disk, directory, DAMAGE_FILE, text);
}

function overwrite(disk: Disk, directory: string, path: string, spare: string, bytes: Uint8Array): void {
  // Rename first: if the file system needs space even to overwrite, the name alone still makes the next start
  // keep the log.
  if (!disk.exists(path)) disk.rename(spare, path);
  disk.syncDirectory(directory);
  withFile(disk, disk.open(path, 'write'), (fd) => {
    writeFully(disk, fd, [bytes], 0);
    disk.truncate(fd, bytes.length);
    disk.datasync(fd);
  });
}

export function writeText(disk: Disk, directory: string, name: string, text: string): void {
  try {
    replaceSmallFile(disk, directory, name, Buffer.from(text));
  } catch (error) {
    // A partial file would occupy the last free bytes.
    attempt(() => disk.unlink(`${directory}/${name}.tmp`));
    throw error;
  }
}
