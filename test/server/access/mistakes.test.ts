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
import { mayDo } from '../../../lib/server/access/caller.ts';
import { readIdentities } from '../../../lib/server/access/identities.ts';
import { Rights } from '../../../protocol/constants.ts';
import { testDir } from '../../support/test-dir.ts';

const entry = '{"rights":["read"],"namespace":"shop"}';

/** Reads a file that has these entries of the user `shop`, and returns what that may do. */
function shopOf(...entries: string[]): object {
  const identities = readIdentities(`{"users":{${entries.map((one) => `"shop":${one}`).join(',')}}}`);
  const caller = identities.ofCertificate('shop')!;
  const rights = Rights.filter((right) => mayDo(caller, right));
  return { ...caller, may: rights.join(' ') || 'nothing', conflicts: identities.conflicts.length };
}

t.test('of two entries the last one counts, as far as the first allows', async (t) => {
  const [one, two] = ['1', '2'].map((digit) => `"tokens":["sha256:${digit.repeat(64)}"]`);
  const [both, free] = ['{"rights":["read","write"],"namespace":"shop"}', '{"rights":["read"]}'];
  const only = (...names: string[]): string =>
    JSON.stringify({ rights: ['read'], only: names.map((name) => ({ kind: 'maps', name })) });
  for (const entries of [
    [entry, entry],
    [both, entry],
    [free, entry],
    ['5', '{"rights":7,"connections":"x"}', entry],
    [`{${one},"rights":[],"namespace":"old"}`, `{${two},"rights":["read"],"namespace":"shop"}`],
  ])
    t.has(shopOf(...entries), { may: 'read', namespace: 'shop', conflicts: 0 }, entries.join(' '));
  for (const [entries, expected] of [
    [[entry, both], { may: 'read' }],
    [[both, entry, both], { may: 'read' }],
    [[entry, free], { may: 'nothing' }],
    [[only('a'), free], { may: 'nothing' }],
    [[only('a'), only('b', 'a')], { may: 'read', only: [{ name: 'a' }] }],
    [['{"rights":["read"],"rights":["read","admin"]}'], { may: 'read' }],
    [['{"rights":["read"],"namespace":"a","namespace":"b"}'], { may: 'nothing' }],
    [
      ['{"rights":["read"],"connections":2,"mayDropNamespaces":false}', free],
      { connections: 2, mayDropNamespaces: false },
    ],
  ] as const)
    t.has(shopOf(...entries), { ...expected, conflicts: 1 }, entries.join(' '));
  const renamed = readIdentities(
    '{"users":{"a":{"rights":[],"only":[{"role":"worker","name":"a","name":"b"}]}}}',
  );
  t.strictSame(renamed.ofCertificate('a')!.only![0]!.operations, []);
  const quotas = '{"namespaces":{"a":{"maxBytes":5},"b":{"maxBytes":6}},"namespaces":{"a":{"maxBytes":9}}}';
  t.strictSame(Object.fromEntries(readIdentities(quotas).quotas), { a: 5, b: 6 });
});

t.test('a node starts with a key twice, and keeps its file rather than take a new conflict', async (t) => {
  const file = path.join(testDir(t), 'auth.json');
  const twice = (name: string): string => `"${name}":${entry},"${name}":{"rights":["read"]}`;
  const write = (users: string): void => writeFileSync(file, `{"users":{${users}}}`, { mode: 0o600 });
  write(`${twice('shop')},"blog":${entry},"gone":${entry}`);
  const access = await Access.open(file, { settleMs: 0 });
  t.teardown(() => access.close());
  t.match(access.identities.doubts, [
    /"shop" in "users" occurs twice, and only access that both entries allow/,
  ]);
  write(`${twice('shop')},"blog":${entry}`);
  await access.reload();
  t.equal(access.identities.ofCertificate('gone'), null, 'the known mistake holds up no revocation');
  write(`${twice('shop')},${twice('blog')}`);
  await access.reload();
  t.match(access.fault, /"blog" in "users" occurs twice/);
  t.equal(access.identities.ofCertificate('blog')!.namespace, 'shop');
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
    t.match(readIdentities(text).doubts, [message]);
  const only = [
    { kind: 'maps', name: 'kind' },
    { kind: 'maps', name: '"name":}' },
  ];
  t.strictSame(readIdentities(JSON.stringify({ users: { a: { rights: [], only } } })).doubts, []);
});

t.test('a limit without a value is named', async (t) => {
  const file = {
    users: { a: { rights: [], requestsPerSecond: null } },
    namespaces: { default: { maxBytes: null } },
  };
  t.match(readIdentities(JSON.stringify(file)).doubts, [
    /"requestsPerSecond" of a is null/,
    /"maxBytes" of default/,
  ]);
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
