// @shares-process
// Walks every operation of every descriptor through every API, as a user in a namespace and as one with `only`.
import t from '../../support/tap.ts';
import { BUILT_IN } from '../../../lib/built-in/data-types.ts';
import { OPERATIONS } from '../../../lib/built-in/tables.ts';
import { VOCABULARY } from '../../../lib/built-in/vocabulary.ts';
import { Client, CordwoodError } from '../../../lib/client.ts';
import { Queues } from '../../../lib/data/queues/operations.ts';
import { nestedIn } from '../../../lib/machine/nested.ts';
import { hashSnapshot } from '../../../lib/machine/index.ts';
import { dataTypeOf } from '../../../lib/operations/data-type.ts';
import { parseField, requestOf } from '../../../lib/operations/operation-request.ts';
import { rolesOf } from '../../../protocol/operations/roles-of-fields.ts';
import { runWhole, sendOperation } from '../../../lib/operations/run-operation.ts';
import { jsonText } from '../../../lib/operations/show-result.ts';
import { addressesOf } from '../../../lib/server/routes/operation-routes.ts';
import type { Field } from '../../../protocol/operations/fields.ts';
import type { Operation } from '../../../protocol/operations/operation.ts';
import { CALL } from '../../operations/support/type-samples.ts';
import { type Given, prepare, requestAt, stateOf, UUID, wordsOf } from '../../operations/support/samples.ts';
import { encode } from '../../server/resp/support/resp-client.ts';
import { errorOf } from '../../server/support/http.ts';
import { shareOneNode, type User } from './support/tenants.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

/** Resolves to the answer as text, to the code of an error, or to null if the API does not offer the operation. */
type Api = (operation: Operation, given: Given) => Promise<string | null>;

const codeOf = (error: unknown): string => {
  if (!CordwoodError.is(error)) throw error;
  return error.code;
};

function fieldsOf(all: readonly Field[], given: Given): Record<string, unknown> {
  const text = ({ name, type }: Field): string =>
    type === 'values' ? '[1]' : String(given[name] ?? (type === 'data' ? '[]' : 1));
  const wanted = all.filter(({ name, isOptional }) => name in given || isOptional !== true);
  return Object.fromEntries(wanted.map((field) => [field.name, parseField(field, text(field), field.name)]));
}

/** The command line and `cordwood nc` use the client as `binary` does. */
async function apisOf(user: User): Promise<Record<string, Api>> {
  const [client, resp] = [await user.connect(), await user.resp()];
  return {
    binary: async (operation, given) =>
      runWhole(client, requestOf(operation, fieldsOf(operation.takes, given)), CALL).then(jsonText, codeOf),
    frame: async (operation, given) =>
      operation.op === undefined
        ? null
        : sendOperation(client, operation, fieldsOf(operation.sends, given), CALL).then(jsonText, codeOf),
    http: async (operation, given) => {
      const address = addressesOf(operation).find(({ parts }) => parts.every(({ name }) => name in given));
      if (address === undefined) return null;
      const { path, ...request } = requestAt(operation, address, given, address.method !== 'GET');
      const answer = await user.http(path, request);
      return answer.status < 300 ? answer.text : errorOf(answer).code;
    },
    resp: async (operation, given) => {
      const words = wordsOf(
        VOCABULARY.commands.find((one) => one.operation === operation),
        given,
      );
      const group = ['move', 'rename', 'exists'].includes(words?.[0] ?? '') ? ['stack'] : [];
      const reply = words && (await resp.say(encode(...group, ...words)));
      return reply?.replace(/^-NOPERM.*/, 'UNAUTHORIZED').replace(/^-(?:ERR )?([A-Z_]{4,}) .*/, '$1') ?? null;
    },
  };
}

/** Leaves out revisions, times and random owners. */
const comparable = (answer: string | null): string | undefined =>
  answer
    ?.replace(UUID, 'UUID')
    .replace(/[0-9a-f]{32}/g, 'OWNER')
    .replace(/\d+/g, '0');

