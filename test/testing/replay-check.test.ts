// The clocks and sources of randomness that `replayWorkflows` notices.
import crypto, { randomUUID } from 'node:crypto';
import { uptime } from 'node:os';
import { performance } from 'node:perf_hooks';
import { hrtime } from 'node:process';
import { setTimeout as sleep } from 'node:timers/promises';
import t from '../support/tap.ts';
import { startTestNode } from '../../lib/testing/test-node.ts';
import { expectWarnings } from '../support/expect-warnings.ts';

expectWarnings(t, 'CORDWOOD_WORKFLOW_AWAIT');

type Functions = Record<string, (...given: unknown[]) => unknown>;
const { Temporal } = globalThis as unknown as { Temporal: { Now: Functions; Instant: Functions } };
const { client } = await startTestNode({ replayWorkflows: true, after: (close) => t.teardown(close) });
const format = new Intl.DateTimeFormat('en');
const formatToParts = (): unknown => Reflect.get(Intl.DateTimeFormat.prototype, 'formatToParts');
const originals = (): unknown[] => [
  Date,
  process.hrtime,
  Object.keys(performance),
  crypto.randomInt,
  formatToParts(),
];
const before = originals();

/** Calls each function of `owner` whose name matches, so that one which a later Node.js adds fails this test. */
function callsOf(owner: object, pattern: RegExp, where: object = owner): [string, () => unknown][] {
  const call = (key: string): void =>
    void Promise.try(() => (owner as Functions)[key]!()).catch(() => undefined);
  return Object.getOwnPropertyNames(where)
    .filter((key) => pattern.test(key))
    .map((key) => [key, () => call(key)]);
}

const SOURCES: [string, () => unknown][] = [
  ['new Date', () => Date()],
  ['performance.now', () => performance.now()],
  ['performance.now', () => globalThis.performance.now()],
  ['performance.mark', () => performance.mark('step').startTime],
  ['process.hrtime', () => hrtime()],
  ['process.hrtime.bigint', () => hrtime.bigint()],
  ['process.uptime', () => process.uptime()],
  ['process.cpuUsage', () => process.cpuUsage()],
  ['os.uptime', () => uptime()],
  ['format', () => format.format()],
  ['formatToParts', () => format.formatToParts()],
  ['randomUUID', () => randomUUID()],
  ['generateKeys', () => crypto.createECDH('prime256v1').generateKeys()],
  ...callsOf(Temporal.Now, /^(?!timeZoneId)/),
  ...callsOf(crypto, /random|^generate|^encapsulate|rng$/i),
  ...callsOf(crypto.subtle, /^generate|^encapsulate/, Object.getPrototypeOf(crypto.subtle) as object),
];

const FIXED: (() => unknown)[] = [
  () => [
    new Date(0),
    format.format(0),
    format.formatToParts(0),
    Temporal.Instant['fromEpochMilliseconds']!(0),
  ],
  () => crypto.hash('sha256', 'oak'),
  () => sleep(20),
];

const flow = client.workflow('tested', async (run, [isFixed, i]: [boolean, number]) => {
  await (isFixed ? FIXED[i]! : SOURCES[i]![1])();
  await run.step('inside', () => void SOURCES.map(([, read]) => read()));
  return 'fine';
});
void flow.work({ onError() {} });

t.test('a run fails if its code uses one outside a step', async (t) => {
  for (const [i, [name]] of SOURCES.entries())
    await t.rejects(
      flow.result(await flow.start([false, i])),
      { message: new RegExp(`${name}\\(\\) .*outside a step`) },
      name,
    );
});

t.test('given dates are no clocks, a step may use them all, and the process is left as it was', async (t) => {
  for (const i of FIXED.keys()) t.equal(await flow.result(await flow.start([true, i])), 'fine');
  t.strictSame(originals(), before);
});
