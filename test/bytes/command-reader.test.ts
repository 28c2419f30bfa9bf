// @shares-process
import t from '../support/tap.ts';
import { CommandReader } from '../../lib/bytes/command-reader.ts';
import { MapOp, Maps } from '../../lib/data/maps/operations.ts';
import { encodeValue } from '../../protocol/msgpack/msgpack.ts';

function read(reader: CommandReader, how: 'command' | 'query', request: readonly unknown[]): number {
  const bytes = encodeValue(request);
  return reader[how](bytes, 0, bytes.length);
}

t.test(
  'a field that is left out holds nothing of an earlier command, not even of an invalid one',
  async (t) => {
    const reader = new CommandReader(Maps);
    const plain = [MapOp.put, 'map', 'key', 1];
    for (const between of [plain, [...plain, 5], [...plain, 5, 'no time'], [MapOp.delete, 'map', 'key', 5]]) {
      read(reader, 'command', plain);
      read(reader, 'command', between);
      t.equal(read(reader, 'command', plain), MapOp.put);
      t.has(reader.slot('ifRevision'), { isGiven: false, number: 0 });
    }
    t.equal(read(reader, 'command', plain.slice(0, 3)), -1);
    t.equal(read(reader, 'command', plain.slice(0, 3)), -1, 'a missing field is missed again');
  },
);

t.test('a text that is left out still follows the one before it', async (t) => {
  const reader = new CommandReader(Maps);
  const key = Buffer.alloc(1024);
  const prefix = reader.slot('prefix').copyTo(key, reader.slot('name').copyTo(key, 0));
  for (const name of ['a', 'longer', 'ab']) {
    read(reader, 'query', [MapOp.list, name]);
    t.has(prefix, { isGiven: false, start: name.length + 1, end: name.length + 1 });
  }
});
