// Mistakes in the --auth file that JSON allows.
import t from 'tap';
import { BUILT_IN } from '../../../lib/built-in/data-types.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { allowsAllOf, type Grant } from '../../../lib/operations/grants.ts';
import { Permissions } from '../../../lib/operations/permissions.ts';
import { readIdentities } from '../../../lib/server/access/identities.ts';

const entry = '{"rights":["read"],"namespace":"shop"}';

t.test('a key that occurs twice is refused, wherever it is and however it is written', async (t) => {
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
  t.ok(readIdentities(JSON.stringify({ users: { a: { rights: [], only } } })));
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
  t.match(faults, [/no role "constructor": there are .*worker/]);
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
