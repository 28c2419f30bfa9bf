// @shares-process
import t from '../../support/tap.ts';
import { RespParser, MAX_LINE_BYTES, MAX_WORDS } from '../../../lib/server/resp/resp-parser.ts';
import fc from '../../support/fast-check.ts';
import { encode } from './support/resp-client.ts';

function read(...chunks: (string | Uint8Array)[]): string[][] {
  const reader = new RespParser(1 << 20);
  const commands: string[][] = [];
  for (const chunk of chunks) {
    reader.add(Buffer.from(chunk));
    while (reader.next()) commands.push(reader.words().map((word) => Buffer.from(word).toString('latin1')));
    reader.trim();
  }
  return commands;
}

t.test('commands are the same however the bytes are cut', async (t) => {
  const word = fc.uint8Array({ maxLength: 300 }).map((bytes) => Buffer.from(bytes));
  const commands = fc.array(fc.oneof(fc.array(word, { minLength: 1, maxLength: 5 }), fc.constant(null)));
  await fc.assert(
    fc.property(commands, fc.array(fc.integer({ min: 1, max: 90 }), { minLength: 1 }), (given, sizes) => {
      const bytes = Buffer.concat(given.map((one) => (one ? encode(...one) : Buffer.from('\r\ntop a\n'))));
      const chunks = [];
      for (let at = 0, i = 0; at < bytes.length; at += sizes[i++ % sizes.length]!)
        chunks.push(bytes.subarray(at, at + sizes[i % sizes.length]!));
      const wanted = given.map((one) => one?.map((each) => each.toString('latin1')) ?? ['top', 'a']);
      return JSON.stringify(read(...chunks)) === JSON.stringify(wanted);
    }),
    { numRuns: 200 },
  );
  t.pass('they are');
});

t.test('a repeat is a whole command with the same bytes', async (t) => {
  const parser = new RespParser(1 << 20);
  const pop = encode('LPOP', 'a');
  parser.add(Buffer.concat([pop, pop, pop, pop, encode('LPOP', 'b'), pop, pop.subarray(0, -1)]));
  parser.next();
  t.strictSame(
    [-1, 0, 1, 9, 9].map((max) => parser.skipRepeats(max)),
    [0, 0, 1, 2, 0],
  );
  parser.next();
  t.strictSame([parser.words(), parser.found], [['LPOP', 'b'], 5]);
  parser.next();
  t.equal(parser.skipRepeats(9), 0, 'an incomplete command');
  parser.add(Buffer.concat([pop.subarray(-1), pop]));
  t.equal(parser.skipRepeats(9), 0, 'the bytes of the command are gone');
  parser.next();
  t.equal(parser.skipRepeats(9), 1);
});

t.test('typed lines are split as Redis splits them', async (t) => {
  t.strictSame(read(`  push\t"a b"  'it\\'s {"x":1}' "\\x41\\n\\"" "" "don't" \r\n`), [
    ['push', 'a b', `it's {"x":1}`, 'A\n"', '', "don't"],
  ]);
  t.strictSame(read(`LPUSH k name="a b" n='c d' 'e\\f'\n`), [['LPUSH', 'k', 'name=a b', 'n=c d', 'e\\f']]);
  t.strictSame(read('\r\n \n*0\r\nping\n'), [['ping']], 'empty commands are skipped');
});

t.test('what cannot be read is refused before it has arrived', async (t) => {
  for (const [text, code] of [
    ['push "a\n', 'PROTOCOL_ERROR'],
    ['push "a"b\n', 'PROTOCOL_ERROR'],
    ["push k don't\n", 'PROTOCOL_ERROR'],
    ['push k {"a":1}\n', 'PROTOCOL_ERROR'],
    ['push / HTTP/1.1\r\n', 'PROTOCOL_ERROR'],
    ['Host: localhost\r\n', 'PROTOCOL_ERROR'],
    ['*1\r\n:1\r\n', 'PROTOCOL_ERROR'],
    ['*1\r\n$-1\r\n', 'PROTOCOL_ERROR'],
    ['*1\r\n$1\r\nab\r\n', 'PROTOCOL_ERROR'],
    [`*${'1'.repeat(30)}`, 'PROTOCOL_ERROR'],
    [`*${MAX_WORDS + 1}\r\n`, 'TOO_LARGE'],
    ['*1\r\n$2000000\r\n', 'TOO_LARGE'],
    ['a'.repeat(MAX_LINE_BYTES + 1), 'TOO_LARGE'],
  ] as const)
    t.throws(() => read(text), { code }, JSON.stringify(text.slice(0, 30)));
});
