import { RateLimitStore } from '../../../lib/extensions/adapters/express-rate-limit.ts';
import { SessionStore } from '../../../lib/extensions/adapters/express-session.ts';
import { KeyvCordwood } from '../../../lib/extensions/adapters/keyv.ts';
import { RateLimiterCordwood } from '../../../lib/extensions/adapters/rate-limiter-flexible.ts';
import { createAdapter } from '../../../lib/extensions/adapters/socket-io.ts';
import { builtInMachine, Client } from '../../../lib/index.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import t from '../../support/tap.ts';

const cluster = await NodeCluster.start(t, 1, { machineOf: () => builtInMachine() });
const client = Client.local(await cluster.leader());

t.test('RateLimiterCordwood refuses an unknown option', async (t) => {
  const open = (options: object) =>
    new RateLimiterCordwood({ storeClient: client, points: 5, duration: 600, ...options });
  const limiter = open({
    syncMs: 0,
    keyPrefix: 'a',
    blockDuration: 1,
    inMemoryBlockOnConsumed: 6,
    tableName: 't',
    unset: undefined,
  });
  t.throws(() => open({ syncMS: 100 }), { code: 'BAD_OPTION', message: 'did you mean syncMs?' });
  t.throws(() => open({ useRedisPackage: true }), { code: 'BAD_OPTION' });
  t.equal((await limiter.consume('k')).remainingPoints, 4);
});

t.test('the other adapters reject a misspelt option', async (t) => {
  const cases: [string, (options: object) => unknown][] = [
    ['syncMs', (options) => new RateLimitStore({ client, ...options })],
    ['maxStalenessMs', (options) => new SessionStore({ client, ...options })],
    ['maxStalenessMs', (options) => new KeyvCordwood(client, options)],
    ['maxBytes', (options) => new KeyvCordwood(client, options)],
    ['durable', (options) => createAdapter(client, options)],
  ];
  for (const [name, open] of cases)
    t.throws(() => open({ [name.slice(0, -1)]: 1 }), {
      code: 'BAD_OPTION',
      message: `did you mean ${name}?`,
    });
});
