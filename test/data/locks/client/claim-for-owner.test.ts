// @shares-process
import t from '../../../support/tap.ts';
import { claimForOwner } from '../../../../lib/data/locks/client/claim-for-owner.ts';
import { call, type PartCalls } from '../../../../lib/client/part-calls.ts';
import { Client } from '../../../../lib/client.ts';
import { systemRuntime } from '../../../../lib/util/runtime.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Locks } from '../../../../lib/data/locks/operations.ts';
import { startOneNode } from '../../../support/cluster/one-node.ts';
import { until } from '../../../support/until.ts';

const client = Client.local(await startOneNode(t));

const bodyOf = (write: (out: ByteWriter) => void): Uint8Array => {
  const out = new ByteWriter();
  write(out);
  return out.take();
};
const calls: PartCalls = {
  runtime: systemRuntime,
  turnNow: () => systemRuntime.now(),
  answeredMs: () => systemRuntime.now(),
  waitToTake: () => Promise.resolve(false),
  level: client.partCalls.level,
  whenLevelsKnown: () => null,
  beforeNextCall: (makeCall) => makeCall(),
  write: async (options, decode, write) => {
    const { status, body } = await client.command(bodyOf(write), options);
    return decode(status, body, 0, body.length);
  },
  read: async (options, decode, write) => {
    const { status, body } = await client.query(bodyOf(write), options);
    return decode(status, body, 0, body.length);
  },
};

t.test('a node that notices late that its caller has left does not release the lock', async (t) => {
  const lock = client.lock('printer');
  const held = await lock.acquire();
  const request = { name: 'printer', owner: 'me', isPrivate: false, ttlMs: 60_000 };
  const left = new AbortController();
  // This node stands still while it waits.
  const frozen: PartCalls = {
    ...calls,
    read: () =>
      new Promise((_, reject) => {
        left.signal.addEventListener('abort', () => {
          reject(left.signal.reason as Error);
        });
      }),
  };
  const first = claimForOwner(frozen, request, 60_000, { signal: left.signal });
  await until('it waits', async () => (await lock.state()).waiting === 1);
  const again = claimForOwner(calls, request, 60_000, {});
  await held.release();
  const { token } = (await again)!;
  left.abort();
  await t.rejects(first);
  t.match(await lock.state(), { holders: [{ owner: 'me', token }] });
});

t.test('a claim that gives up is withdrawn, unless it holds the lock or was renewed', async (t) => {
  const lock = client.lock('scanner');
  const held = await lock.acquire();
  const request = { name: 'scanner', owner: 'me', isPrivate: false, ttlMs: 60_000 };
  t.equal(await claimForOwner(calls, request, 1, {}), null);
  t.equal((await lock.state()).waiting, 0, 'so it cannot get a lock that nobody will use');
  const { endMs } = await call<{ endMs: number }>(
    calls,
    Locks.acquire,
    { ...request, waits: true },
    undefined,
  );
  t.equal(await call(calls, Locks.withdraw, { ...request, endMs: endMs - 1 }, undefined), false);
  await held.release();
  t.equal(await call(calls, Locks.withdraw, { ...request, endMs }, undefined), false);
  t.match(await lock.state(), { holders: [{ owner: 'me' }] });
});
