import { crc32 } from '../../../protocol/crc.ts';
import { attempt, diskErrorCode } from '../disk/disk-error.ts';
import { type Disk, readAt, readSmallFile, replaceSmallFile, withFile } from '../disk/disk.ts';
import { RebuiltFile } from './rebuilt-file.ts';
import { PARITY_SUFFIX, removeParity, renewParity, writeParity } from './parity-file.ts';

const MAX_BYTES = 8 << 20;

/** Encodes a small file of the directory: one line of JSON, then the CRC-32 of that line in hex. */
export function encodeCheckedLine(value: object): Uint8Array {
  const line = JSON.stringify(value);
  return Buffer.from(`${line}\n${checksumOf(line)}\n`);
}

/** Decodes the output of `encodeCheckedLine`; undefined: it does not verify. */
export function decodeCheckedLine(bytes: Uint8Array): unknown {
  const [line = '', sum = '', ...rest] = Buffer.from(bytes).toString('utf8').split('\n');
  return checksumOf(line) === sum && rest.join('') === '' ? JSON.parse(line) : undefined;
}

function checksumOf(line: string): string {
  return crc32(line).toString(16).padStart(8, '0');
}

/** Replaces a file from `encodeCheckedLine` as `replaceSmallFile` does, and writes its parity file. */
export function writeCheckedFile(disk: Disk, directory: string, name: string, content: Uint8Array): void {
  removeParity(disk, `${directory}/${name}`);
  replaceSmallFile(disk, directory, name, content);
  writeParity(disk, `${directory}/${name}`);
}

/**
 * Reads a checked file, using its parity if it is damaged. If the parity cannot repair it, returns the
 * damaged bytes.
 */
export function readCheckedFile(disk: Disk, path: string): Uint8Array {
  const bytes = readIfWhole(disk, path) ?? rebuildFromParity(disk, path)?.bytes;
  return bytes ?? readSmallFile(disk, path, MAX_BYTES);
}

/** Rewrites whichever is damaged: the file, or its parity. Returns whether it was the file, and the result of `renewParity`. */
export function repairCheckedFile(
  disk: Disk,
  path: string,
): { isRepaired: boolean; parityFault: string | null } {
  if (!disk.exists(path)) return { isRepaired: false, parityFault: null };
  const isWhole = readIfWhole(disk, path) !== null;
  const isRepaired = !isWhole && rebuildFromParity(disk, path)?.file.save() === true;
  return { isRepaired, parityFault: isWhole || isRepaired ? renewParity(disk, path) : null };
}

/** Whether the file can be read only with the help of its parity. */
export function needsParity(disk: Disk, path: string): boolean {
  return disk.exists(path) && readIfWhole(disk, path) === null && rebuildFromParity(disk, path) !== null;
}

/** Throws the disk's error if the file has parity that cannot be read. Such parity may still repair the file later. */
export function mustReadParity(disk: Disk, path: string): void {
  if (disk.exists(path + PARITY_SUFFIX)) readSmallFile(disk, path + PARITY_SUFFIX, 2 * MAX_BYTES);
}

function readIfWhole(disk: Disk, path: string): Uint8Array | null {
  try {
    const bytes = readSmallFile(disk, path, MAX_BYTES);
    return decodeCheckedLine(bytes) === undefined ? null : bytes;
  } catch (error) {
    if (diskErrorCode(error) !== 'EIO' && diskErrorCode(error) !== 'EFBIG') throw error;
    return null;
  }
}

function rebuildFromParity(disk: Disk, path: string): { file: RebuiltFile; bytes: Uint8Array } | null {
  return withFile(disk, disk.open(path, 'read'), (fd) => {
    if (disk.size(fd) > MAX_BYTES) return null;
    const file = RebuiltFile.of(disk, path, fd);
    if (file === null) return null;
    const bytes = new Uint8Array(file.fileBytes);
    file.read(fd, bytes, 0);
    const own = attempt(() => readAt(disk, fd, 0, disk.size(fd)));
    return decodeCheckedLine(bytes) === undefined || (own !== null && isOther(own, bytes))
      ? null
      : { file, bytes };
  });
}

/**
 * Whether a damaged file's checksum differs from that of the rebuilt file in more than two digits. The parity
 * then belongs to an earlier version of the file, whose successor was stored without parity.
 */
function isOther(damaged: Uint8Array, rebuilt: Uint8Array): boolean {
  const [own, other] = [damaged, rebuilt].map(
    (bytes) => /\n([\da-f]{8})\n$/.exec(Buffer.from(bytes).toString('latin1'))?.[1],
  );
  return own !== undefined && own.split('').filter((digit, at) => digit !== other![at]).length > 2;
}
