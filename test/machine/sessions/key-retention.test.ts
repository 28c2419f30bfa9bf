// @shares-process
import assert from 'node:assert/strict';
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { Redis } from 'ioredis';
import t from '../../support/tap.ts';
import { converse } from '../../../bin/nc/converse.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { Client } from '../../../lib/index.ts';
import { KEY_RETENTION_LEVEL } from '../../../lib/machine/engine-levels.ts';
import { engineFeature } from '../../../lib/machine/features.ts';
import { withOwner } from '../../../lib/machine/sessions/keys/key-owners.ts';
import { encodeReceipt } from '../../../lib/machine/sessions/receipt.ts';
import type { ReplicatedState } from '../../../lib/machine/sessions/replicated-state.ts';
import { defaultSessionLimits } from '../../../lib/machine/sessions/session-table.ts';
import { aboutKeyRetention, keyMetricsOf } from '../../../lib/node/8-api/status/key-retention.ts';
import { Status } from '../../../protocol/constants.ts';
import { CommandHost } from '../../bin/support/run-command.ts';
import { PagedDisk, SMALL_FILES } from '../../bytes/paging/paged-disk.ts';
import { ask } from '../../server/support/http.ts';
import { serveOneNode } from '../../server/support/serve-one-node.ts';
import { applyAll, applyOne, chunked, collect, keyed } from '../support/run-machine.ts';
import { copyOf, fresh } from '../support/state-calls.ts';

const LIMITS = { maxKeys: 3, maxKeyBytes: 10_000 };

function activated(state: ReplicatedState, level = KEY_RETENTION_LEVEL): ReplicatedState {
  state.applyConfig({ index: state.appliedIndex + 1, timeMs: 0 }, [engineFeature(level)]);
  return state;
}

/** Pushes once for each letter, which is the key. Returns the sizes in the answers. */
function pushes(state: ReplicatedState, keys: string, timeMs = 0): string {
  const writes = keys.split('').map((key) => keyed(key, [StackOp.push, 's', key]));
  return applyAll(state, writes, timeMs)
    .map(({ value }) => value)
    .join(' ');
}

t.test(
  'keys last for five minutes from the activation on, including those that were stored before',
  async (t) => {
    let state = activated(fresh(LIMITS), KEY_RETENTION_LEVEL - 1);
    t.equal(pushes(state, 'abcda'), '1 2 3 4 5');
    t.match(aboutKeyRetention(state), [{ code: 'KEYS_FORGOTTEN_EARLY', message: /before the activation/ }]);
    state = activated(await copyOf(state, LIMITS));
    t.equal(pushes(state, 'efgh', 1000), '6 7 8 9');
    state = await copyOf(state, LIMITS);
    t.equal(pushes(state, 'cdae', 299_999), '3 4 5 6');
    for (const key of 'ce') t.equal(applyOne(state, keyed(key, [StackOp.pop, 's'])).status, Status.keyReused);
    t.strictSame(keyMetricsOf(state), { count: 7, oldestAgeMs: 299_999 });
    state.applyEmpty({ index: state.appliedIndex + 1, timeMs: state.dueMs! });
    t.strictSame([keyMetricsOf(state)!.count, state.dueMs], [3, null], 'an idle cluster frees them');
    t.equal(pushes(state, 'fghe', 3_600_000), '7 8 9 10');
    t.strictSame(aboutKeyRetention(state), []);
  },
);

t.test('the ceiling is not blamed for a key that was forgotten before the activation', async (t) => {
  const state = activated(fresh(LIMITS), KEY_RETENTION_LEVEL - 1);
  pushes(state, 'abcd');
  t.match(aboutKeyRetention(activated(state)), [{ message: /again\. That happened before the activation/ }]);
  state.keys.maxDisplacedKeys = 1;
  pushes(state, 'ef');
  t.match(aboutKeyRetention(state), [{ message: /at most 4 keys/ }]);
});

t.test('a digest that looks tagged by chance has the same owner before and after a snapshot', async (t) => {
  const state = activated(fresh(LIMITS), KEY_RETENTION_LEVEL - 1);
  const receipt = encodeReceipt(Buffer.from('r'), withOwner(new Uint8Array(32), 7), Uint8Array.of(1));
  state.applyBatch(receipt, 0, receipt.length, { index: 2, timeMs: 0 }, []);
  for (const replica of [state, await copyOf(state, LIMITS)]) t.equal(pushes(replica, 'abca'), '1 2 3 4');
});

t.test('at the ceiling, the oldest key goes, and a finding says so', async (t) => {
  const state = activated(fresh(LIMITS));
  state.keys.maxDisplacedKeys = 2;
  t.equal(pushes(state, 'abcdea'), '1 2 3 4 5 1');
  t.strictSame(aboutKeyRetention(state), []);
  t.equal(pushes(state, 'fba', 7000), '6 2 7');
  t.match(aboutKeyRetention(state), [{ severity: 'warning', message: /after only 7 s.* at most 5 keys/ }]);
  state.clock = { read: () => 307_000 };
  t.strictSame(aboutKeyRetention(state), []);
});

