// @shares-process
// What Dapr's conformance tests ask of pub/sub, and that a subscription keeps its place.
import t from '../../support/tap.ts';
import { until } from '../../support/until.ts';
import { TestComponent } from './support/component.ts';
import type { Answer, CallFailure, Sidecar } from './support/sidecar.ts';

const component = await TestComponent.start(t);
const QUICK = { backoffMs: '1', leaseMs: '1000' };

/** An app that subscribes: `handle` returns what went wrong with a message, or undefined. */
class App {
  readonly got: string[] = [];
  readonly sidecar: Sidecar;
  handle: (data: string) => string | undefined | Promise<string | undefined> = () => undefined;

  readonly #consumer: string;

  private constructor(sidecar: Sidecar, consumer: string) {
    this.sidecar = sidecar;
    this.#consumer = consumer;
  }

  static async start(consumerID: string, properties: object = QUICK): Promise<App> {
    const sidecar = component.sidecar('pubsub');
    await sidecar.call('PubSub/Init', { metadata: { properties: { consumerID, ...properties } } });
    return new App(sidecar, consumerID);
  }

  /** Resolves when the subscription is there. Returns what closes the stream. */
  async subscribe(topic: string, metadata: object = {}): Promise<() => Promise<void>> {
    const stream = this.sidecar.pull(topic, metadata as Record<string, string>);
    const closed = new Promise<void>((resolve) => stream.on('error', () => resolve()).on('end', resolve));
    stream.on('data', ({ data, id, topicName }: Answer) => {
      t.equal(topicName, topic);
      this.got.push(data.toString());
      void Promise.resolve(this.handle(data.toString())).then((problem) =>
        stream.write({
          ackMessageId: id,
          ackError: problem === undefined ? undefined : { message: problem },
        }),
      );
    });
    // Its queue comes with its settings, after the subscription itself.
    await until('the subscription is there', async () =>
      (await queues(topic)).some(({ name }) => name.includes(`:${topic}:${this.#consumer}:`)),
    );
    return () => {
      stream.cancel();
      return closed;
    };
  }
}

async function subscriptions(topic: string): Promise<number> {
  return component.client.map('dapr:pubsub:subscriptions').count(`${topic}||`);
}

let publisher = component.sidecar('pubsub');
const publish = (topic: string, data: string): Promise<Answer> =>
  publisher.call('PubSub/Publish', {
    topic,
    data: Buffer.from(data),
    contentType: 'text/plain',
    metadata: { a: 'b' },
  });
const numbers = (from: number, to: number): string[] =>
  Array.from({ length: to - from + 1 }, (_, i) => String(from + i));
/** The queues of the subscriptions to a topic. */
const queues = async (
  topic: string,
): Promise<{ name: string; waiting: number; failed: number; taken: number }[]> => {
  const found = [];
  for await (const info of component.client.queues()) if (info.name.includes(`:${topic}:`)) found.push(info);
  return found;
};

t.test('messages arrive in order, even if the app fails at some of them', async (t) => {
  const app = await App.start('conformance');
  let errors = 0;
  let counter = 0;
  const done: string[] = [];
  app.handle = (data) => {
    counter++;
    if (errors < 2 || counter % 5 === 0) {
      errors++;
      return 'simulated';
    }
    done.push(data);
    return undefined;
  };
  await app.subscribe('ten');
  for (const n of numbers(1, 10)) await publish('ten', n);
  await until('all are done', () => done.length === 10);
  t.strictSame(done, numbers(1, 10));
  t.strictSame(
    [...app.got].sort((a, b) => Number(a) - Number(b)),
    app.got,
    'a message comes again before the next one',
  );
  t.ok(app.got.length > 12);
});

t.test('each subscription gets every message that is published after its creation', async (t) => {
  const [a, b, other] = await Promise.all(['a', 'b', 'other'].map((name) => App.start(name)));
  await publish('shared', 'too early');
  await a!.subscribe('shared');
  await b!.subscribe('shared');
  await other!.subscribe('shared||too');
  await Promise.all(numbers(1, 300).map((n) => publish('shared', n)));
  await publish('shared||too', 'x');
  await until(
    'all are there',
    () => a!.got.length === 300 && b!.got.length === 300 && other!.got.length === 1,
  );
  t.strictSame(a!.got, b!.got, 'in the same order');
  t.strictSame(a!.got, numbers(1, 300));
  t.strictSame(other!.got, ['x']);
});

