// @shares-process
import t from '../../../support/tap.ts';
import { RefusalLists } from '../../../../lib/machine/sessions/refusal-lists.ts';
import { ImageShipper } from '../../../../lib/node/optional/backup/image-shipper.ts';
import type { LeaderTerm } from '../../../../lib/node/optional/backup/leader-term.ts';
import { systemRuntime } from '../../../../lib/util/runtime.ts';

t.test('a base that is due while the log is empty waits for an entry, and does not fail', async (t) => {
  const state = { appliedIndex: 3, refusals: new RefusalLists() };
  const watchers = new Set<() => void>();
  const leader = {
    repository: { with: () => null },
    proposeEmpty: () =>
      setImmediate(() => {
        state.appliedIndex++;
        for (const watcher of watchers) watcher();
      }),
    node: {
      state,
      holds: { stopsSending: () => false },
      services: { isBackupPartial: () => false },
      loop: {
        now: 0,
        runtime: systemRuntime,
        watch: watchers.add.bind(watchers),
        unwatch: watchers.delete.bind(watchers),
      },
      core: {
        prevIndex: 3,
        snapshotMetaAt(index: number): never {
          throw new Error(`taken at ${index}`);
        },
      },
    },
  } as unknown as LeaderTerm;
  const shipper = new ImageShipper(leader, null as never, { claim: 0, writer: 1 });
  await t.rejects(shipper.shipBase(new AbortController().signal, null as never), { message: 'taken at 4' });
});
