import { AsyncLocalStorage } from 'node:async_hooks';
import { randomBytes } from 'node:crypto';
import { createRequire } from 'node:module';
import t from '../../../support/tap.ts';
import type { Job } from '../../../../lib/client.ts';
import { startTestNode } from '../../../../lib/testing/test-node.ts';
import { until } from '../../../support/until.ts';
import { expectWarnings } from '../../../support/expect-warnings.ts';

expectWarnings(t, 'CORDWOOD_WORKFLOW_ERROR');

type Api = typeof import('@opentelemetry/api');
type Context = import('@opentelemetry/api').Context;

// The copy that prom-client brings.
const { context, trace, ROOT_CONTEXT, SpanKind, SpanStatusCode } = createRequire(import.meta.url)(
  '@opentelemetry/api',
) as Api;

interface Recorded {
  readonly name: string;
  readonly kind: number | undefined;
  readonly traceId: string;
  readonly spanId: string;
  readonly parentId: string | undefined;
  readonly links: number;
  status?: number;
}

const spans: Recorded[] = [];
let broken: 'startSpan' | 'with' | 'end' | null = null;
const step = (name: typeof broken): void => {
  if (broken === name) throw new Error(`${name} is broken`);
};
const storage = new AsyncLocalStorage<Context>();
context.setGlobalContextManager({
  active: () => storage.getStore() ?? ROOT_CONTEXT,
  with: (active: Context, run: () => unknown) => (step('with'), storage.run(active, run)),
} as never);
trace.setGlobalTracerProvider({
  getTracer: () => ({
    startSpan(
      name: string,
      { kind, links = [] }: { kind?: number; links?: unknown[] } = {},
      within = context.active(),
    ) {
      step('startSpan');
      const parent = trace.getSpanContext(within);
      const ids = {
        traceId: parent?.traceId ?? randomBytes(16).toString('hex'),
        spanId: randomBytes(8).toString('hex'),
      };
      const recorded: Recorded = { name, kind, ...ids, parentId: parent?.spanId, links: links.length };
      return Object.assign(trace.wrapSpanContext({ ...ids, traceFlags: 1 }), {
        setStatus: ({ code }: { code: number }) => (recorded.status = code),
        setAttribute: () => undefined,
        end: () => (step('end'), spans.push(recorded)),
      });
    },
  }),
} as never);

async function inRequest(run: () => Promise<unknown>): Promise<void> {
  const span = trace.getTracer('app').startSpan('request');
  await context.with(trace.setSpan(ROOT_CONTEXT, span), run);
  span.end();
}

t.beforeEach(() => void (spans.length = 0));

t.test('a request, its job and the retries are one trace', async (t) => {
  await using test = await startTestNode();
  const queue = test.client.queue('mail');
  await inRequest(() => queue.push('hello'));
  void queue.work(
    async (job) => {
      await job.progress(1);
      if (job.tries < 3) throw new Error('not yet');
      trace.getTracer('app').startSpan('smtp').end();
    },
    { onError: () => {} },
  );
  await test.clock.advance(60_000);
  const nameOf = (id: string | undefined): string | undefined =>
    spans.find(({ spanId }) => spanId === id)?.name;
  t.strictSame(
    spans.map(({ name, kind, parentId, status }) => [name, kind, nameOf(parentId), status]),
    [
      ['send mail', SpanKind.PRODUCER, 'request', undefined],
      ['request', undefined, undefined, undefined],
      ['process mail', SpanKind.CONSUMER, 'send mail', SpanStatusCode.ERROR],
      ['process mail', SpanKind.CONSUMER, 'send mail', SpanStatusCode.ERROR],
      ['smtp', undefined, 'process mail', undefined],
      ['process mail', SpanKind.CONSUMER, 'send mail', undefined],
    ],
  );
  t.equal(new Set(spans.map(({ traceId }) => traceId)).size, 1);
});

