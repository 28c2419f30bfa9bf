// @shares-process
import t from '../../support/tap.ts';
import { DestructiveCommands } from '../../../lib/restore/replay/destructive-commands.ts';
import { EntryKind } from '../../../lib/core/types.ts';
import { MergedKind } from '../../../lib/data/crdts/operations.ts';
import { encodeDrop, encodeRetire, encodeSettle } from '../../../lib/data/crdts/state/decisions.ts';
import { REPLICA_BYTES } from '../../../lib/data/crdts/state/replicas.ts';
import { encodeRecord } from '../../../lib/log/segments/log-record.ts';
import { bootstrapOf } from '../../../lib/node/0-base/options/options.ts';
import { MapOp } from '../../../lib/data/maps/operations.ts';
import { NamespaceOp } from '../../../lib/data/namespaces/operations.ts';
import { QueueOp, Queues } from '../../../lib/data/queues/operations.ts';
import { TransactionOp } from '../../../lib/data/transactions/operations.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeCommand, setDistance } from '../../../protocol/client/client-codec.ts';
import { encodeKeyedCommand } from '../../protocol/support/request-frames.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { namespacePrefix } from '../../../protocol/namespaces.ts';
import type { Fields } from '../../../protocol/operations/operation.ts';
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

await t.test('a command is a duplicate only if the cluster would not apply it again', async (t) => {
  const drop = Buffer.concat([namespacePrefix('shop'), encodeValue([QueueOp.drop, 'pay'])]);
  const clears = encodeValue([TransactionOp.commit, [], ['a', 'b'].map((name) => [MapOp.clearAtOnce, name])]);
  const numbered =
    (session: number, seq: number, body: Uint8Array = drop) =>
    (out: ByteWriter) =>
      encodeCommand(out, 1, session, seq, 0, body);
  const keyed = (key: string) => (out: ByteWriter) => encodeKeyedCommand(out, 1, Buffer.from(key), drop);
  const listed = async (
    frames: readonly ((out: ByteWriter) => void)[],
    pauseMs = 1,
    level = 5,
  ): Promise<string> => {
    const commands = await DestructiveCommands.load();
    commands.beginAfter({
      ...bootstrapOf([{ id: 1, peerAddress: '127.0.0.1:1' }]),
      features: [`engine-level:${level}`],
    });
    for (const [i, write] of frames.entries()) {
      const out = new ByteWriter(256);
      write(out);
      commands.read(encodeRecord(EntryKind.batch, 1, i + 1, i * pauseMs, out.take()));
    }
    return commands.found.map(({ duplicates = [], undo }) => [undo, ...duplicates].join('=')).join(' ');
  };
  t.equal(await listed([numbered(7, 1), numbered(7, 2), numbered(8, 1), numbered(7, 1)]), '1=4 2 3');
  t.equal(await listed([numbered(0, 0), numbered(0, 0)]), '1 2');
  t.equal(await listed([numbered(7, 1, clears), numbered(7, 1, clears)]), '1.1=2.1 1.2=2.2');
  const ordered = (seq: number) => (out: ByteWriter) => {
    encodeCommand(out, 1, 7, seq, seq - 1, seq === 3 ? drop : encodeValue([0]));
    setDistance(out.view, 0, 1);
  };
  t.equal(await listed([1, 3, 3, 2, 3, 3].map(ordered)), '5=6', 'early copies did not run');
  t.equal(await listed([1, 2, 3, 2, 3].map(ordered)), '3=5');
  t.equal(await listed([keyed('a'), keyed('b'), keyed('a')]), '1=3 2');
  t.equal(await listed([keyed('a'), keyed('a')], 25 * 3_600_000), '1 2');
  const flood = (out: ByteWriter): void => {
    for (let n = 0; n < 100_000; n++) encodeKeyedCommand(out, 1, Buffer.from(`${n}`), Uint8Array.of(0x91, 0));
  };
  t.equal(await listed([keyed('a'), flood, keyed('a')], 1, 5), '1 3');
  t.equal(await listed([keyed('a'), flood, keyed('a')], 1, 6), '1=3');
  t.equal(await listed([keyed('a'), flood, keyed('a')], 150_000, 6), '1 3');
  t.equal(
    await listed([keyed('a'), numbered(7, 1, encodeValue([NamespaceOp.drop, 'shop'])), keyed('a')]),
    '1 2 3',
  );
});

await t.test('a deletion whose selector the cluster has refused is not listed', async (t) => {
  const discard = (fields: Fields): Uint8Array =>
    encodeValue([QueueOp.discard, ...Queues.discard.sends.map(({ name }) => fields[name] ?? null)]);
  const commands = await DestructiveCommands.load();
  for (const [i, body] of [
    encodeValue([MapOp.clear, 'm', '']),
    encodeValue([MapOp.clearAtOnce, 'm', 5]),
    discard({ name: 'q', group: '' }),
    discard({ name: 'q', group: 'g'.repeat(256) }),
    discard({ name: 'q', id: '5' }),
    encodeValue([MapOp.clear, 'all', null]),
    encodeValue([MapOp.clear, 'some', 'a']),
    discard({ name: 'all' }),
    discard({ name: 'some', group: 'g'.repeat(255) }),
    discard({ name: 'one', id: 5 }),
  ].entries()) {
    const out = new ByteWriter(256);
    encodeCommand(out, 1, 0, 0, 0, body);
    commands.read(encodeRecord(EntryKind.batch, 1, i + 1, 0, out.take()));
  }
  t.strictSame(
    commands.found.map(({ command }) => command),
    ['map clear all', 'map clear some a', 'queue discard all', 'queue discard some', 'queue discard one 5'],
  );
});
