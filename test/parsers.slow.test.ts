/*
 * Every parser that reads text from outside, with seeded input that repeats a few of its own tokens. That is the shape
 * which makes a regular expression backtrack, or a loop start over.
 */
import t from './support/tap.ts';
import { Cron } from '../lib/data/queues/recurrence/cron.ts';
import { VOCABULARY } from '../lib/built-in/vocabulary.ts';
import { sessionSecret } from '../lib/server/access/browser-sessions.ts';
import { readIdentities } from '../lib/server/access/identities.ts';
import { formOf } from '../lib/server/routes/content-types.ts';
import { refuseStray } from '../lib/server/routes/request-fields.ts';
import { clientOf, networksOf, readProxyHeader } from '../lib/server/proxies.ts';
import { ConnectionCommands } from '../lib/server/resp/connection-commands.ts';
import { RespParser } from '../lib/server/resp/resp-parser.ts';
import { certificateNames } from '../lib/transport/certificates/certificate-names.ts';
import { checkOptions, text } from '../lib/util/check-options.ts';
import { parseAddress, splitAddresses } from '../protocol/address.ts';
import { encodeJsonText } from '../protocol/msgpack/json-reader.ts';
import { msgpackToJson } from '../protocol/msgpack/json-writer.ts';
import { skipValue } from '../protocol/msgpack/msgpack-scan.ts';
import { decodeValue } from '../protocol/msgpack/msgpack.ts';
import { randomFrom } from './support/random.ts';

interface Parser {
  readonly parse: (input: string) => unknown;
  /** How its inputs begin. */
  readonly heads: readonly string[];
  readonly tokens: readonly string[];
}

const bytesOf = (input: string): Buffer => Buffer.from(input, 'latin1');
const proxies = networksOf(['10.0.0.0/8'], 'proxyFrom');
const WORDS = [' ', '\t', '"', "'", '\\', '-', '--', '=', ':', '1', '.', 'y', ' y', ' --ttl 1ms', ' --y'];
const HEADER = [' ', ',', ';', '=', '"', '\\', '/', '*', '1', '.', ':', '[', ']', '%', 'y'];
const JSON_TOKENS = [
  '[',
  ']',
  '{"a":',
  '}',
  '1',
  ',',
  '1,',
  '"a":1,',
  '"',
  '\\u00e9',
  '\\',
  ' ',
  'e',
  '.',
  '-',
];
const MSGPACK = ['\x91', '\x81', '\xa1a', '\x01', '\xc0', '\xdc\xff\xff', '\xdd\0\0\xff\xff', '\xd4\x01\x01'];

function readResp(input: string): void {
  const parser = new RespParser(4 << 20);
  const bytes = bytesOf(input);
  for (let at = 0; at < bytes.length; at += 1000) {
    parser.add(bytes.subarray(at, at + 1000));
    while (parser.next()) parser.words();
  }
}

/** As a node does: only values that `skipValue` accepts are stored. */
function showAsJson(bytes: Buffer): void {
  const end = skipValue(bytes, 0, bytes.length);
  if (end > 0) msgpackToJson(bytes.subarray(0, end));
}

function greet(input: string): void {
  const connection = { calls: [], hasLogins: false, logIn: () => Promise.resolve(null), quit: () => {} };
  new ConnectionCommands(connection as never).answer('hello', input.split(' ').map(bytesOf));
}

