import { Readable } from 'node:stream';
import t from 'tap';
import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import { SavedStates } from '../../../lib/log/directory/saved-states.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { ReplicatedState } from '../../../lib/machine/sessions/replicated-state.ts';
import { Restoration } from '../../../lib/machine/sessions/restoration.ts';
import { UndoneCommands, type UndoneCommandsDeps } from '../../../lib/node/repair/undone-commands.ts';
import { Status } from '../../../protocol/constants.ts';

function start(disk = new MemoryDisk()) {
  if (!disk.exists('/data')) disk.mkdir('/data');
  const savedStates = new SavedStates(disk, '/data');
  const state = {
    pager: { failure: null },
    appliedIndex: 7,
    revision: 0,
    timeMs: 0,
    losses: { followsLostEntries: true },
  };
  const undone = new UndoneCommands({
    state,
    environment: { savedStates },
    log: { recovery: { lastIndex: 1000 } },
    pageRepair: { undoneIndex: 7 },
    options: { logger: { error: () => undefined } },
  } as unknown as UndoneCommandsDeps);
  const fail = (count: number, bytes: number): void => {
    for (state.revision = 1; state.revision <= count; state.revision++, state.appliedIndex++)
      undone.failed(Status.refused, Buffer.alloc(bytes, 'x'), 0, bytes);
  };
  return { disk, savedStates, state, undone, fail, explain: () => JSON.stringify(undone.findings()) };
}

t.test('commands that neither the disk nor the memory takes are counted', async (t) => {
  const { disk, savedStates, fail, explain } = start();
  disk.capacityBytes = 0;
  fail(20, 1 << 20);
  t.match(explain(), '20 commands of entries 7 to 26');
  disk.capacityBytes = 1 << 30;
  t.match(explain(), /9 commands of entries 18 to 26.*the commands in 11 files/);
  t.equal(start(disk).explain(), explain(), 'also after a restart');
  savedStates.removeAll();
  t.equal(explain(), '[]');
});

t.test('no snapshot drops a command of which the disk has no trace', async (t) => {
  const { disk, undone, fail, explain } = start();
  disk.capacityBytes = 0;
  fail(3, 20_000);
  t.throws(() => undone.beforeSnapshot());
  disk.capacityBytes = 8192;
  undone.beforeSnapshot();
  t.strictSame(disk.files(), ['/data/undone-7-9-unlisted-3.txt']);
  t.match(start(disk).explain(), '3 commands of entries 7 to 9');
  disk.capacityBytes = 1 << 20;
  t.notMatch(explain(), 'unlisted');
  t.equal(disk.files().length, 2);
});

t.test('a snapshot in a recovered log knows of the lost entries before it', async (t) => {
  for (const flags of [0, Restoration.skipsIds]) {
    const [old, state] = [new ReplicatedState(new StackMachine()), new ReplicatedState(new StackMachine())];
    const meta = { timeMs: 1, revision: 0 };
    old.applyRestoration({ ...meta, index: 1 }, Restoration.afterLoss);
    old.applyEmpty({ ...meta, index: 2 }, true);
    await state.restore(Readable.from(Array.from(old.snapshot().chunks(), (chunk) => Buffer.from(chunk))));
    t.ok(state.losses.followsLostEntries);
    state.applyRestoration({ ...meta, index: 3 }, flags | Restoration.lostEntries);
    t.notOk(state.losses.followsLostEntries);
  }
});

t.test('equal commands of one entry each get a file, once the disk has room', async (t) => {
  const { disk, savedStates, state, undone } = start();
  disk.capacityBytes = 0;
  // The entry is applied twice.
  for (state.revision of [1, 2, 1, 2]) undone.failed(Status.refused, Buffer.from('add one'), 0, 7);
  t.equal(savedStates.undonePaths().length, 0);
  disk.capacityBytes = 1 << 20;
  undone.write();
  t.equal(savedStates.undonePaths().length, 2);
});
