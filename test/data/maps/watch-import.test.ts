// @shares-process
// A watch from a revision that an import has skipped fails, and the cluster's own watches continue.
import t from '../../support/tap.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { CounterOp, IMPORT_PREFIX } from '../../../lib/data/counters/operations.ts';
import { MapOp } from '../../../lib/data/maps/operations.ts';
import type { MapPart } from '../../../lib/data/maps/state/map-part.ts';
import { RecentFile } from '../../../lib/log/directory/recent-file.ts';
import { NodeDisk } from '../../../lib/log/disk/node-disk.ts';
import type { SnapshotStore } from '../../../lib/log/log-store.ts';
import { SKIPPED_REVISIONS_LEVEL } from '../../../lib/machine/engine-levels.ts';
import { engineFeature, supportedFeatures } from '../../../lib/machine/features.ts';
import { ReplicatedState } from '../../../lib/machine/sessions/replicated-state.ts';
import { RecentChanges } from '../../../lib/node/0-base/opened/recent-changes.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { applyOne, chunked, collect } from '../../machine/support/run-machine.ts';
import { testDir } from '../../support/test-dir.ts';

function activated(level: number, state = new ReplicatedState(builtInMachine())): ReplicatedState {
  const features = [...supportedFeatures(state.machine), engineFeature(level)];
  state.applyConfig({ index: state.appliedIndex + 1, timeMs: 0 }, features);
  return state;
}

async function copyOf(state: ReplicatedState): Promise<ReplicatedState> {
  const copy = new ReplicatedState(builtInMachine());
  await copy.restore(chunked(collect(state.snapshot())));
  return copy;
}

const put = (state: ReplicatedState): unknown => applyOne(state, { body: [MapOp.put, 'm', 'k', 1] }).value;
const advance = (state: ReplicatedState, revision: number): unknown =>
  applyOne(state, { body: [CounterOp.advanceIds, IMPORT_PREFIX, revision, 0] });

/** Returns the positions up to `last` from which a watch fails without waiting. */
function refused({ machine, revision }: ReplicatedState, last = revision): number[] {
  return Array.from({ length: last }, (_, n) => n + 1).filter((position) => {
    const query = encodeValue([MapOp.changes, 'm', '', position, 1000]);
    const meta = { index: 0, timeMs: 0, revision };
    const status = (machine as unknown as MapPart).query(query, 0, query.length, new ByteWriter(), meta);
    return status === Status.compacted && machine.waitMs!(query, 0, query.length, 0) === 0;
  });
}

t.test('a snapshot carries the skipped revisions, even if no map was imported', async (t) => {
  const state = activated(SKIPPED_REVISIONS_LEVEL);
  t.equal(put(state), 1);
  for (const revision of [5, 5, 9]) advance(state, revision);
  const copy = await copyOf(state);
  for (const replica of [state, copy]) t.strictSame(refused(replica), [2, 3, 4, 7, 8]);
  t.equal(copy.hash(), state.hash());
});

for (const level of [SKIPPED_REVISIONS_LEVEL - 1, SKIPPED_REVISIONS_LEVEL])
  t.test(`a restart keeps the history and its gaps, at level ${level}`, async (t) => {
    const state = activated(level);
    put(state);
    advance(state, 5);
    t.equal(put(state), 6);
    const [restarted, transferred] = [await copyOf(state), await copyOf(state)];
    const latest = { meta: { index: state.appliedIndex, term: 1 }, digest: 'digest' };
    const file = new RecentFile(new NodeDisk(), testDir(t), { clusterId: 'c', incarnation: 'i' });
    const recent = new RecentChanges(file, { latest } as SnapshotStore, console);
    advance(state, 9);
    recent.save(state);
    recent.load(restarted);
    for (const replica of [restarted, transferred]) advance(replica, 9);
    t.strictSame(refused(restarted), [2, 3, 4, 7, 8]);
    t.strictSame(restarted.skippedRevisions, state.skippedRevisions, 'replay adds no range twice');
    t.strictSame(refused(transferred), [1, 2, 3, 4, 5, 7, 8]);
    const hashes = [state, restarted, transferred].map((one) =>
      activated(SKIPPED_REVISIONS_LEVEL, one).hash(),
    );
    t.equal(new Set(hashes).size, 1, 'the replicas are equal after the activation');
  });

t.test('after many imports, the oldest ranges are joined and not forgotten', async (t) => {
  const state = activated(SKIPPED_REVISIONS_LEVEL);
  for (let n = 1; n <= 257; n++) advance(state, 3 * n);
  t.equal(state.skippedRevisions.replicated.length, 256);
  t.strictSame(refused(state, 9), [1, 2, 3, 4, 5, 7, 8]);
});
