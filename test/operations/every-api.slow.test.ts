// Walks over the tables of operations, and holds every API to the same rules.
import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import type { Operation } from '../../protocol/operations/operation.ts';
import { Queues } from '../../lib/data/queues/operations.ts';
import { Stacks } from '../../lib/data/stacks/operations.ts';
import { OPERATIONS } from '../../lib/built-in/tables.ts';
import { encodeValue } from '../../protocol/msgpack/msgpack.ts';
import { converse } from '../../bin/nc/converse.ts';
import { Client } from '../../lib/client.ts';
import { requestOf } from '../../lib/operations/operation-request.ts';
import { runOperation } from '../../lib/operations/run-operation.ts';
import { type Syntax } from '../../lib/operations/words.ts';
import { CommandNames } from '../../lib/server/audit/command-names.ts';
import { VOCABULARY } from '../../lib/built-in/vocabulary.ts';
import { addressesOf } from '../../lib/server/routes/operation-routes.ts';
import { jsonName } from '../../lib/server/routes/request-fields.ts';
import { CommandHost } from '../bin/support/run-command.ts';
import { documents, readDocument } from '../docs/support/fences.ts';
import { encode, RespClient } from '../server/resp/support/resp-client.ts';
import { ask, errorOf, type HttpAnswer } from '../server/support/http.ts';
import { serveOneNode } from '../server/support/serve-one-node.ts';
import {
  extrasOf,
  type Given,
  OFFERED,
  pathOf,
  prepare,
  requestAt,
  SAMPLES,
  stateOf,
  wordsOf,
} from './support/samples.ts';
import { CALL } from './support/type-samples.ts';
import t from '../support/tap.ts';

const { commands: COMMANDS, shortLines: SHORT_LINES } = VOCABULARY;

const { node, server, port } = await serveOneNode(t);
const client = Client.local(node);
const host = new CommandHost();
const resp = new RespClient(port);
t.teardown(() => {
  resp.socket.destroy();
  return host.close();
});

type Api = (operation: Operation, given: Given) => Promise<string | null>;

/** Returns null if the operation has no route for these fields. */
function askHttp(operation: Operation, given: Given, inBody: boolean, more = ''): Promise<HttpAnswer> | null {
  const address = addressesOf(operation).find(({ parts }) => parts.every(({ name }) => name in given));
  if (address === undefined || (inBody && address.method === 'GET')) return null;
  const { path, ...request } = requestAt(operation, address, given, inBody);
  return ask(port, `${path}&${more}`, request);
}

const overHttp =
  (inBody: boolean): Api =>
  async (operation, given) => {
    const answer = await askHttp(operation, given, inBody);
    if (answer === null) return null;
    return answer.status === 204 ? 'EMPTY' : answer.status < 300 ? 'ok' : errorOf(answer).code;
  };

const syntaxOf = (all: readonly Syntax[], operation: Operation): Syntax | undefined =>
  all.find((one) => one.operation === operation);
const command = (words: readonly string[]): ReturnType<CommandHost['run']> =>
  host.run(words, { CORDWOOD_ADDR: server.address });

async function nc(lines: string, json = false, strict = false): Promise<{ replies: string; code: number }> {
  const [input, output] = [new PassThrough(), new PassThrough()];
  const replies = text(output);
  const ended = converse(client, input, output, { timeout: 30_000, window: 4096, json, strict }, false);
  input.end(`${lines}\n`);
  const code = await ended;
  output.end();
  return { replies: await replies, code };
}

const asLine =
  (all: readonly Syntax[]): Api =>
  async (operation, given) => {
    const words = wordsOf(syntaxOf(all, operation), given);
    // In nc, a short form takes the place of a command with the same word.
    const isHidden = all === COMMANDS && SHORT_LINES.some((short) => short.words[0] === words?.[0]);
    if (words === null || isHidden) return null;
    return /^ERR (\w+)/.exec((await nc(words.join(' '))).replies)?.[1] ?? 'ok';
  };

const NO_ERROR = 'no error';

const APIS: Readonly<Record<string, Api>> = {
  address: overHttp(false),
  body: overHttp(true),
  nc: asLine(COMMANDS),
  'short form': asLine(SHORT_LINES),
  resp: async (operation, given) => {
    const words = wordsOf(syntaxOf(COMMANDS, operation), given);
    if (words === null) return null;
    const group = ['move', 'rename', 'exists'].includes(words[0]!) ? ['stack'] : [];
    const reply = await resp.say(encode(...group, ...words));
    // Redis clients expect nil for what is missing or empty, so only the state and the errors can be compared.
    return /^-(?:ERR )?([A-Z_]{4,}) /.exec(reply)?.[1] ?? (reply.startsWith('-') ? reply : NO_ERROR);
  },
  command: async (operation, given) => {
    const words = wordsOf(syntaxOf(COMMANDS, operation), given);
    // Only the command refuses to set nothing.
    if (words === null || (operation === Queues.set && words.length === 3)) return null;
    const { code, stderr } = await command(words);
    return code === 0
      ? 'ok'
      : (/^cordwood: ([A-Z_]+) /.exec(stderr)?.[1] ?? (code === 2 ? 'MALFORMED' : 'ok'));
  },
};

