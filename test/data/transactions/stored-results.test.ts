// @shares-process
// A result stays the same when it passes through a stored answer.
import t from '../../support/tap.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';

const { client } = await startTestNode({ after: (close) => t.teardown(close) });
const VALUES = [null, false, 0, '', [], [null], { a: null }];

t.test('the result of a transaction with an idempotency key', async (t) => {
  for (const writes of [true, false])
    for (const [i, value] of [undefined, ...VALUES].entries()) {
      const run = (result: unknown): Promise<unknown> =>
        client.transaction(
          (tx) => {
            if (writes) tx.counter('calls').add(1);
            return result;
          },
          { idempotencyKey: `tx ${writes} ${i}` },
        );
      t.strictSame([await run(value), await run(value === null ? undefined : null)], [value, value]);
    }
});

t.test('a value that is popped or moved with an idempotency key', async (t) => {
  const stack = client.stack('s');
  for (const [i, value] of VALUES.entries()) {
    await stack.push(value);
    const move = (): Promise<unknown> => stack.move('t', { idempotencyKey: `move ${i}` });
    const pop = (): Promise<unknown> => client.stack('t').pop({ idempotencyKey: `pop ${i}` });
    t.strictSame([await move(), await move(), await pop(), await pop()], [value, value, value, value]);
  }
  const pop = (): Promise<unknown> => stack.pop({ idempotencyKey: 'empty' });
  t.strictSame([await pop(), await pop()], [undefined, undefined]);
});

t.test('the result of a job', async (t) => {
  const queue = client.queue<number>('results');
  void queue.work((job) => VALUES[job.value]);
  for (const [i, value] of VALUES.entries()) t.strictSame(await queue.run(i), value);
});

t.test('the results of a workflow and of its steps', async (t) => {
  const values = [undefined, ...VALUES];
  const seen: unknown[] = [];
  const workflow = client.workflow('results', async (run, i: number) => {
    seen[i] = await run.step('step', () => values[i]);
    return values[i];
  });
  void workflow.work();
  for (const [i, value] of values.entries()) {
    await workflow.start(i, { id: `${i}` });
    t.strictSame([await workflow.result(`${i}`), seen[i]], [value, value]);
  }
});
