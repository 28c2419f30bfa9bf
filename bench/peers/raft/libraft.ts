import { spawnSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import type { DiskCounters } from '../../support/probes/disk-counters.ts';
import type { Absent, Contestant } from '../contestant.ts';
import { startEmbedded } from './embedded-peer.ts';
import { installed } from '../peer-process.ts';

const NAME = 'libraft';
// The source is in the checkout, not in dist/bench/peers.
const SOURCE = fileURLToPath(new URL('../../../../bench/peers/raft/libraft-load.c', import.meta.url));

/** Starts three processes that embed Canonical's Raft library, which is written in C. */
export async function startLibraft(directory: string, disk: DiskCounters): Promise<Contestant | Absent> {
  mkdirSync(directory, { recursive: true });
  const program = path.join(directory, 'libraft-load');
  const compiler = installed('cc');
  const flags = ['-O2', '-o', program, SOURCE, '-lraft', '-luv'];
  if (compiler === null || spawnSync(compiler, flags, { stdio: 'ignore' }).status !== 0)
    return { name: NAME, why: 'it cannot be built (Debian: gcc libraft-dev libuv1-dev)' };
  const peer = {
    name: NAME,
    terms: "Canonical's Raft in C, 3 nodes, batches made by hand, a machine that only counts",
    program,
    args: (place: number, addresses: readonly string[], own: string) => [`${place + 1}`, own, ...addresses],
  };
  return startEmbedded(peer, directory, disk);
}