t.test('a namespace answers as a cluster of its own does, and leaves the others unchanged', async (t) => {
  const [shared, alone] = await Promise.all([shareOneNode(t), shareOneNode(t)]);
  const inShop = await apisOf(await shared.user('shop', { namespace: 'shop' }));
  const atHome = await apisOf(await alone.user('shop'));
  const neighbours = [Client.local(shared.node), Client.local(shared.node, { namespace: 'blog' })];
  const commandsOfBlog = (): unknown =>
    nestedIn(shared.node[INTERNALS].replica.machine)!
      .usage()
      .find(({ name }) => name === 'blog')?.commands;
  for (const operation of OPERATIONS) {
    const { name: kind, send } = dataTypeOf(operation)!;
    const refusal = kind === 'namespaces' ? 'UNAUTHORIZED' : send === undefined ? undefined : 'UNSUPPORTED';
    const holders = refusal === undefined ? neighbours : neighbours.slice(0, 1);
    const [name, given] = await prepare(holders[0]!, operation);
    for (const client of holders.slice(1)) await prepare(client, operation, undefined, name);
    const look = async (): Promise<unknown[]> => [
      ...(await Promise.all(holders.map((client) => stateOf(client, operation, name)))),
      commandsOfBlog(),
    ];
    const before = await look();
    for (const [api, ask] of Object.entries(inShop)) {
      const answer = await ask(operation, given);
      if (answer === null) continue;
      const expected = refusal ?? (await atHome[api]!(operation, given));
      t.equal(comparable(answer), comparable(expected), `${operation.audit} by ${api}: ${answer}`);
    }
    t.strictSame(await look(), before, `${operation.audit} has changed nothing for the others`);
  }
});

/** What any user may send, because it touches no data. */
const FREE = OPERATIONS.filter(({ needsNoPermission }) => needsNoPermission === true);

t.test('a token that may only push to one queue can do nothing else', async (t) => {
  const shared = await shareOneNode(t);
  const only = [{ kind: 'queues', name: 'mail', operations: ['push'] }];
  const signup = await shared.user('signup', { only });
  const apis = await apisOf(signup);
  const owner = Client.local(shared.node);
  const hash = (): string => hashSnapshot(shared.node[INTERNALS].replica.machine.snapshot());
  for (const operation of OPERATIONS.filter((one) => !FREE.includes(one))) {
    const isPush = operation === Queues.push || operation === Queues.pushMany;
    const [, given] = await prepare(owner, operation, undefined, isPush ? 'mail2' : undefined);
    const before = hash();
    for (const [api, ask] of Object.entries(apis))
      for (const fields of isPush || !('name' in given) ? [given] : [given, { ...given, name: 'mail' }]) {
        const answer = await ask(operation, fields);
        // The server finds some samples malformed before it asks anybody.
        if (answer !== null && answer !== 'MALFORMED')
          t.equal(answer, 'UNAUTHORIZED', `${operation.audit} by ${api}`);
      }
    t.equal(hash(), before, `${operation.audit} has changed nothing`);
  }
  for (const [api, ask] of Object.entries(apis))
    t.match(await ask(Queues.push, { name: 'mail', value: 'x' }), /\d/, api);
  for (const path of [
    '/v1/status',
    '/v1/members',
    '/v1/explain',
    '/v1/overview',
    '/v1/overview/history',
    '/metrics',
  ])
    t.equal((await signup.http(path)).status, 403, path);
  const client = await signup.connect();
  for (const request of [
    client.status(),
    client.admin.members(),
    client.admin.explain(),
    client.send([130, 'pause', ['mail']]),
  ])
    await t.rejects(request, { code: 'UNAUTHORIZED' });
});

t.test('every operation says where its names are', async (t) => {
  t.strictSame(
    FREE.map(({ audit }) => audit),
    ['transaction.term', 'transaction.release'],
  );
  /** Texts that name something within the data that the first field names. Any other needs `names` in its table. */
  const inner = [
    'after',
    'group',
    'ifState',
    'key',
    'last',
    'member',
    'owner',
    'prefix',
    'reason',
    'schedule',
    'state',
  ];
  for (const operation of OPERATIONS.filter(
    ({ op, needsNoPermission }) => op !== undefined && needsNoPermission !== true,
  )) {
    const roles = rolesOf(operation);
    t.not(roles, null, operation.audit);
    for (const [i, { name, type, names }] of operation.sends.entries())
      if (type === 'text' && roles?.[i] === 'none' && names === undefined)
        t.ok(inner.includes(name), `${operation.audit}: ${name}`);
    for (const included of operation.includes ?? []) t.ok(included in operation.table.operations, included);
  }
  t.strictSame(
    BUILT_IN.filter(({ table }) => table === undefined).map(({ name }) => name),
    ['bullmq'],
    'allowed as a whole',
  );
});
