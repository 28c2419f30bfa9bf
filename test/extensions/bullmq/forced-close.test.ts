import { setImmediate } from 'node:timers/promises';
import { Worker } from 'bullmq';
import t from '../../support/tap.ts';
import { createCordwoodBackend } from '../../../lib/bullmq.ts';
import { Client } from '../../../lib/client.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';
import { until } from '../../support/until.ts';

const { node } = await startTestNode({ after: (close) => t.teardown(close) });
const warnings: unknown[] = [];
process.on('warning', ({ code }: NodeJS.ErrnoException) => warnings.push(code));

t.test("a close does not warn of the commands that a worker's forced close leaves behind", async (t) => {
  const connection = Client.local(node);
  const worker = new Worker('mail', null, { connection }, createCordwoodBackend);
  worker.on('error', () => undefined);
  t.teardown(() => worker.close(true).then(() => connection.close()));
  await worker.waitUntilReady();
  t.intercept(node, 'submit', { value: () => undefined });
  const sent = new Set<unknown>();
  const send = connection.send.bind(connection);
  connection.send = (command, options) => {
    sent.add((command as unknown[])[1]);
    return send(command, options);
  };
  // BullMQ's loop makes these two calls.
  void Promise.allSettled([worker.getNextJob('token', { block: false }), worker.startStalledCheckTimer()]);
  await until(
    () => `both commands, among ${[...sent].join()}`,
    () => sent.has('take') && sent.has('rescueStalled'),
  );
  await worker.close(true);
  t.ok(sent.has('announce'), 'the worker takes itself off the list');
  await connection.close();
  await setImmediate();
  t.strictSame(warnings, []);
});