t.test('many messages at once keep their order and their metadata', async (t) => {
  const app = await App.start('bulk');
  const stream = app.sidecar.pull('bulk');
  const got: Answer[] = [];
  stream
    .on('error', () => undefined)
    .on('data', (message: Answer) => {
      got.push(message);
      stream.write({ ackMessageId: message.id });
    });
  await until('the subscription is there', async () => (await subscriptions('bulk')) === 1);
  const entries = numbers(1, 50).map((n) => ({
    entryId: n,
    event: Buffer.from(n),
    contentType: 'application/json',
    metadata: { n },
  }));
  t.strictSame((await publisher.call('PubSub/BulkPublish', { topic: 'bulk', entries })).failedEntries, []);
  await until('all are there', () => got.length === 50);
  t.strictSame(
    got.map(({ data, contentType, metadata, topicName }) => [
      data.toString(),
      contentType,
      metadata.n,
      topicName,
    ]),
    numbers(1, 50).map((n) => [n, 'application/json', n, 'bulk']),
  );
});

t.test('a subscription keeps its messages while its app is away', async (t) => {
  const app = await App.start('away');
  const close = await app.subscribe('kept');
  await publish('kept', '1');
  await until(
    'the first is done',
    async () => (await queues('kept'))[0]?.taken === 0 && app.got.length === 1,
  );
  await close();
  for (const n of numbers(2, 5)) await publish('kept', n);
  t.strictSame(app.got, ['1'], 'one that was closed gets no more');
  const again = await App.start('away');
  await again.subscribe('kept');
  await until('the others are there', () => again.got.length === 4);
  t.strictSame(again.got, numbers(2, 5));
});

t.test('an unanswered message comes first when the app returns', async (t) => {
  const app = await App.start('crash');
  app.handle = (data) => (data === '2' ? new Promise(() => undefined) : undefined);
  const close = await app.subscribe('crash');
  for (const n of numbers(1, 4)) await publish('crash', n);
  await until('it has the second', () => app.got.length === 2);
  await close();
  const again = await App.start('crash');
  await again.subscribe('crash');
  await until('the others are there', () => again.got.length === 3);
  t.strictSame(again.got, numbers(2, 4));
});

t.test('instances of an app share a subscription', async (t) => {
  const apps = await Promise.all([1, 2, 3].map(() => App.start('shop')));
  let atHand = 0;
  for (const app of apps) {
    app.handle = async () => {
      t.equal(++atHand, 1, 'one message at a time');
      await new Promise((resolve) => setImmediate(resolve));
      atHand--;
      return undefined;
    };
    await app.subscribe('orders');
  }
  for (const n of numbers(1, 30)) await publish('orders', n);
  await until('all are there', () => apps.reduce((sum, { got }) => sum + got.length, 0) === 30);
  t.equal(await subscriptions('orders'), 1);
  const all = apps.flatMap(({ got }) => got).map(Number);
  t.strictSame(
    all.sort((a, b) => a - b),
    numbers(1, 30).map(Number),
    'each goes to one of them',
  );
});

t.test('without ordered delivery, instances work in parallel', async (t) => {
  const apps = await Promise.all([1, 2].map(() => App.start('parallel', { ...QUICK, ordered: 'false' })));
  let release: () => void = () => undefined;
  const both = new Promise<void>((resolve) => (release = resolve));
  let atHand = 0;
  for (const app of apps) {
    app.handle = async () => {
      if (++atHand === 2) release();
      await both;
      return undefined;
    };
    await app.subscribe('parallel');
  }
  await publish('parallel', '1');
  await publish('parallel', '2');
  await both;
  t.strictSame([apps[0]!.got.length, apps[1]!.got.length], [1, 1]);
});

t.test('a message that always fails is put aside, and the next one is delivered', async (t) => {
  const app = await App.start('failing', { ...QUICK, maxTries: '3' });
  app.handle = (data) => (data === 'bad' ? 'no good' : undefined);
  await app.subscribe('failing');
  await publish('failing', 'bad');
  await publish('failing', 'good');
  await until('the next one is there', () => app.got.includes('good'));
  t.strictSame(app.got, ['bad', 'bad', 'bad', 'good']);
  const { name } = (await queues('failing'))[0]!;
  const failed = [];
  for await (const job of component.client.queue(name).failed()) failed.push(job);
  t.match(failed, [
    { value: { data: 'bad', contentType: 'text/plain', metadata: { a: 'b' } }, reason: 'no good' },
  ]);
  app.handle = () => undefined;
  await component.client.queue(name).retry();
  await until('it comes again', () => app.got.length === 5);
});

t.test('a full subscription refuses messages before others get them', async (t) => {
  const slow = await App.start('slow', { ...QUICK, maxMessages: '3' });
  const close = await slow.subscribe('full');
  await close();
  const quick = await App.start('quick');
  await quick.subscribe('full');
  for (const n of numbers(1, 3)) await publish('full', n);
  await until('all are there', () => quick.got.length === 3);
  const refused = (): Promise<unknown> => publish('full', '4').catch((error: unknown) => error);
  await refused();
  const copies = quick.got.length;
  for (let i = 0; i < 5; i++)
    t.match(await refused(), { code: 8, details: /until the subscriber catches up.*limit of 3 jobs/ });
  t.ok(quick.got.length <= copies + 1, 'not a copy for each attempt');
  const { failedEntries } = await publisher.call('PubSub/BulkPublish', {
    topic: 'full',
    entries: [{ entryId: 'x', event: Buffer.from('4') }],
  });
  t.match(failedEntries, [{ entryId: 'x', error: /until the subscriber catches up/ }]);
  await slow.subscribe('full');
  await until('there is room', () => slow.got.length === 3);
  await publish('full', '4');
  await until('it is there', () => slow.got.length === 4);
});