const PARSERS: Record<string, Parser> = {
  'lines of commands': {
    parse: (input) => VOCABULARY.parseLine(bytesOf(input)),
    heads: ['push a ', 'queue push q a --', 'map put m k v --ttl ', 'map put m k v --if-lock ', 'list ', ''],
    tokens: WORDS,
  },
  RESP: {
    parse: readResp,
    heads: ['', '*65536\r\n', 'push '],
    tokens: [...WORDS, '$1\r\na\r\n', '*0\r\n', '\n'],
  },
  HELLO: { parse: greet, heads: ['hello 3'], tokens: [' setname a', ' auth a b'] },
  JSON: {
    parse: (input) => encodeJsonText(bytesOf(input)),
    heads: ['', '[', '{', '"', '1'],
    tokens: JSON_TOKENS,
  },
  msgpack: { parse: (input) => decodeValue(bytesOf(input)), heads: ['', '\xdc\x40\0'], tokens: MSGPACK },
  'msgpack as JSON': {
    parse: (input) => showAsJson(bytesOf(input)),
    heads: ['', '\xdc\x40\0'],
    tokens: MSGPACK,
  },
  cron: {
    parse: (input) => new Cron(input),
    heads: ['', '* * * * '],
    tokens: ['1', ',', '-', '/', '*', ' ', 'mon'],
  },
  addresses: {
    parse: (input) => splitAddresses(input).map((one) => parseAddress(one)),
    heads: ['a', '[', 'http://'],
    tokens: HEADER,
  },
  Accept: { parse: (input) => formOf(input, 'text'), heads: ['', 'text/plain;q='], tokens: HEADER },
  Cookie: { parse: (cookie) => sessionSecret({ cookie }, false), heads: [''], tokens: HEADER },
  'X-Forwarded-For': {
    parse: (input) => clientOf('10.0.0.1', { 'x-forwarded-for': input }, proxies),
    heads: ['', '::1%'],
    tokens: [...HEADER, '10.0.0.2,'],
  },
  Forwarded: {
    parse: (forwarded) => clientOf('10.0.0.1', { forwarded }, proxies),
    heads: ['', 'for='],
    tokens: [...HEADER, 'for='],
  },
  PROXY: {
    parse: (input) => readProxyHeader(bytesOf(input)),
    heads: ['PROXY ', 'PROXY TCP4 '],
    tokens: HEADER,
  },
  'names in certificates': { parse: certificateNames, heads: ['', 'URI:', 'DNS:"'], tokens: HEADER },
  'auth files': {
    parse: readIdentities,
    heads: ['{"', '{"users":{"a":{"'],
    tokens: [...JSON_TOKENS, 'y', '":1}', '":1}}}'],
  },
  'names of parameters': {
    parse: (name) => refuseStray(name, ['ttlMs', 'limit']),
    heads: ['', 'ttl'],
    tokens: WORDS,
  },
  'names of options': {
    parse: (name) => checkOptions({ [name]: 1 }, { dataDir: text }),
    heads: [''],
    tokens: WORDS,
  },
};

const N = 30_000;
const INPUTS = 25;

/** Returns the CPU time of a parse in milliseconds, and what it has thrown. */
function measure({ parse }: Parser, input: string): { ms: number; error: unknown } {
  const before = process.cpuUsage();
  let error: unknown;
  try {
    parse(input);
  } catch (thrown) {
    error = thrown;
  }
  const { user, system } = process.cpuUsage(before);
  return { ms: (user + system) / 1000, error };
}

for (const [name, parser] of Object.entries(PARSERS))
  t.test(`${name}: ten times the input takes about ten times the work`, async (t) => {
    const random = randomFrom(Number(process.env['PROPERTY_SEED'] ?? 1));
    const pick = (all: readonly string[]): string => all[random(all.length)]!;
    const faults: string[] = [];
    for (let i = 0; i < INPUTS; i++) {
      const [head, tail] = [pick(parser.heads), pick(parser.tokens)];
      const unit = pick(parser.tokens) + (random(2) === 0 ? '' : pick(parser.tokens));
      const inputOf = (length: number): string => head + unit.repeat(length / unit.length) + tail;
      const shape = JSON.stringify([head, unit, tail]);
      // Quadratic work takes a hundred times as long. The allowance and the repetition are for the garbage collector.
      const isLinear = (): boolean =>
        measure(parser, inputOf(10 * N)).ms < 30 * measure(parser, inputOf(N)).ms + 30;
      if (!isLinear() && !isLinear() && !isLinear()) faults.push(`${shape} takes too long`);
      const { error } = measure(parser, inputOf(N));
      if (/call stack|Cannot read|is not a function|is not iterable/.test(String(error)))
        faults.push(`${shape} crashes it: ${String(error)}`);
    }
    t.strictSame(faults, []);
  });

t.test('a word of megabytes is compared with no known name', async (t) => {
  const before = process.memoryUsage().rss;
  t.throws(() => VOCABULARY.parseLine(bytesOf(`queue push q a --${'y'.repeat(4_000_000)}`)), {
    code: 'MALFORMED',
  });
  t.ok(process.memoryUsage().rss - before < 100 << 20);
});
