// Pipelining may change only how long a script takes: neither its replies nor what it leaves behind.
import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import { Redis } from 'ioredis';
import t from '../support/tap.ts';
import { converse } from '../../bin/nc/converse.ts';
import { VOCABULARY } from '../../lib/built-in/vocabulary.ts';
import { Client } from '../../lib/index.ts';
import type { Syntax } from '../../lib/operations/words.ts';
import { startServer } from '../../lib/server.ts';
import { startTestNode } from '../../lib/testing/test-node.ts';
import type { Field } from '../../protocol/operations/fields.ts';
import { Random } from '../support/random.ts';

const SEED = Number(process.env['PROPERTY_SEED'] ?? 1);
const NAMES = ['a', 'a', 'a', 'b'];
/** More than one piece of `map clear`, which deletes the keys that the scripts use last. */
const FILLER = Array.from({ length: 1_200 }, (_, i) => `${i}`);
/** Without these, a command is malformed, or its effect depends on a random value or a short timer. */
const ALWAYS_GIVEN = /^(locks acquire owner|workflow start id|queue schedule everyMs|queue fail final)$/;
/** Options that need a special form, exclude others, or make the outcome depend on revisions or on the clock. */
const NEVER_GIVEN = /^(if[A-Z].*|conditions|steps|cron|tz|traceparent|token|after|runAtMs|jitterPercent)$/;

/** The clock decides the order of this list: the newest run is first, but runs of the same millisecond are sorted by ID. */
const listsRuns = (words: readonly string[]): boolean => words[0] === 'workflow' && words[1] === 'runs';

function wordFor(field: Field, { words }: Syntax, random: Random): string {
  const [name, key] = [random.pick(NAMES), random.pick(NAMES)];
  const value = `v${random.below(1_000)}`;
  if (field.choices !== undefined) return random.pick(field.choices);
  if (field.type === 'value') return value;
  if (field.type === 'time') return field.name === 'waitMs' ? '1ms' : '1h';
  if (field.type === 'integer') return String(Math.max(field.min, 1 + random.below(3)));
  if (field.type !== 'data') return name;
  return JSON.stringify([
    words[0] === 'map' ? { map: name, key, value } : { op: 'maps.put', name, key, value },
  ]);
}

function commandOf(syntax: Syntax, random: Random): string[] {
  // The clock decides how many commands a wait for a lock sends, and each one raises the revision.
  const isGiven = ({ name }: Field): boolean =>
    ALWAYS_GIVEN.test([...syntax.words, name].join(' ')) ||
    /^(leaseMs|ttlMs)$/.test(name) ||
    (!NEVER_GIVEN.test(name) &&
      !(syntax.words[0] === 'locks' && name === 'waitMs') &&
      !(listsRuns(syntax.words) && name === 'limit') &&
      random.below(2 + 2 * syntax.options.size) === 0);
  const words = [...syntax.words];
  for (const { field, isRequired } of syntax.args) {
    if (!isRequired && !isGiven(field)) break;
    words.push(wordFor(field, syntax, random));
  }
  for (const [flag, field] of syntax.options)
    if (isGiven(field)) words.push(flag, ...(field.type === 'flag' ? [] : [wordFor(field, syntax, random)]));
  if (syntax.operation.right === 'write' && random.below(3) === 0)
    words.push('--idempotency-key', `k${random.below(2 ** 30)}`);
  return words;
}

/** Every declared command, each followed by writes that could overtake it, and by a read of the same data type. */
function scriptOf(random: Random): string[][] {
  const typeOf = ({ operation }: Syntax): string => operation.table.keeps.replace('transactions', 'maps');
  const shuffled = VOCABULARY.commands
    .map((syntax) => ({ syntax, place: random.next() }))
    .sort((a, b) => a.place - b.place);
  return shuffled.flatMap(({ syntax }) => {
    const related = (right: string): Syntax =>
      random.pick(
        VOCABULARY.commands.filter((one) => typeOf(one) === typeOf(syntax) && one.operation.right === right),
      );
    return [syntax, related('write'), related('write'), related('read')].map((one) => commandOf(one, random));
  });
}

const STATE = ['a', 'b']
  .flatMap((name) => [
    `pop ${name} --count 1000`,
    `map list ${name} --values`,
    `counter get ${name}`,
    `locks holders ${name}`,
    `queue status ${name}`,
    ...['waiting', 'delayed', 'taken', 'failed'].map((state) => `queue jobs ${name} ${state}`),
    `queue schedules ${name}`,
    `merged value ${name}`,
    `merged members ${name}`,
    `merged entries ${name}`,
    `workflow runs ${name}`,
  ])
  .map((line) => line.split(' '));

