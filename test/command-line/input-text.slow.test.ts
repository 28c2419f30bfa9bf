import { PassThrough, Readable } from 'node:stream';
import t from '../support/tap.ts';
import { inUtf8, readValues } from '../../lib/command-line/input.ts';
import { VOCABULARY } from '../../lib/built-in/vocabulary.ts';
import { decodeValue, encodeValue } from '../../protocol/msgpack/msgpack.ts';

const utf16be = (text: string): Buffer => Buffer.from(text, 'utf16le').swap16();
const marked = {
  'UTF-8 with a mark': (text: string) => Buffer.from(`\ufeff${text}`),
  'UTF-16': (text: string) => Buffer.from(`\ufeff${text}`, 'utf16le'),
  'UTF-16, big end first': (text: string) => utf16be(`\ufeff${text}`),
};

/** What a push of `-` stores when `input` is on stdin, and what it says. */
async function pushed(input: Buffer, json: boolean): Promise<{ value: unknown; said: string }> {
  const stdin = Object.getOwnPropertyDescriptor(process, 'stdin')!;
  const { write } = process.stderr;
  let said = '';
  Object.defineProperty(process, 'stdin', { value: new PassThrough().end(input), configurable: true });
  process.stderr.write = (text: string) => (said += text) !== '';
  try {
    return { value: decodeValue((await readValues(['-'], json))[0]!), said };
  } finally {
    process.stderr.write = write;
    Object.defineProperty(process, 'stdin', stdin);
  }
}

t.test('JSON in any marked encoding is read alike, and text loses the mark of UTF-8', async (t) => {
  t.strictSame(await pushed(Buffer.from('\ufeffgrößer\r\n'), false), { value: 'größer\r\n', said: '' });
  for (const [name, encode] of Object.entries(marked)) {
    const json = encode('\r\n  {\r\n  "id": "größer 🪵" \r\n}  \r\n\r\n');
    t.strictSame(await pushed(json, true), { value: { id: 'größer 🪵' }, said: '' }, name);
  }
});

t.test('the encoding of text in an old code page is not guessed, and the line is named', async (t) => {
  const text = Buffer.from('{"a": 1,\n"name": "größer"}\n', 'latin1');
  await t.rejects(pushed(text, true), {
    name: 'UsageError',
    message: /line 2 of the value is not UTF-8.*iconv/,
  });
  // As text it keeps its bytes.
  const { value, said } = await pushed(text, false);
  t.strictSame(value, new Uint8Array(text));
  t.match(said, /warning: stdin is not UTF-8, and is stored as bytes/);
  await t.rejects(pushed(Buffer.from('{"a": 1,\n"b": x}'), true), { message: /line 2, byte 6/ });
});

t.test('data that is not text stays unchanged', async (t) => {
  for (const hex of ['fffe61626364', 'feff6162', 'efbbbfff', 'fffe0001ff', '89504e470d0a1a0aff'])
    t.strictSame(
      (await pushed(Buffer.from(hex, 'hex'), false)).value,
      new Uint8Array(Buffer.from(hex, 'hex')),
    );
});

t.test('lines in invalid or unmarked UTF-16 are refused', async (t) => {
  const read = (bytes: Buffer): Promise<unknown> => Readable.from(inUtf8(Readable.from([bytes]))).toArray();
  await t.rejects(read(utf16be('push a b\n')), { code: 'MALFORMED', message: /without a byte order mark/ });
  await t.rejects(read(utf16be('\ufeffpush a \ud800\n')), { code: 'MALFORMED', message: /not valid UTF-16/ });
});

t.test('commands may arrive in any pieces', async (t) => {
  const text = 'push jobs größer 🪵\r\npop jobs\r\n';
  const forms = { ...marked, 'UTF-8': Buffer.from };
  for (const [name, encode] of Object.entries(forms)) {
    const bytes = encode(text);
    for (const size of [1, 2, 3, 5, 1000]) {
      const pieces: Buffer[] = [];
      for (let at = 0; at < bytes.length; at += size) pieces.push(bytes.subarray(at, at + size));
      const read: Buffer[] = [];
      for await (const piece of inUtf8(Readable.from(pieces))) read.push(piece);
      t.equal(Buffer.concat(read).toString(), text, `${name} by ${size}`);
    }
  }
});

t.test('a line may be indented, and end with spaces that have no meaning', (t) => {
  const parse = (line: string): unknown => {
    const request = VOCABULARY.parseLine(Buffer.from(line));
    return request && { op: request.operation.name, ...request.fields };
  };
  for (const line of ['pop jobs', '  pop jobs', '\tpop\tjobs', 'pop   jobs  ', 'POP jobs'])
    t.strictSame(parse(line), { op: 'pop', name: 'jobs' }, JSON.stringify(line));
  t.strictSame(
    parse('  push jobs  a b  '),
    { op: 'push', name: 'jobs', value: Buffer.from(encodeValue(' a b  ')) },
    'a value is kept whole',
  );
  t.strictSame(parse('push jobs a\rb'), {
    op: 'push',
    name: 'jobs',
    value: Buffer.from(encodeValue('a\rb')),
  });
  t.end();
});
