// @shares-process
import t from '../support/tap.ts';
import { defineMachine } from '../../lib/index.ts';
import { startTestNode } from '../../lib/testing.ts';

const GIF = Buffer.from('GIF');

t.test('every read of a stack returns binary values as Buffers', async (t) => {
  const { client } = await startTestNode({ after: (close) => t.teardown(close) });
  const stack = client.stack<{ image: Buffer }>('images');
  await stack.pushMany(Array.from({ length: 6 }, () => ({ image: GIF })));
  const read = [
    await stack.top(),
    (await stack.range(0, 0))[0],
    (await stack.values().next()).value ?? undefined,
    await stack.pop(),
    await stack.pop({ waitMs: 60_000 }),
    (await stack.popMany(1))[0],
    await stack.move('moved'),
    await client.transaction((tx) => tx.stack<{ image: Buffer }>('images').pop()),
  ];
  const stop = new AbortController();
  await stack.work((value) => (read.push(value), stop.abort()), { signal: stop.signal });
  t.strictSame(
    read.map((value) => value?.image.toString('base64')),
    Array(9).fill('R0lG'),
  );
});

t.test("a custom machine's answers have Buffers, and its inputs stay plain bytes", async (t) => {
  const echo = (_: unknown, input: Uint8Array): unknown => [Buffer.isBuffer(input), input];
  const machine = defineMachine({ name: 'echo', collections: {}, commands: { echo }, queries: { echo } });
  const { client } = await startTestNode({ machine, after: (close) => t.teardown(close) });
  const calls = client.for(machine);
  const answers = [
    await calls.send('echo', GIF),
    await calls.ask('echo', GIF),
    ...(await calls.sendMany('echo', [GIF])),
  ];
  for (const [wasBuffer, output] of answers as [boolean, Buffer][])
    t.strictSame([wasBuffer, output.toString('base64')], [false, 'R0lG']);
});
