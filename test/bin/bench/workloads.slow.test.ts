// Verification must detect a cluster that loses or repeats a write, and must accept every legitimate outcome.
import t from '../../support/tap.ts';
import { WORKLOADS } from '../../../bin/bench/bench-run.ts';
import { DeliveryLedger } from '../../../bin/bench/delivery-ledger.ts';
import { concurrently, type VerificationCounts } from '../../../bin/bench/workload.ts';
import { Client } from '../../../lib/client.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { startOneNode } from '../../support/cluster/one-node.ts';

const unmeasured = { timeoutMs: 60_000 };
const client = Client.local(await startOneNode(t), unmeasured);
t.teardown(() => client.close());
const settings = { clients: [client], name: 'data', concurrency: 2, valueBytes: 16, unmeasured };

type Fault = (call: () => Promise<unknown>) => Promise<unknown>;
const timeout = (): Promise<never> =>
  Promise.reject(new CordwoodError('TIMEOUT', 'injected', { outcome: 'unknown' }));
const rejection = (): Promise<never> => Promise.reject(new CordwoodError('BUSY', 'injected'));
const lose: Fault = async () => 1;

/** Runs a workload in which `fault` replaces the fourth call of `method`, on the client or on any of its handles. */
async function run(
  name: keyof typeof WORKLOADS,
  method: string,
  fault: Fault,
  valueBytes = 16,
): Promise<VerificationCounts> {
  let calls = 0;
  const wrap = <T extends object>(real: T): T =>
    new Proxy(real, {
      get(target, key) {
        const member: unknown = Reflect.get(target, key);
        if (typeof member !== 'function') return member;
        return (...args: unknown[]) => {
          const call = () => member.apply(target, args) as Promise<object | undefined>;
          if (key === method && ++calls === 4) return fault(call);
          if (key === 'take') return call().then((job) => job && wrap(job));
          return key === 'map' || key === 'queue' || key === 'stack' ? wrap(call()) : call();
        };
      },
    });
  const workload = WORKLOADS[name].create({ ...settings, valueBytes, clients: [wrap(client)] });
  await workload.prepare();
  await concurrently(settings.concurrency, async (slot) => {
    for (let i = 0; i < 6; i++)
      await workload.send(slot, 0).then(
        (response) => workload.onSuccess(slot, response),
        (error: unknown) => workload.onFailure(slot, error as CordwoodError),
      );
  });
  await workload.verify();
  await workload.remove(client);
  if (calls < 4) throw new Error(`the fault in ${method} was not injected`);
  return workload.counts;
}

t.test('a lost write is detected', async (t) => {
  for (const [name, method] of [
    ['push-pop', 'push'],
    ['jobs', 'push'],
    ['jobs', 'ack'],
    ['put', 'put'],
  ] as const)
    t.has(await run(name, method, lose), { lost: 1, unexpected: 0 }, `${name}: ${method}`);
  t.has(await run('get', 'get', async () => undefined), { lost: 1 }, 'get');
  // Only four values of this size fit into the map, so every key is overwritten.
  t.has(
    await run('put', 'put', lose, 3_000_000),
    { lost: 1, unexpected: 0 },
    'a later put does not hide the loss',
  );
});

t.test('duplicates, corrupt values and applied rejections are detected', async (t) => {
  for (const name of ['push-pop', 'jobs'] as const)
    t.has(await run(name, 'push', (call) => Promise.all([call(), call()])), { lost: 0, unexpected: 1 }, name);
  for (const [name, method] of [
    ['push-pop', 'push'],
    ['jobs', 'push'],
    ['put', 'put'],
  ] as const)
    t.has(await run(name, method, (call) => call().then(rejection)), { lost: 0, unexpected: 1 }, name);
  const corrupt: Fault = async (call) =>
    ((await call()) as Uint8Array).map((byte, i) => (i === 12 ? ~byte : byte));
  t.has(await run('push-pop', 'pop', corrupt), { lost: 1, unexpected: 1 });
});

t.test('rejections and unknown outcomes raise no false alarm', async (t) => {
  const faults: Record<string, Fault> = {
    rejected: rejection,
    dropped: timeout,
    applied: (call) => call().then(timeout),
  };
  const steps = [
    ['push-pop', 'push', 'pop'],
    ['jobs', 'push', 'take', 'ack'],
    ['put', 'put'],
    ['get', 'get'],
  ] as const;
  for (const [name, ...methods] of steps)
    for (const method of methods)
      for (const [outcome, fault] of Object.entries(faults)) {
        const unverifiable = outcome === 'applied' && (method === 'pop' || method === 'take') ? 1 : 0;
        t.has(
          await run(name, method, fault),
          { lost: 0, unexpected: 0, unverifiable },
          `${name}: ${method} ${outcome}`,
        );
      }
});

t.test('values that are unaccounted for are bounded', async (t) => {
  const ledger = new DeliveryLedger({ ...settings, valueBytes: 1 << 20 });
  for (let i = 0; i < 2 * settings.concurrency + 128; i++) ledger.beginPush();
  t.throws(() => ledger.beginPush(), { code: 'LIMIT' });
});