t.test('a request has the same outcome and the same effect at every API', async (t) => {
  for (const operation of OFFERED) {
    for (const more of extrasOf(operation)) {
      const outcomes = new Map<string, string>();
      for (const [api, send] of Object.entries(APIS)) {
        const [name, given] = await prepare(client, operation, more);
        let outcome = await send(operation, given);
        if (outcome === NO_ERROR)
          outcome = /^(EMPTY|NOT_FOUND)/.exec([...outcomes.values()][0] ?? '')?.[0] ?? 'ok';
        if (outcome !== null) outcomes.set(api, `${outcome} ${await stateOf(client, operation, name)}`);
      }
      const different = new Set(outcomes.values());
      t.ok(different.size <= 1, `${operation.audit} ${more?.name ?? ''}`, { outcomes });
      // A schedule needs one of two optional fields, and a cancellation, too. Debouncing needs a key, and
      // `dropOldest` a size. Only the previous page of a range can supply its `after`.
      if (
        ![Queues.schedule, Queues.cancel, Queues.setGroup].includes(operation) &&
        !(operation === Stacks.range && more?.name === 'after') &&
        !['debounce', 'maxWaitMs', 'dropOldest'].includes(more?.name ?? '')
      )
        t.notMatch(
          [...different][0] ?? '',
          /^(MALFORMED|BAD_COMMAND|UNSUPPORTED|PROTOCOL_ERROR|INTERNAL)/,
          'and is valid',
        );
    }
  }
});

t.test('what a caller says is obeyed or refused, never ignored', async (t) => {
  for (const operation of OFFERED) {
    const [name, given] = await prepare(client, operation);
    const before = await stateOf(client, operation, name);
    const misspelt = operation.takes
      .filter(({ isOptional }) => isOptional)
      .map((field) => jsonName(field).slice(0, -1))
      .filter((typo) => typo.length >= 3 && typo !== 'value');
    for (const parameter of ['dryRun', 'dry-run', 'cas', 'prevExist', ...misspelt]) {
      const answer = await askHttp(operation, given, false, `${parameter}=1`);
      if (answer !== null)
        t.match([answer.status, answer.text], [400, parameter], `${operation.audit} ?${parameter}`);
    }
    const [address] = addressesOf(operation);
    if (address !== undefined && address.method !== 'GET') {
      const path = pathOf(address, { id: 1, ...given });
      const answer = await ask(port, path, {
        method: address.method,
        body: '{"dryRun":true}',
        headers: { 'content-type': 'application/json' },
      });
      t.equal(answer.status, 400, `${operation.audit} with an unknown field`);
      if (operation.wholeBody !== undefined)
        t.equal(
          (await ask(port, path, { method: address.method })).status,
          400,
          `${operation.audit} without a body`,
        );
    }
    const words = wordsOf(syntaxOf(COMMANDS, operation), given);
    if (words !== null) {
      t.equal((await command([...words, '--dry-run'])).code, 2, `${words.join(' ')} --dry-run`);
      // Their short forms take any text as the value or the prefix.
      if (operation !== Stacks.push && operation !== Stacks.list)
        t.match((await nc(`${words.join(' ')} --dry-run`)).replies, /^ERR MALFORMED/, 'also in nc');
    }
    t.equal(await stateOf(client, operation, name), before, 'and nothing has changed');
  }
  t.equal(
    (await ask(port, '/v1/counters/c?_=123&utm_source=x')).status,
    200,
    'other parameters have no effect',
  );
  t.equal(
    (await ask(port, '/v1/counters/c?add=2', { body: '{"add":3}' })).status,
    400,
    'a field cannot be given twice',
  );
});

t.test('a write that is repeated with its key runs once, and has its name in the audit log', async (t) => {
  for (const operation of OFFERED.filter(({ right, op }) => right === 'write' && op !== undefined)) {
    const [name, given] = await prepare(client, operation);
    const words = wordsOf(syntaxOf(COMMANDS, operation), given);
    if (words === null) continue;
    const first = await command([...words, '--idempotency-key', name]);
    const state = await stateOf(client, operation, name);
    t.strictSame(await command([...words, '--idempotency-key', name]), first, words.join(' '));
    t.equal(await stateOf(client, operation, name), state);
  }
  // A form of another operation has the number of that one, and so its name.
  for (const { op, audit, right } of OPERATIONS.filter(
    (one) => one.right === 'write' && one.name in one.table.numbers,
  )) {
    const body = encodeValue([op, 'name']);
    t.equal(new CommandNames(OPERATIONS).of(body, 0, body.length)?.action, audit, `${right} ${audit}`);
  }
});

