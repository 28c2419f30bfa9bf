// @shares-process
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { Readable } from 'node:stream';
import t from '../../support/tap.ts';
import { formatLine, type Line, MAX_LINE_BYTES, parseLine } from '../../../lib/restore/export/line-format.ts';
import { readLines } from '../../../lib/restore/export/read-lines.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import fc from '../../support/fast-check.ts';
import { root } from '../../support/root.ts';
import { savedText } from '../../support/saved-text.ts';
import { anyValue } from '../support/any-value.ts';

const lineOf = (value: Uint8Array): string => formatLine({ type: 'stack', name: 's', value });
const lineWith = (json: string): string => `{"type":"stack","name":"s","value":${json}}\n`;
const valueIn = (line: string): Buffer => parseLine(Buffer.from(line))['value'] as Buffer;

async function linesIn(chunks: Iterable<Buffer>): Promise<[number, Line][]> {
  const lines: [number, Line][] = [];
  await readLines(Readable.from(chunks), (line, number) => void lines.push([number, line]));
  return lines;
}

t.test('every value survives, also if a JSON tool rewrites the line', async (t) => {
  const survives = (value: Uint8Array): boolean =>
    [lineOf(value), JSON.stringify(JSON.parse(lineOf(value)))].every((line) => valueIn(line).equals(value));
  await t.resolves(fc.assert(fc.property(anyValue, survives), { numRuns: 3000 }));
  t.ok(survives(Buffer.from(`${'8101'.repeat(64)}d40700`, 'hex')), 'the deepest value');
});

t.test('ordinary values are ordinary JSON, and tags are as documented', async (t) => {
  const value = { 7: null, $ref: { $ref: 'é' }, list: [1.5, -3, true, 2 ** 53 - 1], $bin: '' };
  t.equal(lineOf(encodeValue(value)), lineWith(JSON.stringify(value)));
  const examples = [
    ...readFileSync(path.join(root, 'docs/export.md'), 'utf8').matchAll(/\| `(\{"\$.*)` \|/g),
  ];
  t.equal(examples.length, 9);
  t.equal(lineOf(valueIn(lineWith('{"$date":"2030-01-31 10:00+0100"}'))), lineWith(examples[1]![1]!));
  for (const [, json] of examples) t.equal(lineOf(valueIn(lineWith(json!))), lineWith(json!));
});

t.test('an invalid tag is refused', async (t) => {
  for (const json of [
    '{"$bin":"not base64"}',
    '{"$date":"2030-02-30T00:00Z"}',
    '{"$date":"2030-01-01T00:00"}',
    '{"$int":"18446744073709551616"}',
    '{"$float":""}',
    '{"$ext":[128,""]}',
    '{"$map":[[1]]}',
    '{"$msgpack":"AQE="}',
    '['.repeat(65) + ']'.repeat(65),
  ])
    t.throws(() => valueIn(lineWith(json)), { code: 'MALFORMED' }, json);
});

t.test('the encoding of a file and the size of its chunks do not matter', async (t) => {
  const text = `\n${lineWith('"é😀"')} \t\n${lineWith('2').trim()}`;
  const expected = [2, 4].map((number, i) => [
    number,
    { type: 'stack', name: 's', value: Buffer.from(encodeValue(['é😀', 2][i])) },
  ]);
  for (const [how, save] of Object.entries(savedText))
    t.strictSame(await linesIn(Array.from(save(text), (byte) => Buffer.of(byte))), expected, how);
});

t.test('an export that is cut at any byte is refused', async (t) => {
  const whole = Buffer.from(`{"type":"header","version":1}\n${lineWith('12')}{"type":"end","lines":1}`);
  t.equal((await linesIn([whole])).length, 1);
  for (let end = 0; end < whole.length; end++) {
    const cut = whole.subarray(0, end);
    await t.rejects(linesIn([cut]), {
      message: new RegExp(`^line ${cut.toString().trim().split('\n').length}: `),
    });
  }
});

t.test('an endless line is refused at the limit', async (t) => {
  const chunk = Buffer.alloc(1 << 20, '[');
  function* endless(): Generator<Buffer> {
    for (let bytes = 0; bytes < 2 * MAX_LINE_BYTES; bytes += chunk.length) yield chunk;
    throw new Error('read too far');
  }
  await t.rejects(linesIn(endless()), { code: 'TOO_LARGE', message: /^line 1: .* 32 MiB/ });
});
