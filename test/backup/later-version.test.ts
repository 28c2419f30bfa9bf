// @shares-process
// The data of a later version is not reported as damaged.
import t from '../support/tap.ts';
import { builtInMachine } from '../../lib/built-in/machine.ts';
import { ENGINE_LEVEL, engineFeature } from '../../lib/machine/features.ts';
import { describeState } from '../../lib/machine/sessions/state-snapshot.ts';
import { readBlocks, writeBlocks } from '../../lib/machine/shared/snapshot-stream.ts';
import { PastState } from '../../lib/restore/replay/past-state.ts';
import { PagedDisk } from '../bytes/paging/paged-disk.ts';
import { chunked, collect } from '../machine/support/run-machine.ts';
import { fresh } from '../machine/support/state-calls.ts';

const LATER = { code: 'INCOMPATIBLE_VERSION', message: /later version of Cordwood.*Upgrade this/ };
const DAMAGED = { code: 'SNAPSHOT_DAMAGED' };

/** Returns a snapshot with correct checksums, of which this version can read only the head. */
async function unreadable(level: number, format?: number): Promise<AsyncIterable<Uint8Array>> {
  const state = fresh();
  state.applyConfig({ index: 1, timeMs: 0 }, [engineFeature(level)]);
  const pieces = [];
  for await (const piece of readBlocks(chunked(collect(state.snapshot())))) pieces.push(Buffer.from(piece));
  const bytes = Buffer.concat(pieces);
  bytes.fill(0xee, 4 + bytes.readUInt32LE(0));
  if (format !== undefined) bytes.writeUInt32LE(format, 8);
  return chunked(Buffer.concat(Array.from(writeBlocks([bytes]), (block) => Buffer.from(block))));
}

t.test('the level and the format of a snapshot are checked before its content', async (t) => {
  await t.rejects(fresh().restore(await unreadable(ENGINE_LEVEL + 1)), LATER);
  await t.rejects(describeState(await unreadable(ENGINE_LEVEL, 99)), LATER);
  await t.rejects(fresh().restore(await unreadable(ENGINE_LEVEL)), DAMAGED);
});

t.test('export and restore check the features of a backup before its content', async (t) => {
  for (const [features, error] of [
    [[engineFeature(ENGINE_LEVEL + 1)], LATER],
    [['map', 'map.level:99'], LATER],
    [['level:99'], LATER],
    [['map', 'map.level:3', 'invoices', 'invoices.level:99'], DAMAGED],
  ] as const) {
    const past = new PastState({ pages: new PagedDisk().device, close: () => Promise.resolve() });
    const backup = {
      machine: builtInMachine().name,
      features,
      hasAnswers: false,
      bytes: 100,
      content: () => chunked(Buffer.alloc(100, 0xee)),
      entries: () => [],
    };
    await t.rejects(past.load(backup), error, features.join());
    await past.close();
  }
});
