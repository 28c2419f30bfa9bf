import t from 'tap';
import { SavedStates } from '../../../lib/log/directory/saved-states.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { UndoneCommands, type UndoneCommandsDeps } from '../../../lib/node/repair/undone-commands.ts';
import { Status } from '../../../protocol/constants.ts';

t.test('equal commands of one entry each get a file, once the disk has room', async (t) => {
  const disk = new MemoryDisk();
  disk.mkdir('/data');
  const savedStates = new SavedStates(disk, '/data');
  const state = { appliedIndex: 7, revision: 0, timeMs: 0 };
  const undone = new UndoneCommands({
    state,
    environment: { savedStates },
    pageRepair: { undoneIndex: 7 },
    options: { logger: { error: () => undefined } },
  } as unknown as UndoneCommandsDeps);
  disk.capacityBytes = 0;
  // The entry is applied twice.
  for (state.revision of [1, 2, 1, 2]) undone.failed(Status.refused, Buffer.from('add one'), 0, 7);
  t.equal(savedStates.undonePaths().length, 0);
  disk.capacityBytes = 1 << 20;
  undone.write();
  t.equal(savedStates.undonePaths().length, 2);
});
