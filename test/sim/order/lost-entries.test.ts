// @shares-process
// `recover` and a backup of a damaged directory replay a log with holes, in which predecessors are missing.
import t from '../../support/tap.ts';
import { EntryKind } from '../../../lib/core/types.ts';
import { SalvagedLog } from '../../../lib/log/directory/salvage-log.ts';
import { OrderBridge } from '../../../lib/log/repair/order-bridge.ts';
import { encodeRecord } from '../../../lib/log/segments/log-record.ts';
import { ORDER_LEVEL } from '../../../lib/machine/engine-levels.ts';
import { engineFeature } from '../../../lib/machine/features.ts';
import { standInsFor } from '../../../lib/restore/recover/lost-entries.ts';
import { framesOf } from '../../../lib/restore/replay/logged-commands.ts';
import { frameSeq } from '../../../protocol/client/client-codec.ts';
import { Kind } from '../../../protocol/constants.ts';
import { recordsIn, recordTimeMs } from '../../../protocol/record.ts';
import { frame } from '../../machine/support/run-machine.ts';
import { fresh, push, sizeOf } from '../../machine/support/state-calls.ts';
import { entriesOnDisk, spoilBody } from '../support/log-rot.ts';
import { SimulatedCluster, stacksOnly } from '../../support/cluster/simulated-cluster.ts';

/** Returns the sequence numbers of the pushes that run, in their order. */
function replay(records: Uint8Array): number[] {
  const state = fresh();
  state.applyConfig({ index: 1, timeMs: 0 }, [engineFeature(ORDER_LEVEL)]);
  const ran: number[] = [];
  for (const at of recordsIn(records))
    for (const bytes of framesOf(records, at)) {
      const meta = { index: state.appliedIndex + 1, timeMs: recordTimeMs(records, at) };
      state.applyBatch(bytes, 0, bytes.length, meta, []);
      if (sizeOf(state) === ran.length + 1) ran.push(frameSeq(bytes, 0));
    }
  return ran;
}

t.test('a lost entry costs a pipelining client only the writes in that entry', async (t) => {
  const options = { snapshotLogBytes: 1 << 20 };
  const simulation = await SimulatedCluster.start({ nodes: 1, machine: stacksOnly, options });
  const [client, node] = [simulation.client(), simulation.leader!];
  const pushes = [];
  for (; pushes.length < 200; await simulation.run(0.25)) pushes.push(client.stack('s').push(0));
  await simulation.until('all answers', () => client.outstanding === 0, 5000);
  const all = await Promise.all(pushes);
  await client.close();
  node.crash(false);

  const entry = [...entriesOnDisk(node).values()].at(-8)!;
  const { disk } = node.storage;
  const lost = Array.from(framesOf(disk.content(entry.file), entry.offset), (bytes) => frameSeq(bytes, 0));
  spoilBody(node, entry);
  const log = new SalvagedLog(disk, 'data');
  const end = { first: log.lastIndex + 1, last: log.lastIndex, bytes: new Uint8Array(0) };
  const slices = log.beginning(log.hardState, end, standInsFor(log)).entries();
  t.not(lost.length, 0);
  t.strictSame(
    replay(Buffer.concat(Array.from(slices, ({ bytes }) => bytes))),
    all.filter((seq) => !lost.includes(seq)),
  );
});

/** Each frame is `seq<predecessor/lowest`. */
const logs: Record<string, [afterLoss: string, ran: number[]]> = {
  'a chain continues': ['5<4/1 6<5/2 7<6/6', [5, 6, 7]],
  'early copies wait for the rewind': ['5<4/4 6<5/4 4<3/4 5<4/4 6<5/4', [4, 5, 6]],
  'a command that is not resent still runs': ['5<4/4 4<3/4 6<4/4', [5, 4, 6]],
  'a stale copy comes first': ['2<1/1 5<4/3 6<5/3', [2, 5, 6]],
  'a stale copy comes later': ['5<4/3 6<5/3 2<1/1 7<6/5 8<7/5', [5, 6, 7, 8]],
  'a later refusal stands': ['5<4/1 6<5/6 8<7/7 9<8/9', [5, 6, 9]],
  'a second loss': ['5<4/1 6<5/6 lost 8<7/7', [5, 6, 8]],
};

for (const [name, [afterLoss, ran]] of Object.entries(logs))
  t.test(`after a loss: ${name}`, async (t) => {
    const entryOf = (body: Uint8Array): Uint8Array => encodeRecord(EntryKind.batch, 1, 1, 0, body);
    const entries = afterLoss.split(' ').map((text) => {
      const [seq, before, lowest] = text.split(/[</]/).map(Number) as [number, number, number];
      return text === 'lost'
        ? null
        : entryOf(frame({ ...push(1, seq, 0, seq - lowest), distance: seq - before }));
    });
    const records = entries.filter((entry) => entry !== null);
    const bridge = new OrderBridge(records);
    for (const entry of entries)
      if (entry === null) bridge.noteLoss();
      else bridge.repair(entry);
    t.strictSame(replay(Buffer.concat([entryOf(frame({ kind: Kind.openSession })), ...records])), ran);
  });
