import t from '../../support/tap.ts';
import { combine, MapPart } from '../../../lib/primitives.ts';
import { startTestNode } from '../../../lib/testing.ts';
import { expectWarnings } from '../../support/expect-warnings.ts';
import { until } from '../../support/until.ts';

t.test('a message goes to all who listen, in order, and is kept for nobody', async (t) => {
  const { client } = await startTestNode({ after: (close) => t.teardown(close) });
  const chat = client.topic('chat');
  const heard: unknown[][] = [[], []];
  const first = await chat.subscribe((message) => heard[0]!.push(message));
  await chat.publish('early');
  const second = await chat.subscribe((message) => heard[1]!.push(message));
  await client.topic('chat2').publish('elsewhere');
  await Promise.all([1, 1, { at: Buffer.from('a') }, null].map((message) => chat.publish(message)));
  await until('both to hear all', () => heard[0]!.length === 5 && heard[1]!.length === 4);
  t.strictSame(heard[1], [1, 1, { at: Buffer.from('a') }, null]);
  t.strictSame(heard[0], ['early', ...heard[1]!]);
  for await (const map of client.maps()) t.fail(`${map.name} is kept`);

  await first.close();
  await chat.publish('late');
  await until('the other to hear it', () => heard[1]!.length === 5);
  t.equal(heard[0]!.length, 5, 'a closed subscription hears nothing');
  await client.close();
  await until('the end', () => second.signal.aborted);
  t.match(second.signal.reason, { code: 'CLOSED' });
});

t.test('a subscriber that has missed messages is told so, and continues', async (t) => {
  const machine = combine({ name: 'small', parts: [new MapPart({ recentBytes: 64 << 10 })] });
  const { client } = await startTestNode({ machine, after: (close) => t.teardown(close) });
  const news = client.topic<string>('news');
  let missed = 0;
  let last = '';
  await news.subscribe((text) => (last = text), { onMissed: () => missed++ });
  await Promise.all(Array.from({ length: 100 }, () => news.publish('x'.repeat(10_000))));
  await until('the gap', () => missed > 0);
  // The rest of the burst may cause a second gap, which can swallow the next message, but never in silence.
  const earlierGaps = missed;
  await news.publish('next');
  await until('the next message, or its gap', () => last === 'next' || missed > earlierGaps);
  const gaps = missed;
  await news.publish('last');
  await until('the last message', () => last === 'last');
  t.equal(missed, gaps);
  await t.rejects(
    news.subscribe(() => 0, { onMised: 1 } as never),
    { message: /did you mean onMissed/ },
  );
  t.throws(() => client.topic(undefined as never), { code: 'BAD_OPTION' });
});

t.test('missed durable messages cause a warning only without onMissed', async (t) => {
  expectWarnings(t, 'CORDWOOD_MESSAGES_MISSED');
  const warnings: Error[] = [];
  process.on('warning', (warning) => warnings.push(warning));
  const machine = combine({ name: 'small', parts: [new MapPart({ recentBytes: 64 << 10 })] });
  const { client } = await startTestNode({ machine, after: (close) => t.teardown(close) });
  const flood = (name: string): Promise<unknown> =>
    Promise.all(Array.from({ length: 100 }, () => client.topic(name).publish('x'.repeat(10_000))));
  let missed = 0;
  await client.topic('handled').subscribe(() => undefined, { onMissed: () => missed++ });
  await flood('handled');
  await until('the gap', () => missed > 0);
  await client.topic('unhandled').subscribe(() => undefined);
  await flood('unhandled');
  await until('the warning', () => warnings.length > 0);
  t.match(warnings, [{ code: 'CORDWOOD_MESSAGES_MISSED', message: /"unhandled".*onMissed/ }]);
});
