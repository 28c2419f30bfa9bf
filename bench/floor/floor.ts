/**
 * The floor is the least that a replicated, synced stack can do in Node with the product's threads, so it shows how fast the
 * product could be on this machine. A leader collects requests into batches, writes each batch while it sends it, and
 * answers when the batch is durable on itself and on one of two followers. There are no elections, terms, sessions, names
 * or recovery, so users could not rely on it.
 */
import { mkdirSync } from 'node:fs';
import path from 'node:path';
import { withHugePages } from '../../bin/node/huge-pages.ts';
import { FRAME_HEADER_BYTES } from '../../protocol/constants.ts';
import { type Contestant, Meter } from '../peers/contestant.ts';
import { ChildProgram } from '../support/child-program.ts';
import { loadSettings } from '../support/load/loaders.ts';
import type { PointSpec } from '../support/load/measure.ts';
import type { DiskCounters } from '../support/probes/disk-counters.ts';
import { MAX_BATCH_BYTES } from './frames.ts';
import type { Calls } from './process.ts';

const PROGRAM = new URL('process.js', import.meta.url);
const NAME = 'floor';

/** Whether the floor can run this load. */
export function fitsFloor({ operation, outstanding, valueBytes, ratePerS, isEncrypted }: PointSpec): boolean {
  const batchBytes = FRAME_HEADER_BYTES + outstanding * (FRAME_HEADER_BYTES + valueBytes);
  const isPlainLoop = ratePerS === 0 && isEncrypted !== true;
  return (operation === 'push' || operation === 'mixed') && isPlainLoop && batchBytes <= MAX_BATCH_BYTES;
}

/** Starts three servers with the memory settings of a node, and a process for the load. `isPlain`: see `loadSettings`. */
export async function startFloor(
  directory: string,
  disk: DiskCounters,
  isPlain: boolean,
): Promise<Contestant & AsyncDisposable> {
  mkdirSync(directory, { recursive: true });
  const startServer = (): ChildProgram<Calls> =>
    new ChildProgram(PROGRAM, { execArgv: [], env: withHugePages(process.env) });
  const [leader, ...followers] = [startServer(), startServer(), startServer()];
  const load = new ChildProgram<Calls>(PROGRAM, loadSettings(isPlain));
  const stop = async (): Promise<void> => {
    await Promise.all([load, ...followers, leader].map((child) => child.kill()));
  };
  const ports = await leader.call('lead', path.join(directory, 'leader'));
  await Promise.all(
    followers.map((child, i) => child.call('follow', path.join(directory, `follower-${i + 1}`), ports)),
  );
  const pids = [leader, ...followers].map(({ pid }) => pid);
  // Without its first follower, the leader would wait forever.
  const hasEnded = Promise.race([leader, ...followers].map(({ exited }) => exited));
  return {
    name: NAME,
    terms:
      "what Node can do at best with Cordwood's threads: 3 processes, fsync on two before each acknowledgement, nothing else",
    async measure(spec) {
      if (!fitsFloor(spec)) return null;
      const meter = new Meter(disk, pids, leader.pid);
      load.onEdge = (edge) => meter[edge]();
      const discardedBefore = await leader.call('discarded');
      const result = await Promise.race([load.call('load', ports.clients, spec), hasEnded]);
      if (result === undefined) throw new Error('a server of the floor has ended');
      const { pushed, verified, faults } = result;
      const lost = pushed - verified - ((await leader.call('discarded')) - discardedBefore);
      return {
        ...meter.point(NAME, spec, result),
        verified,
        faults: lost === 0 ? faults : [...faults, `${lost} acknowledged pushes are lost`],
      };
    },
    stop,
    [Symbol.asyncDispose]: stop,
  };
}