t.test('paged keys give the same answers, and the same snapshot while commands continue', async (t) => {
  const limits = { maxKeys: 50, maxKeyBytes: 700_000 };
  const [plain, paged, disk] = [fresh(limits), fresh(limits), new PagedDisk()];
  paged.startPaging(disk.device, 0, SMALL_FILES);
  paged.pager.poisons = true;
  for (const state of [plain, paged]) activated(state);
  let n = 0;
  const work = (rounds: number): void => {
    for (const last = n + rounds; n < last; n++) {
      const pops = [n, n >> 1].map((key) => keyed(`pop ${key}`, [StackOp.pop, 's']));
      const writes = [keyed(`push ${n}`, [StackOp.push, 's', `${n}`.padEnd(7000, `-${n}`)]), ...pops];
      assert.deepEqual(applyAll(paged, writes, 2000 * n), applyAll(plain, writes, 2000 * n));
      disk.endJobs();
    }
  };
  work(220);
  const [expected, view] = [collect(plain.snapshot()), paged.snapshot()];
  const chunks = Array.from(view.chunks(), (chunk) => {
    work(20);
    return Buffer.from(chunk);
  });
  view.release();
  t.ok(Buffer.concat(chunks).equals(expected));
  await disk.during(paged.restore(chunked(collect(plain.snapshot()))));
  work(20);
  t.equal(paged.hash(), plain.hash());
  t.ok(paged.pager.status.misses > 100);
});

t.test(
  'a dropped response has the form that earlier clients report at once, as an unknown outcome',
  async (t) => {
    const state = activated(fresh(LIMITS));
    const popWith = (key: string) =>
      applyAll(state, [{ body: [StackOp.push, 's', 'x'.repeat(6000)] }, keyed(key, [StackOp.pop, 's'])])[1];
    for (const key of 'ab') popWith(key);
    t.match(popWith('a'), { status: 68, value: { code: 'TOO_LARGE', message: /was applied/ } });
  },
);

t.test('every interface says that the command of a dropped response was applied', async (t) => {
  const defaults = { ...defaultSessionLimits };
  Object.assign(defaultSessionLimits, LIMITS);
  const { server, port } = await serveOneNode(t).finally(() => Object.assign(defaultSessionLimits, defaults));
  await using client = await Client.connect({ addresses: [server.address] });
  const [host, redis] = [new CommandHost(), new Redis(port, '127.0.0.1')];
  t.teardown(() => {
    redis.disconnect();
    return host.close();
  });
  await client.stack('s').pushMany(['1', '2', '3', '4'].map((digit) => digit.repeat(6000)));
  const activate = () => client.admin.activateFeatures({ idempotencyKey: 'admin' });
  await activate();
  for (const idempotencyKey of 'abc') await client.stack('s').pop({ idempotencyKey });

  const error = { code: 'RESPONSE_DROPPED', outcome: 'unknown', message: /was applied/ };
  await t.rejects(client.stack('s').pop({ idempotencyKey: 'a' }), error);
  await t.rejects(client.stack('s').pop({ idempotencyKey: 'a', waitMs: 5000 }), error);
  await t.rejects(activate(), error);
  const together = await Promise.allSettled(
    ['c', 'c', 'b', 'c'].map((idempotencyKey) => client.stack('s').pop({ idempotencyKey })),
  );
  const kept = { value: '2'.repeat(6000) };
  t.match(together, [kept, kept, { reason: error }, kept]);
  const reply = await ask(port, '/v1/stacks/s/pop', { method: 'POST', headers: { 'idempotency-key': 'a' } });
  t.match([reply.status, JSON.parse(reply.text)], [504, { error }]);
  const words = ['s', '--idempotency-key', 'a'];
  const line = /RESPONSE_DROPPED .*was applied.*unknown\)/;
  await t.rejects(redis.call('pop', ...words), { message: line });
  t.match(await host.run(['pop', ...words], { CORDWOOD_ADDR: server.address }), { code: 4, stderr: line });
  const [input, output] = [Readable.from([Buffer.from(`pop ${words.join(' ')}\n`)]), new PassThrough()];
  t.equal(await converse(client, input, output, { timeout: 5000, window: 16 }, false), 4);
  t.match(await text(output.end()), line);
  t.equal(await client.stack('s').size(), 1);
  t.match((await ask(port, '/metrics')).text, /^cordwood_idempotency_key_oldest_age_seconds\S* [\d.]*[1-9]/m);
});

t.test('a repeated start of a workflow run with its own ID needs no response', async (t) => {
  const defaults = { ...defaultSessionLimits };
  Object.assign(defaultSessionLimits, LIMITS);
  const { server } = await serveOneNode(t).finally(() => Object.assign(defaultSessionLimits, defaults));
  await using client = await Client.connect({ addresses: [server.address] });
  const flow = client.workflow('order', () => null);
  const own = { id: 'order-7'.padEnd(70, '.'), idempotencyKey: 'own' };
  await flow.start(null, own);
  await flow.start(null, { idempotencyKey: 'generated' });
  await client.stack('s').pushMany(['1', '2', '3'].map((digit) => digit.repeat(6000)));
  for (const idempotencyKey of 'abc') await client.stack('s').pop({ idempotencyKey });

  t.equal(await flow.start(null, own), own.id);
  t.strictSame(await flow.tryStart(null, { ...own, reuseId: true }), { id: own.id, started: false });
  const dropped = { code: 'RESPONSE_DROPPED' };
  await t.rejects(flow.start(null, { idempotencyKey: 'generated' }), dropped);
  await t.rejects(
    flow.start(null, { ...own, id: 'never started' }),
    dropped,
    'the key belongs to another run',
  );
});
