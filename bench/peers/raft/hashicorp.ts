import { mkdirSync } from 'node:fs';
import type { DiskCounters } from '../../support/probes/disk-counters.ts';
import type { Absent, Contestant } from '../contestant.ts';
import { startEmbedded } from './embedded-peer.ts';
import { buildGo, canBuildGo } from '../go-program.ts';

const NAME = 'hashicorp/raft';

/** Three processes that embed hashicorp/raft. */
export async function startHashicorp(directory: string, disk: DiskCounters): Promise<Contestant | Absent> {
  if (!canBuildGo('github.com/hashicorp/raft', 'github.com/hashicorp/raft-boltdb')) {
    const packages = 'golang-go golang-github-hashicorp-raft-dev golang-github-hashicorp-raft-boltdb-dev';
    return { name: NAME, why: `it cannot be built (Debian: ${packages})` };
  }
  mkdirSync(directory, { recursive: true });
  const peer = {
    name: NAME,
    terms: '3 nodes, BoltDB synced before each acknowledgement, a machine that only counts',
    program: buildGo('raft/hashicorp-load', directory),
    args: (place: number, addresses: readonly string[], own: string) => [
      `-id=${place}`,
      `-addresses=${addresses.join(',')}`,
      `-directory=${own}`,
    ],
  };
  return startEmbedded(peer, directory, disk);
}