t.test('a run of a workflow is one trace, whoever wakes it', async (t) => {
  await using test = await startTestNode();
  const flow = test.client.workflow('order', async (run) => {
    await run.step('charge', () => trace.getTracer('app').startSpan('bank').end());
    await run.waitFor('packed');
    await run.transaction('stock', () => undefined);
  });
  await inRequest(() => flow.start(null, { id: '17' }));
  void flow.work();
  await test.clock.advance(1000);
  await flow.send('17', 'packed');
  await test.clock.advance(1000);
  const nameOf = (id: string | undefined): string | undefined =>
    spans.find(({ spanId }) => spanId === id)?.name;
  const job = 'process workflow:order';
  t.strictSame(
    spans.map(({ name, parentId }) => `${name} in ${nameOf(parentId) ?? 'none'}`),
    [
      'request in none',
      'bank in step charge',
      `step charge in ${job}`,
      `${job} in request`,
      `step stock in ${job}`,
      `${job} in request`,
    ],
  );
  t.equal(new Set(spans.map(({ traceId }) => traceId)).size, 1);
});

t.test('so is a run that was started without a span', async (t) => {
  await using test = await startTestNode();
  const flow = test.client.workflow('order', async (run) => {
    await run.step('charge', () => undefined);
    await run.waitFor('packed');
    await run.step('ship', () => undefined);
  });
  const id = await flow.start(null);
  void flow.work();
  await test.clock.advance(1000);
  await inRequest(() => flow.send(id, 'packed'));
  await flow.result(id);
  const [charge, ship] = spans.filter(({ name }) => name.startsWith('step '));
  t.equal(ship!.traceId, charge!.traceId);
});

t.test('a deployment wakes a run in its own trace', async (t) => {
  await using test = await startTestNode();
  const old = test.client.workflow('order', async (run) => {
    await run.step('charge', () => undefined);
    await run.waitFor('packed');
  });
  await old.start(null);
  const stopping = new AbortController();
  const working = old.work({ signal: stopping.signal });
  await test.clock.advance(1000);
  stopping.abort();
  await working;
  const next = test.client.workflow('order', async (run) => {
    await run.step('charge', () => undefined);
    await run.step('ship', () => undefined, { added: true });
    await run.waitFor('packed');
  });
  void next.work();
  await until('the added step', () => spans.some(({ name }) => name === 'step ship'));
  const [charge, ship] = spans.filter(({ name }) => name.startsWith('step '));
  t.equal(ship!.traceId, charge!.traceId);
});

t.test('batches, transactions, and pushes that are repeated with a key', async (t) => {
  await using test = await startTestNode();
  const { client, clock } = test;
  const queue = client.queue('mail');
  await inRequest(() => queue.pushMany([1, 2]));
  await inRequest(() => client.transaction((tx) => tx.queue('mail').push(3)));
  const once = (): Promise<number> => queue.push(4, { idempotencyKey: 'once' });
  t.equal(await once(), await once());
  void queue.workInBatches(() => {});
  await clock.advance(0);
  t.match(spans.at(-1), { name: 'process mail', parentId: undefined, links: 3 });
});

t.test('an attempt that its handler fails, or that passes its time limit, has an error', async (t) => {
  await using test = await startTestNode();
  const queue = test.client.queue('mail');
  await queue.pushMany(['fails', 'hangs'], { maxTries: 1, timeLimitMs: 60_000 });
  spans.length = 0;
  const handler = (job: Job): Promise<unknown> =>
    job.value === 'fails' ? job.fail('no address') : new Promise(() => undefined);
  void queue.work(handler, { onError: () => {} });
  await test.clock.advance(120_000, { handlerMs: 100 });
  t.strictSame(
    spans.map(({ status }) => status),
    [SpanStatusCode.ERROR, SpanStatusCode.ERROR],
  );
});

t.test('a tracer that throws fails neither a push nor a job', async (t) => {
  await using test = await startTestNode();
  const queue = test.client.queue('mail');
  const warn = t.capture(process, 'emitWarning');
  t.teardown(() => void (broken = null));
  let runs = 0;
  void queue.work(() => ++runs);
  const steps = ['startSpan', 'with', 'end'] as const;
  for (const [i, name] of steps.entries()) {
    broken = name;
    t.equal(await queue.run(0, { maxTries: 1 }), i + 1);
  }
  t.equal(warn().length, 1);
});
