// Blocks of rate-limiter-flexible with `syncMs`, on a simulated cluster and against the exact mode.
import type { RateLimiterRes } from 'rate-limiter-flexible';
import { RateLimitStore } from '../../../lib/extensions/adapters/express-rate-limit.ts';
import { RateLimiterCordwood } from '../../../lib/extensions/adapters/rate-limiter-flexible.ts';
import { Random } from '../../../lib/core/random.ts';
import { pick } from '../../../lib/testing/scenario.ts';
import t from '../../support/tap.ts';
import { SimulatedCluster } from '../../support/cluster/simulated-cluster.ts';

const SYNC_MS = 100;
const QUIET_MS = 400;
const DAY_SECONDS = 86_400;

const simulation = await SimulatedCluster.start({ nodes: 1, callLimitMs: 20_000 });
const clients = [1, 2, 3].map(() => simulation.client());
let lastPrefix = 0;

/** Returns three replicas of a new limiter, and an exact limiter that reads their counters. */
function open(rule: { duration: number; blockDuration?: number }, syncMs = SYNC_MS) {
  const options = { ...rule, points: 5, keyPrefix: String(++lastPrefix) };
  const [a, b, c] = clients.map(
    (storeClient) => new RateLimiterCordwood({ ...options, storeClient, syncMs }),
  );
  return { a: a!, b: b!, c: c!, stored: new RateLimiterCordwood({ ...options, storeClient: clients[0]! }) };
}

function passes(limiter: RateLimiterCordwood, points = 1): Promise<boolean> {
  return limiter.consume('k', points).then(
    () => true,
    (refusal: unknown) => (refusal instanceof Error ? Promise.reject(refusal) : false),
  );
}

const secondsLeft = async (limiter: RateLimiterCordwood): Promise<number> =>
  ((await simulation.settle(limiter.get('k')))?.msBeforeNext ?? 0) / 1000;

t.test('a replica that remembers a lifted block does not store it again', async (t) => {
  for (const pauseMs of [0, QUIET_MS]) {
    const { a, b, stored } = open({ duration: 2 });
    await simulation.settle(a.block('k', DAY_SECONDS));
    t.ok((await secondsLeft(stored)) > 80_000, 'a block is stored when the call resolves');
    await simulation.settle(passes(b));
    await simulation.run(QUIET_MS);
    t.notOk(await simulation.settle(passes(b)));
    await simulation.settle(a.delete('k'));
    await simulation.run(pauseMs);
    await simulation.settle(passes(b));
    await simulation.run(QUIET_MS);
    t.ok((await secondsLeft(stored)) <= 2);
    t.ok(await simulation.settle(passes(b)));
  }
});

t.test('an outdated count starts no block', async (t) => {
  const { a, b, stored } = open({ duration: 600, blockDuration: DAY_SECONDS });
  await simulation.settle(passes(b, 5));
  await simulation.run(QUIET_MS);
  await simulation.settle(a.delete('k'));
  await simulation.settle(passes(b));
  await simulation.run(QUIET_MS);
  t.equal((await simulation.settle(stored.get('k')))?.consumedPoints, 1);
  t.ok(await simulation.settle(passes(b)));
});

for (const syncMs of [0, SYNC_MS])
  t.test(`a burst never shortens a ban, whenever the ban arrives, with syncMs ${syncMs}`, async (t) => {
    for (let delayMs = -10; delayMs <= 20; delayMs++) {
      const { a, b, stored } = open({ duration: 600, blockDuration: 2 }, syncMs);
      const steps = [() => a.block('k', DAY_SECONDS), () => Promise.all([1, 2, 3].map(() => passes(b, 3)))];
      if (delayMs > 0) steps.reverse();
      const first = steps[0]!();
      await simulation.run(Math.abs(delayMs));
      await simulation.settle(Promise.all([first, steps[1]!()]));
      await simulation.run(QUIET_MS);
      t.ok((await secondsLeft(stored)) > 80_000, `${delayMs} ms`);
    }
  });

t.test(
  'no key is taken for the mark of a block, and every key keeps the counter of version 0.5.0',
  async (t) => {
    const { stored } = open({ duration: 600 });
    await simulation.settle(
      clients[0]!.counter(`rate:${lastPrefix}:k#block`).add(6, { ttlMs: 1000 * DAY_SECONDS }),
    );
    await simulation.settle(stored.block('k', DAY_SECONDS));
    t.equal(await simulation.settle(stored.get('k\0block')), null);
    await simulation.settle(stored.delete('k'));
    t.equal((await simulation.settle(stored.get('k#block')))?.consumedPoints, 6);
  },
);

t.test('after a quiet interval, three replicas agree with the exact mode', async (t) => {
  for (let seed = 1; seed <= 12; seed++) {
    const rng = new Random(seed + 100 * Number(process.env['PROPERTY_SEED'] ?? 1));
    // No lifetime ends during a sequence, but each is recognizable.
    const rule = { duration: pick(rng, [0, 1000]), blockDuration: pick(rng, [0, 500, 5000]) };
    const [{ a, b, c, stored }, exact] = [open(rule), open(rule, 0).a];
    const history: string[] = [];
    for (let step = 0; step < 30; step++) {
      const replica = pick(rng, [a, b, c]);
      for (let calls = pick(rng, [1, 2, 3]); calls > 0; calls--) {
        const [points, seconds] = [pick(rng, [1, 2, 3, 4]), pick(rng, [0, 200, DAY_SECONDS])];
        const methods = {
          consume: (one: RateLimiterCordwood) => passes(one, points),
          consumeOne: (one: RateLimiterCordwood) => passes(one),
          custom: (one: RateLimiterCordwood) => one.consume('k', 1, { customDuration: 3000 }).catch(String),
          penalty: (one: RateLimiterCordwood) => one.penalty('k', points),
          reward: (one: RateLimiterCordwood) => one.reward('k', points),
          block: (one: RateLimiterCordwood) => one.block('k', seconds),
          set: (one: RateLimiterCordwood) => one.set('k', 2 * points, seconds),
          delete: (one: RateLimiterCordwood) => one.delete('k'),
          get: (one: RateLimiterCordwood) => one.get('k'),
        };
        const [name, call] = pick(rng, Object.entries(methods));
        history.push(`${[a, b, c].indexOf(replica)}:${name}(${points},${seconds})`);
        await simulation.settle(Promise.all([call(replica), call(exact)]));
      }
      await simulation.run(QUIET_MS);
      const readers = [exact, stored, ...(step % 3 === 0 ? [a, b, c] : [])];
      const [expected, ...found] = await simulation.settle(Promise.all(readers.map((one) => one.get('k'))));
      const agrees = (one: RateLimiterRes | null): boolean =>
        one?.consumedPoints === expected?.consumedPoints &&
        Math.abs((one?.msBeforeNext ?? 0) - (expected?.msBeforeNext ?? 0)) <= QUIET_MS;
      if (found.every(agrees)) continue;
      t.fail(`seed ${seed}: ${JSON.stringify([rule, expected, found])} after ${history.slice(-9).join(' ')}`);
      break;
    }
    t.ok(history.length >= 30, `seed ${seed} has run`);
  }
});

t.test('an interval that is not shorter than the window is refused', async (t) => {
  new RateLimitStore({ client: clients[0]!, syncMs: 999 }).init({ windowMs: 1000 });
  t.throws(() => open({ duration: 1 }, 1000), { code: 'BAD_OPTION', message: /shorter than the window/ });
});
