// @shares-process
import t from '../../support/tap.ts';
import { DestructiveCommands } from '../../../lib/restore/replay/destructive-commands.ts';
import { EntryKind } from '../../../lib/core/types.ts';
import { MergedKind } from '../../../lib/data/crdts/operations.ts';
import { encodeDrop, encodeRetire, encodeSettle } from '../../../lib/data/crdts/state/decisions.ts';
import { REPLICA_BYTES } from '../../../lib/data/crdts/state/replicas.ts';
import { encodeRecord } from '../../../lib/log/segments/log-record.ts';
import { bootstrapOf } from '../../../lib/node/options/options.ts';
import { encodeConfig } from '../../../protocol/peer/config-codec.ts';

await t.test('of the decisions about CRDTs, only drops are listed, and each once', async (t) => {
  const decisions = [
    encodeRetire(new Uint8Array(REPLICA_BYTES), 1),
    encodeDrop(MergedKind.counter, 'likes'),
    encodeSettle(2),
  ].map((what, i) => ({ number: i + 1, what }));
  const first = bootstrapOf([{ id: 1, peerAddress: '127.0.0.1:1' }]);
  const commands = await DestructiveCommands.load();
  for (const index of [1, 2, 3]) {
    const config = encodeConfig({ ...first, decisions: decisions.slice(0, index) });
    commands.read(encodeRecord(EntryKind.config, 1, index, 0, config));
  }
  t.strictSame(
    commands.found.map(({ index, command }) => [index, command]),
    [[2, 'drop of the CRDT counter likes']],
  );
});