t.test('a subscription that no app serves ends, and its messages are removed', async (t) => {
  const app = await App.start('gone', { ...QUICK, subscriptionTtlMs: '1000' });
  const close = await app.subscribe('gone');
  await close();
  await publish('gone', 'lost with it');
  t.equal((await queues('gone')).length, 1);
  await until('it ends', async () => (await subscriptions('gone')) === 0);
  await publish('gone', 'for nobody');
  // Each process looks once when it begins to serve a component, and then every hour.
  await component.stop();
  await component.serve();
  publisher = component.sidecar('pubsub');
  const other = await App.start('other');
  await other.subscribe('something');
  await until('its queue is dropped', async () => (await queues('gone')).length === 0);
});

t.test('a subscription has no time to live unless its app sets one', async (t) => {
  const map = component.client.map('dapr:pubsub:subscriptions');
  const before = await App.start('lasting', { ...QUICK, subscriptionTtlMs: '604800000' });
  await (
    await before.subscribe('lasting')
  )();
  const { endMs, revision, value } = (await map.entry('lasting||lasting'))!;
  t.type(endMs, 'number');
  const close = await (await App.start('lasting')).subscribe('lasting');
  await until('it was renewed', async () => (await map.entry('lasting||lasting'))!.revision > revision);
  const entry = (await map.entry('lasting||lasting'))!;
  t.strictSame([entry.endMs, entry.value], [undefined, value]);
  await close();
});

t.test('a subscription stays as long as its app is connected', async (t) => {
  const app = await App.start('long', { ...QUICK, subscriptionTtlMs: '1000' });
  const close = await app.subscribe('long');
  const map = component.client.map('dapr:pubsub:subscriptions');
  const { endMs } = (await map.entry('long||long'))!;
  await until(
    'it was renewed several times',
    async () => (await map.entry('long||long'))!.endMs! > endMs! + 1500,
  );
  t.strictSame(app.got, []);
  await close();
});

t.test('a sidecar that shuts down gets no more messages, and completes its current ones', async (t) => {
  const app = await App.start('pausing');
  let end: (problem: undefined) => void = () => undefined;
  app.handle = () => new Promise((resolve) => (end = resolve));
  await app.subscribe('pausing');
  await publish('pausing', '1');
  await until('it has the first', () => app.got.length === 1);
  await app.sidecar.call('PubSub/Pause');
  await publish('pausing', '2');
  end(undefined);
  await until('the first is done', async () => {
    const [queue] = await queues('pausing');
    return queue!.taken === 0 && queue!.waiting === 1;
  });
  await app.sidecar.call('PubSub/Resume');
  await until('it has the second', () => app.got.length === 2);
  t.strictSame(app.got, ['1', '2']);
  end(undefined);
});

t.test('errors describe the mistake', async (t) => {
  const failure = (sidecar: Sidecar, topic: string, metadata = {}): Promise<CallFailure> =>
    new Promise((resolve) => sidecar.pull(topic, metadata).on('error', resolve).resume());
  const app = await App.start('wrong');
  t.match(await failure(app.sidecar, ''), { code: 3, details: /must specify a topic/ });
  t.match(await failure(app.sidecar, 'x', { ordered: 'yes' }), { code: 3, details: /ordered must be/ });
  t.match(await failure(app.sidecar, 'x'.repeat(300)), { code: 3, details: /at most \d+ bytes/ });
  t.match(await failure(component.sidecar('never-initialised'), 'x'), { code: 9, details: /consumerID/ });
  await t.rejects(App.start('wrong', { maxTries: '0' }), { code: 3, details: /maxTries must be/ });
  t.strictSame((await app.sidecar.call('PubSub/Features')).features, []);
  await app.sidecar.call('PubSub/Ping');
});

t.test('a sidecar that has replaced its idle connection can still subscribe', async (t) => {
  const first = component.sidecar('quiet');
  await first.call('PubSub/Init', { metadata: { properties: { consumerID: 'sleeper' } } });
  first.close();
  const stream = component.sidecar('quiet').pull('late');
  stream.on('error', () => undefined);
  const subscribed = component.client.map('dapr:quiet:subscriptions');
  await until('it has subscribed', async () => (await subscribed.count()) > 0);
  t.ok(await subscribed.entry('late||sleeper'));
  stream.cancel();
});
