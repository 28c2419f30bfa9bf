// What each kind of worker makes of the value that its handler returns.
import { setImmediate } from 'node:timers/promises';
import t from '../support/tap.ts';
import { afterReturnedWork } from '../../lib/client/returned-work.ts';
import { startTestNode } from '../../lib/testing/test-node.ts';
import { until } from '../support/until.ts';

const { client } = await startTestNode({ after: (close) => t.teardown(close) });
const ONCE = { untilEmpty: true, onError(): void {} };
const VERDICT = { status: 'rejected', reason: 'spam' };

async function send(to: string): Promise<string> {
  await setImmediate();
  if (to === 'bob') throw new Error('the mail server is down');
  return `sent to ${to}`;
}

let names = 0;
type Handler = () => unknown;

/** Each runs a handler for one piece of work, and resolves to whether that has succeeded. */
const WORKERS: Record<string, (handler: Handler) => Promise<boolean>> = {
  async queue(handler) {
    const queue = client.queue(`q${names++}`);
    await queue.push(1, { maxTries: 1 });
    await queue.work(handler, ONCE);
    return (await queue.status())!.failed === 0;
  },
  async batch(handler) {
    const queue = client.queue(`q${names++}`);
    await queue.push(1, { maxTries: 1 });
    await queue.workInBatches(handler, ONCE);
    return (await queue.status())!.failed === 0;
  },
  async stack(handler) {
    const stack = client.stack(`s${names++}`);
    await stack.push(1);
    await stack.work(handler, ONCE);
    return !(await client.stack(`${stack.name}/failed`).exists());
  },
};

for (const [kind, succeeds] of Object.entries(WORKERS))
  t.test(`${kind}: returned promises decide the outcome`, async (t) => {
    t.equal(await succeeds(() => ['ann', 'eve'].map(send)), true);
    t.equal(await succeeds(() => ['ann', 'bob'].map(send)), false);
    t.equal(await succeeds(async () => ['ann', 'bob'].map(send)), false);
    t.equal(await succeeds(() => ({ mails: [Promise.resolve(['bob'].map(send))] })), false);
    t.equal(await succeeds(() => [['ann'].values().map(send)]), false);
  });

for (const kind of ['queue', 'stack'])
  t.test(`${kind}: data is no failure, whatever it looks like`, async (t) => {
    const succeeds = WORKERS[kind]!;
    t.equal(await succeeds(() => VERDICT), true);
    t.equal(await succeeds(() => Promise.allSettled(['ann', 'bob'].map(send))), true);
    const pending = new Map([['forever', new Promise(() => undefined)]]);
    t.equal(await succeeds(() => pending.set('more', new Promise(() => undefined))), true);
  });

t.test('a failure waits for the other promises, and data is returned as it is', async (t) => {
  const slow = Promise.withResolvers<null>();
  let hasEnded = false;
  const work = Promise.resolve(afterReturnedWork([send('bob'), slow.promise]));
  work.catch(() => (hasEnded = true));
  await send('ann').then(send);
  t.equal(hasEnded, false);
  slow.resolve(null);
  await t.rejects(work, /the mail server is down/);

  const { proxy, revoke } = Proxy.revocable({}, {});
  revoke();
  const data: Record<string, unknown> = { proxy };
  data['self'] = data;
  t.equal(afterReturnedWork(data), data);
});

t.test('the result of a job or a step has the values of the promises', async (t) => {
  const queue = client.queue<string[]>('results');
  const id = await queue.push(['ann', 'eve'], { keepResultMs: 60_000 });
  await queue.work((job) => job.value.map(send), ONCE);
  t.strictSame(await queue.result(id), ['sent to ann', 'sent to eve']);

  const mailing = client.workflow('mailing', (run, all: string[]) =>
    run.step('send', () => all.map(send), { maxTries: 1 }),
  );
  void mailing.work({ onError() {} });
  t.strictSame(await mailing.result(await mailing.start(['ann'])), ['sent to ann']);
  await t.rejects(mailing.result(await mailing.start(['bob'])), /the mail server is down/);
});

t.test('onFailed is called again if a promise that it has returned rejects', async (t) => {
  const warnings = t.capture(process, 'emitWarning');
  const queue = client.queue('notices');
  await queue.push(1, { maxTries: 1 });
  const stopping = new AbortController();
  const onFailed = (): unknown => ['bob'].map(send);
  const working = queue.work(() => send('bob'), { onError() {}, onFailed, signal: stopping.signal });
  await until('the failure is reported', () => warnings.calls.length > 0);
  t.match(warnings()[0]!.args[0], /will be called again.*the mail server is down/);
  stopping.abort();
  await working;
});

/** Resolves to how often each of three jobs has run, and to the reasons of those that have failed. */
async function runBatch(resultOf: (value: number) => unknown): Promise<[number[], Record<number, string>]> {
  const queue = client.queue<number>(`q${names++}`);
  await queue.pushMany([0, 1, 2], { maxTries: 3, backoffMs: 0 });
  const runs = [0, 0, 0];
  await queue.workInBatches((jobs) => jobs.map(({ value }) => (runs[value]!++, resultOf(value))), ONCE);
  const failed: Record<number, string> = {};
  for await (const { value, reason } of queue.failed()) failed[value] = reason;
  return [runs, failed];
}

t.test("a batch never retries a result that may be the handler's own", async (t) => {
  for (const verdict of [VERDICT, Promise.resolve(VERDICT)]) {
    const [runs, failed] = await runBatch((value) => (value === 1 ? verdict : true));
    t.strictSame([runs, Object.keys(failed)], [[1, 1, 1], ['1']]);
    t.match(failed[1], /\(spam\).*give it another field/);
  }
  const [runs, failed] = await runBatch((value) => (value === 1 ? { verdict: VERDICT } : true));
  t.strictSame([runs, Object.keys(failed).length], [[1, 1, 1], 3], 'it may be about any job');
  t.strictSame(await runBatch((id) => ({ ...VERDICT, id })), [[1, 1, 1], {}]);
});

t.test('a batch retries a real rejection, whatever its reason is', async (t) => {
  const rejections = [
    // oxlint-disable-next-line typescript/prefer-promise-reject-errors -- as some libraries do
    () => Promise.reject('down'),
    () => ({ status: 'rejected', reason: new Error('down') }),
  ];
  for (const reject of rejections) {
    const [runs, failed] = await runBatch((value) => (value === 1 ? reject() : true));
    t.strictSame([runs, Object.keys(failed)], [[1, 3, 1], ['1']]);
  }
});