/** Times differ between runs, and so do the random IDs in cursors. */
const withoutTimes = (json: string): string =>
  json
    .replace(/[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}/g, 'ID')
    .replace(/\b\d{7,}\b|(?<="(?:oldestWaiting|duration)Ms".)\d+|\d{4}-\d\d-\d\dT[\d:.]+Z/g, '0');

function withoutClock(replies: string[], script: string[][]): string[] {
  return replies.map(withoutTimes).map((reply, i) => {
    if (!listsRuns(script[i]!)) return reply;
    const parsed = JSON.parse(reply) as unknown[] | { runs?: unknown[] };
    const runs = Array.isArray(parsed) ? parsed : parsed.runs;
    runs?.sort((a, b) => JSON.stringify(a).localeCompare(JSON.stringify(b)));
    return JSON.stringify(parsed);
  });
}

type Runner = (address: string, script: string[][]) => Promise<string[]>;

const overNc =
  (window: number): Runner =>
  async (address, script) => {
    const client = await Client.connect({ addresses: [address] });
    const output = new PassThrough();
    const replies = text(output);
    const input = new PassThrough().end(
      script.map((words) => `${words.join(' ').replaceAll('"', '\\"')}\n`).join(''),
    );
    await converse(client, input, output, { timeout: 60_000, window, json: true, shell: true }, false);
    output.end();
    await client.close();
    return (await replies).trimEnd().split('\n');
  };

const overResp =
  (isPipelined: boolean): Runner =>
  async (address, script) => {
    const redis = new Redis(`redis://${address}`);
    const replies: Promise<string>[] = [];
    for (const words of script) {
      // Redis has other commands of these names.
      const [name, ...args] = /^(move|rename|exists)$/.test(words[0]!) ? ['stack', ...words] : words;
      replies.push(
        redis
          .call(name!, ...args)
          .then(JSON.stringify, (error: unknown) =>
            JSON.stringify({ error: { code: (error as Error).message.split(' ')[0] } }),
          ),
      );
      if (!isPipelined) await replies.at(-1);
    }
    return Promise.all(replies).finally(() => redis.disconnect());
  };

async function outcomeOf(run: Runner, script: string[][]): Promise<{ replies: string[]; state: string[] }> {
  const { node, client, close } = await startTestNode({ now: Date.UTC(2030, 0, 1) });
  const server = await startServer({ node, listen: { port: 0 }, limits: { commandTimeoutMs: 60_000 } });
  try {
    await Promise.all(['a', 'b'].flatMap((name) => FILLER.map((key) => client.map(name).put(key, 0))));
    const replies = withoutClock(await run(server.address, script), script);
    return { replies, state: withoutClock(await overNc(1)(server.address, STATE), STATE) };
  } finally {
    await server.close();
    await close();
  }
}

const KNOWN_RACES = [
  'map clear a --all',
  'map put a a kept',
  'transaction [{"op":"maps.put","name":"b","key":"a","value":"first"}] --idempotency-key once',
  'map put b a second',
  'pop a --wait 50ms',
  'push a late',
].map((line) => line.split(' '));

const scripts = [KNOWN_RACES, ...[0, 1, 2].map((i) => scriptOf(new Random(3 * SEED + i)))];
for (const [number, script] of scripts.entries())
  t.test(`script ${number} has the same outcome with and without pipelining`, async (t) => {
    const nc = await outcomeOf(overNc(1), script);
    const resp = await outcomeOf(overResp(false), script);
    const firstDifference = (found: string[], wanted: string[], lines = script): unknown =>
      lines
        .map((words, i) => ({ line: words.join(' '), found: found[i], wanted: wanted[i] }))
        .find((one) => one.found !== one.wanted);
    for (const [name, run, serial] of [
      ['nc', overNc(4_096), nc],
      ['RESP', overResp(true), resp],
    ] as const) {
      const { replies, state } = await outcomeOf(run, script);
      t.equal(firstDifference(replies, serial.replies), undefined, `the replies of ${name}`);
      t.equal(firstDifference(state, nc.state, STATE), undefined, `the state after ${name}`);
    }
    // The two have different formats, and RESP replies with nil or 0 to what does not exist.
    // Its reply to `workflow get` is only the state, without the input.
    const gist = (reply: string, i: number): string =>
      /^\{"error":\{"code":"(?!NOT_FOUND)(\w+)/.exec(reply)?.[1] ??
      (script[i]!.join(' ').startsWith('workflow get ') ? '' : (reply.match(/\bv\d+/g)?.join() ?? ''));
    t.equal(
      firstDifference(resp.replies.map(gist), nc.replies.map(gist)),
      undefined,
      'the values and errors of both',
    );
    const malformed = nc.replies.filter((reply) => reply.includes('MALFORMED'));
    t.ok(
      malformed.length < script.length / 10,
      `only ${malformed.length} of ${script.length} lines are malformed`,
    );
  });
