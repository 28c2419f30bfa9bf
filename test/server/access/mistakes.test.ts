// @shares-process
// Mistakes in the --auth file that JSON allows.
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../../support/tap.ts';
import { BUILT_IN } from '../../../lib/built-in/data-types.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { allowsAllOf, type Grant } from '../../../lib/operations/grants.ts';
import { Permissions } from '../../../lib/operations/permissions.ts';
import { Access } from '../../../lib/server/access/access.ts';
import { readIdentities } from '../../../lib/server/access/identities.ts';
import { testDir } from '../../support/test-dir.ts';

const entry = '{"rights":["read"],"namespace":"shop"}';

t.test('a node does not start with a key twice, and a running node keeps its file', async (t) => {
  const file = path.join(testDir(t), 'auth.json');
  const write = (users: string): void => writeFileSync(file, `{"users":{${users}}}`, { mode: 0o600 });
  write(`"shop":${entry}`);
  const access = await Access.open(file, { settleMs: 0 });
  t.teardown(() => access.close());
  write(`"shop":${entry},"shop":{"rights":["read"]}`);
  await access.reload();
  t.match(access.fault, /"shop" in "users" occurs twice/);
  t.equal(access.identities.ofCertificate('shop')!.namespace, 'shop');
  await t.rejects(Access.open(file), { code: 'BAD_OPTION', message: /occurs twice: remove one/ });
});

t.test('a star in a name is named', async (t) => {
  const only = [{ role: 'worker', name: 'mail/*' }];
  t.match(readIdentities(JSON.stringify({ users: { a: { rights: [], only } } })).doubts, [
    /"prefix": "mail\/"/,
  ]);
});

t.test('a key that occurs twice is named, wherever it is and however it is written', async (t) => {
  for (const [text, message] of [
    [
      `{"users":{"shop":${entry},"blog":${entry},"\\u0073hop" :{"rights":[]}}}`,
      /^"shop" in "users" occurs twice/,
    ],
    [`{"users":{"shop":${entry}},"users":{}}`, /^"users" occurs twice/],
    ['{"users":{"a":{"rights":[],"rights":["write"]}}}', /^"rights" in "a" in "users" occurs twice/],
    ['{"users":{"a":{"rights":[],"only":[{"kind":"maps","name":"{\\":","name":"b"}]}}}', /^"name" in "only"/],
  ] as const)
    t.throws(() => readIdentities(text), { code: 'BAD_OPTION', message });
  const only = [
    { kind: 'maps', name: 'kind' },
    { kind: 'maps', name: '"name":}' },
  ];
  t.strictSame(readIdentities(JSON.stringify({ users: { a: { rights: [], only } } })).doubts, []);
});

t.test('null is refused, because it would lift a limit', async (t) => {
  for (const [file, message] of [
    [{ users: { a: { rights: [], connections: null } } }, /^"connections" in "a" in "users" is null/],
    [{ anonymous: { requestsPerSecond: null } }, /^"requestsPerSecond" in "anonymous" is null/],
    [{ namespaces: { default: { maxBytes: null } } }, /^"maxBytes" in "default" in "namespaces" is null/],
    [{ namespaces: null }, /^"namespaces" is null/],
  ] as const)
    t.throws(() => readIdentities(JSON.stringify(file)), { code: 'BAD_OPTION', message });
  t.ok(readIdentities('{"strict":true,"users":{"null":{"rights":[],"namespace":"null"}}}'));
});

t.test('a role stands alone in its entry, and one that is unknown allows nothing', async (t) => {
  const read = (grant: object): unknown =>
    readIdentities(JSON.stringify({ users: { a: { rights: [], only: [grant] } } }));
  for (const grant of [{ role: '' }, { role: 'worker', name: '' }, { role: 'worker', kind: 'maps' }])
    t.throws(() => read(grant), { code: 'BAD_OPTION' });
  const { faults } = new Permissions([{ role: 'constructor' }], BUILT_IN, builtInMachine());
  t.match(faults, [/no role "constructor": the roles are .*worker/]);
  t.ok(allowsAllOf([{ role: 'worker', prefix: 'a' }], [{ role: 'worker', name: 'ab' }]));
  t.notOk(allowsAllOf([{ role: 'producer' }], [{ role: 'worker', name: 'ab' }]));
});

t.test('a long list is compared in a number of steps that is proportional to it', async (t) => {
  let reads = 0;
  const listOf = (count: number): Grant[] =>
    Array.from({ length: count }, (_, i) => ({
      get kind() {
        reads++;
        return 'queues';
      },
      name: `queue-${i}`,
    }));
  const [after, before] = [listOf(2001), listOf(2000)];
  for (let connection = 0; connection < 100; connection++) if (!allowsAllOf(after, before)) t.fail();
  t.ok(reads < 20_000, `${reads} reads`);
  t.notOk(allowsAllOf(before, after));
});
