import fs from 'node:fs';
import type { DiskSpace } from './disk.ts';
import { attempt, diskErrorCode, withPath } from './disk-error.ts';

/** Values of `f_type` from statfs(2) on Linux. */
const EXT = 0xef53;
const XFS = 0x58465342;
const BTRFS = 0x9123683e;
const TMPFS = 0x01021994;
const OVERLAY = 0x794c7630;

const DIRECT_SYNC: ReadonlySet<number> = new Set([EXT, XFS, BTRFS, TMPFS]);

/**
 * Whether the file system that holds `directory` is known to honour `O_DIRECT` and `O_DSYNC`. Others may accept the
 * flags and ignore them: FUSE with `direct_io` returns from a write to an `O_DSYNC` file without having synced
 * anything.
 */
export function honoursOpenFlags(directory: string): boolean {
  // On other systems these numbers stand for other file systems.
  if (process.platform !== 'linux') return false;
  const { type } = fs.statfsSync(directory);
  if (type !== OVERLAY) return DIRECT_SYNC.has(type);
  const upper = upperDirectory(directory);
  if (upper === null) return false;
  try {
    return DIRECT_SYNC.has(fs.statfsSync(upper).type);
  } catch {
    // Cannot be determined in a container, which does not see the directories that make up its own file system.
    // Container engines keep them on a disk of the host.
    return true;
  }
}

/** Free and total space on the file system that holds `directory`. */
export function spaceOf(directory: string): DiskSpace {
  // Blocks are counted in `frsize`. With FUSE, `bsize` may be the preferred write size instead.
  const stats = fs.statfsSync(directory);
  // File systems without a limit, such as Amazon's EFS, report 2^63 bytes. Other nodes refuse a number above 2^53 − 1.
  const bytesOf = (blocks: number): number => Math.min(blocks * stats.frsize, Number.MAX_SAFE_INTEGER);
  return { freeBytes: bytesOf(stats.bavail), totalBytes: bytesOf(stats.blocks) };
}

/** The directory in which the overlay file system that holds `directory` stores writes; null: not known. */
function upperDirectory(directory: string): string | null {
  const mounts = attempt(() => fs.readFileSync('/proc/self/mountinfo', 'utf8'));
  const inside = attempt(() => `${fs.realpathSync(directory)}/`);
  if (mounts === null || inside === null) return null;
  let nearest = '';
  let upper: string | null = null;
  for (const line of mounts.split('\n')) {
    // 36 35 0:98 / /mnt rw,noatime shared:1 - overlay overlay rw,lowerdir=/a,upperdir=/b,workdir=/c
    const [mount = '', source = ''] = line.split(' - ');
    const point = unescapeOctal(mount.split(' ')[4] ?? '');
    // If two are mounted at the same place, the later one covers the earlier one.
    if (!inside.startsWith(point === '/' ? point : `${point}/`) || point.length < nearest.length) continue;
    nearest = point;
    const option = /(?:^|,)upperdir=((?:\\.|[^,\\])*)/.exec(source.split(' ')[2] ?? '');
    upper = source.startsWith('overlay ') && option !== null ? unescapeOctal(option[1]!) : null;
  }
  return upper;
}

/** The kernel writes spaces and similar characters as `\040`, and puts a backslash before a comma within an option. */
function unescapeOctal(text: string): string {
  return text.replace(/\\([0-7]{3}|.)/g, (_, code: string) =>
    code.length === 3 ? String.fromCharCode(Number.parseInt(code, 8)) : code,
  );
}

/** `f_type` of the file systems that several hosts can mount at once, from Linux's magic.h and their own sources. */
const SHARED: ReadonlySet<number> = new Set([
  0x6969, // NFS
  0xff534d42, // CIFS
  0xfe534d42, // SMB 2 and 3
  0x517b, // SMB
  0x00c36400, // Ceph
  0x01021997, // 9p
  0x65735546, // FUSE, virtiofs among them
  0x786f4256, // folders of VirtualBox
  0xbacbacbc, // folders of VMware
  0x7c7c6673, // folders of Parallels
  0x5346414f, // AFS
  0x6b414653, // AFS of the kernel
  0x0bd00bd0, // Lustre
  0x01161970, // GFS2
  0x7461636f, // OCFS2
  0x47504653, // GPFS
  0x19830326, // BeeGFS
]);

/** Whether processes on other hosts may use this directory too. Known on Linux only. */
export function isShared(directory: string): boolean {
  if (process.platform !== 'linux') return false;
  return SHARED.has(fs.statfsSync(directory).type >>> 0);
}

/** Error codes of file systems that cannot sync a directory; shared folders of virtual machines often cannot. */
const NO_SUCH_OPERATION: ReadonlySet<string | undefined> = new Set([
  'EINVAL',
  'ENOTSUP',
  'EOPNOTSUPP',
  'ENOSYS',
]);

/**
 * Makes names created, renamed and removed in `directory`, which is open as `fd`, durable. Returns null, or the
 * system's error if the file system has no such operation: such a file system can be used, but a power cut may remove
 * new files.
 */
export function syncNames(fd: number, directory: string): Error | null {
  try {
    fs.fsyncSync(fd);
    return null;
  } catch (error) {
    const named = withPath(error, directory);
    if (!NO_SUCH_OPERATION.has(diskErrorCode(error))) throw named;
    return named as Error;
  }
}

/** Makes the names in a directory durable, as far as its file system can, without blocking the event loop. */
export async function syncDirectoryLater(directory: string): Promise<void> {
  // Windows cannot open a directory as a file.
  if (process.platform === 'win32') return;
  const handle = await fs.promises.open(directory, 'r');
  try {
    await handle.sync();
  } catch (error) {
    if (!NO_SUCH_OPERATION.has(diskErrorCode(error))) throw withPath(error, directory);
  } finally {
    await handle.close();
  }
}