t.test('no list ends without a word', async (t) => {
  const all = Array.from({ length: 1001 }, (_, i) => `long-${String(i).padStart(4, '0')}`);
  const lists = SAMPLES.flatMap(({ lists = [] }) => lists);
  t.equal((await nc(all.flatMap((item) => lists.map(([, adds]) => adds(item))).join('\n'))).code, 0);
  for (const [operation, , route = operation] of lists) {
    const given = { name: 'long', kind: 'counter', prefix: 'long-' };
    const words = wordsOf(syntaxOf(COMMANDS, operation), given)!;
    const printed = (await command(words)).stdout.trimEnd().split('\n');
    t.equal(printed.length, all.length, words.join(' '));
    t.strictSame(
      (await command([...words, '--after', all[0]!, '--limit', '2'])).stdout,
      `${printed[1]}\n${printed[2]}\n`,
    );
    t.equal((JSON.parse((await nc(words.join(' '))).replies) as unknown[]).length, all.length, 'also in nc');
    const first = await askHttp(route, given, false, 'limit=5000&format=text');
    t.equal(first!.text.trimEnd().split('\n').length, 1000, 'a page as text');
    const rest = await ask(port, /^<(.*)>; rel="next"$/.exec(String(first!.headers['link']))![1]!);
    t.match(
      [rest.text, rest.headers['link']],
      [/^[^\n]*long-1000[^\n]*\n$/, undefined],
      'and a link to the rest',
    );
  }
});

t.test('every list can be continued', async (t) => {
  // These answers always have all items: a queue has at most 1000 schedules, and a push or take names its own jobs.
  // The summary of reasons counts those that it leaves out.
  const whole = [Queues.reasons, Queues.schedules, Queues.pushMany, Queues.takeMany];
  for (const { audit, lists, pagedBy, takes } of OPERATIONS.filter((operation) => !whole.includes(operation)))
    if (lists !== undefined) t.ok(pagedBy !== undefined && takes.some(({ name }) => name === 'after'), audit);
});

t.test('JSON without a content type is read alike, and a file is stored as it is', async (t) => {
  const body = '{"value":{"id":7}}';
  await ask(port, '/v1/stacks/alike/push', { body });
  await ask(port, '/v1/maps/alike/k', { method: 'PUT', body });
  await ask(port, '/v1/queues/alike/push', { body });
  const stored = [client.stack('alike').top(), client.map('alike').get('k')];
  t.strictSame(
    [...(await Promise.all(stored)), (await client.queue('alike').take())?.value],
    Array(3).fill({ id: 7 }),
  );
  for (const file of ['{"id":7}', '{"value":1,"unit":"kg"}', '{ no JSON']) {
    await ask(port, '/v1/maps/alike/k', { method: 'PUT', body: file });
    t.equal(await client.map('alike').get('k'), file);
  }
  await ask(port, '/v1/maps/alike/k', { method: 'PUT', body: '', headers: { 'content-type': 'text/plain' } });
  t.equal(await client.map('alike').get('k'), '');
});

t.test('small things that single APIs got wrong', async (t) => {
  t.match(await command(['push', 'dashes', '-x']), { code: 2, stderr: /put -- before/ });
  t.match(await command(['pop', 'dashes', '--wait', '0.005s']), { code: 1, stderr: /EMPTY/ });
  t.match(await nc('lock door me\nlock door you'), { code: 0, replies: /ERR CONFLICT/ });
  t.match(await nc('lock door you', false, true), { code: 1 }, 'nc --strict fails if another holds the lock');
  t.strictSame(
    await nc('map put words --idempotency-key --ttl --ttl 1h\nget words --idempotency-key'),
    { code: 0, replies: `${(await client.map('words').entry('--idempotency-key'))?.revision}\n--ttl\n` },
    'arguments may look like options',
  );
  t.match(await nc('list --odd\ncounter add -- --idempotency-key'), { replies: '[]\n1\n' });
  t.equal(await runOperation(client, requestOf(Stacks.pop, { name: 'dashes', waitMs: 1 }), CALL), null);
});

t.test('the protocol has a row for each operation', async (t) => {
  const protocol = documents('protocol').map(readDocument).join('');
  for (const { op, audit } of OPERATIONS)
    if (op !== undefined) t.ok(protocol.includes(`\n| ${op} | \``), `${audit} has the row "| ${op} | …"`);
});
