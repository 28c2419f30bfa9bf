import fs from 'node:fs';
import { hostname } from 'node:os';
import { dirname } from 'node:path';
import { crc32 } from '../../../protocol/crc.ts';
import { attempt } from './disk-error.ts';

/** The values of `f_type` in statfs(2) for NFS, CephFS, CIFS and SMB2. */
const NETWORK_TYPES: ReadonlySet<number> = new Set([0x6969, 0xc36400, 0xff534d42, 0xfe534d42]);

/**
 * Returns a hash that is equal for data directories that share their free space, or 0 if it cannot be determined. A false
 * match only makes nodes reserve more space than they need.
 */
export function volumeIdOf(directory: string): number {
  const description = attempt(() => {
    const { type } = fs.statfsSync(directory);
    // Device numbers differ between hosts, but the slots of replicas have a common parent directory.
    if (NETWORK_TYPES.has(type)) return `${type} ${fs.statSync(dirname(directory)).ino}`;
    // Containers on one host have different host names, but the same boot ID.
    const host = attempt(() => fs.readFileSync('/proc/sys/kernel/random/boot_id', 'utf8')) ?? hostname();
    return `${host} ${fs.statSync(directory).dev}`;
  });
  return description === null ? 0 : crc32(description);
}
