// What only a stack's worker does about a lost lease, its first recovery and `onError`. test/client/workers.slow.test.ts has the
// behaviours that it shares with a queue's worker.
import { setImmediate } from 'node:timers/promises';
import t, { type Test } from '../../../../support/tap.ts';
import { Client } from '../../../../../lib/built-in/client.ts';
import { LockOp } from '../../../../../lib/data/locks/operations.ts';
import type { StackHandlerContext } from '../../../../../lib/data/stacks/client/worker/work-options.ts';
import { WorkerRetries } from '../../../../../lib/data/stacks/client/worker/worker-retries.ts';
import { StackOp } from '../../../../../lib/data/stacks/operations.ts';
import { RepeatLimiter } from '../../../../../lib/util/repeat-limiter.ts';
import { pause, systemRuntime } from '../../../../../lib/util/runtime.ts';
import { CordwoodError } from '../../../../../protocol/errors.ts';
import { onSlowLink } from '../../../../client/support/workers/faults.ts';
import { STACK } from '../../../../client/support/workers/kinds.ts';
import { startOneNode } from '../../../../support/cluster/one-node.ts';
import { until } from '../../../../support/until.ts';
import { contentsOf, intercepted, isFinish, isTake, start, unknown } from '../../support/workers.ts';

const ABANDONED = `s/taken/w-${'0a'.repeat(12)}/1`;
const HOUR_MS = 3_600_000;
const never = (): Promise<never> => new Promise(() => undefined);
const refused = (): Promise<never> =>
  Promise.reject(new CordwoodError('NO_LEADER', 'no leader', { outcome: 'not_applied' }));
const fail = (): never => {
  throw new Error('rotten');
};

/** Returns the texts of the test's warnings, without the usual pause between repeats. */
function warningsOf(t: Test): string[] {
  const texts: string[] = [];
  t.capture(RepeatLimiter.prototype, 'admits', () => true);
  t.capture(process, 'emitWarning', (text) => void texts.push(String(text)));
  return texts;
}

for (const ending of ['returns', 'throws'])
  for (const failures of [0, 1])
    t.test(`a worker warns if its handler ${ending} too late, after ${failures} refusals`, async (t) => {
      const warnings = warningsOf(t);
      const { cluster, client, signal, stop } = await start(['a']);
      let [runs, refusals] = [0, 0];
      const stack = intercepted(client, 's', (command, send) =>
        runs > 0 && !isTake(command) && refusals++ < failures ? refused() : send(),
      );
      const handle = async (): Promise<void> => {
        if (runs++ > 0) return;
        for await (const { name } of client.stacks('s/taken/')) await client.stack(name).move('s');
        if (ending === 'throws') fail();
      };
      const worker = stack.work(handle, { signal, onError: () => undefined });
      await cluster.run(10_000);
      t.equal(runs, 2);
      t.match(warnings, [/"s" has finished a value that had already been moved back.*block the event loop/]);
      t.strictSame(await stop(worker), { s: [] });
    });

t.test('a worker does not warn of a value that its own first attempt has removed', async (t) => {
  const warnings = warningsOf(t);
  const { cluster, client, signal, stop } = await start(['rotten', 'a']);
  const lost = new Set<unknown>();
  const stack = intercepted(client, 's', (command, send) => {
    const isRemoval = isFinish(command) || (command[2] === 's/failed' && lost.size > 0);
    return isRemoval && lost.size < lost.add(command[1]).size ? send().then(unknown) : send();
  });
  const worker = stack.work((value) => value === 'a' || fail(), { signal, onError: () => undefined });
  await cluster.run(5000);
  t.strictSame([await stop(worker), lost.size, warnings], [{ s: [], 's/failed': ['rotten'] }, 2, []]);
});

for (const isAlone of [true, false])
  t.test(
    `a deletion outlasts the lease, while ${isAlone ? 'its worker is cut off' : 'all nodes are down'}`,
    async (t) => {
      const warnings = warningsOf(t);
      const { cluster, client, signal, stop } = await start(['a']);
      let [runs, isCutOff] = [0, false];
      const stack = intercepted(client, 's', (_, send) => (isCutOff ? unknown() : send()));
      const handle = (): void => {
        if (runs++ > 0) return;
        isCutOff = true;
        if (!isAlone) for (const node of cluster.nodes) node.crash(false);
      };
      const workers = [stack.work(handle, { signal, leaseMs: 5000 })];
      await cluster.until('the handler', () => runs > 0, 5000);
      workers.push(cluster.client().stack('s').work(handle, { signal, leaseMs: 5000 }));
      await cluster.run(20_000);
      isCutOff = false;
      for (const node of cluster.nodes) node.start();
      await cluster.run(20_000);
      t.equal(runs, isAlone ? 2 : 1);
      t.match(
        warnings,
        isAlone ? [/has lost its lease, so the values in progress may be handled again/] : [],
      );
      t.strictSame(await stop(...workers), { s: [] });
    },
  );

for (const ending of ['returns', 'throws'])
  t.test(
    `a worker that stops in an outage says that it gives up a value whose handler ${ending}`,
    async (t) => {
      const warnings = warningsOf(t);
      const { cluster, client } = await start(['a']);
      const stopping = new AbortController();
      const handle = (): void => {
        for (const node of cluster.nodes) node.crash(false);
        stopping.abort();
        if (ending === 'throws') fail();
      };
      const options = { signal: stopping.signal, leaseMs: 3000, onError: () => undefined };
      await cluster.settle(client.stack('s').work(handle, options));
      t.match(warnings, [/"s" has stopped before the cluster confirmed the outcome of a value/]);
    },
  );

t.test('one warning about the lease does not silence another', async (t) => {
  const warnings: string[] = [];
  t.capture(process, 'emitWarning', (text) => void warnings.push(String(text)));
  const retries = new WorkerRetries(systemRuntime, 's', new AbortController().signal);
  for (const what of ['is late', 'repeats a value', 'is late']) retries.warnOfLease(what);
  t.match(warnings, [/is late/, /repeats a value/]);
});

t.test('a worker keeps its ID, uses no name twice, and releases its lock only at its end', async (t) => {
  warningsOf(t);
  const { cluster, client, signal, stop } = await start(['a']);
  const targets: string[] = [];
  let releases = 0;
  const stack = intercepted(client, 's', (command, send) => {
    if (isTake(command)) targets.push(command[2] as string);
    if (command[0] === LockOp.release) releases++;
    return send();
  });
  const worker = stack.work(() => undefined, { signal, leaseMs: 2000 });
  await cluster.run(1000);
  for (const node of cluster.nodes) node.crash(true);
  await cluster.run(20_000);
  for (const node of cluster.nodes) node.start();
  await cluster.run(10_000);
  await cluster.settle(client.stack('s').push('b'));
  await cluster.run(1000);
  t.strictSame(
    targets,
    [1, 2, 3, 4].map((serial) => targets[0]!.replace(/1$/, String(serial))),
  );
  t.equal(releases, 0);
  t.strictSame(await stop(worker), { s: [] });
});

for (const event of ['stays', 'is moved back', 'meets a stop'])
  t.test(`a value that arrives after the lease and ${event} is not handled needlessly`, async (t) => {
    const warnings = warningsOf(t);
    const { cluster, client, signal, stop } = await start(['a']);
    let [isLate, takes] = [false, 0];
    const stack = intercepted(client, 's', async (command, send) => {
      if (isLate && (command[0] === LockOp.renew || command[0] === LockOp.acquire)) return unknown();
      const result = await send();
      if (isTake(command) && ++takes === 1) {
        isLate = true;
        if (event === 'is moved back') await client.stack(command[2] as string).move('elsewhere');
        await pause(client.partCalls.runtime, 2000);
      }
      return result;
    });
    const seen: unknown[] = [];
    const worker = stack.work((value) => seen.push([value, takes]), { signal, leaseMs: 1000 });
    await cluster.run(4000);
    t.strictSame(seen, [], 'no handler starts without a lease');
    t.match(warnings, [/received a value after its lease.*download/]);
    isLate = event === 'meets a stop';
    await cluster.run(2000);
    t.strictSame(seen, event === 'stays' ? [['a', 1]] : []);
    t.strictSame(await stop(worker), {
      s: isLate ? ['a'] : [],
      ...(event === 'is moved back' && { elsewhere: ['a'] }),
    });
  });

t.test('a handler that first reads its signal after its lock has expired is told to stop', async (t) => {
  warningsOf(t);
  const { cluster, client, signal, stop } = await start(['a']);
  const { runtime } = client.partCalls;
  let isCutOff = false;
  const stack = intercepted(client, 's', (_, send) => (isCutOff ? unknown() : send()));
  const told: boolean[] = [];
  const handle = async (_: unknown, context: StackHandlerContext): Promise<void> => {
    if (told.length === 0) await pause(runtime, 20_000);
    told.push(context.signal.aborted);
  };
  const worker = stack.work(handle, { signal, leaseMs: 1000 });
  await cluster.run(1000);
  isCutOff = true;
  await cluster.run(3000);
  isCutOff = false;
  await cluster.run(3000);
  // That the next lock outlasts an outage says nothing about the first.
  for (const node of cluster.nodes) node.crash(true);
  await cluster.run(3000);
  for (const node of cluster.nodes) node.start();
  await cluster.run(15_000);
  t.strictSame([told, await stop(worker)], [[true, false], { s: [] }]);
});

t.test('a slow link delivers a single value that takes longer than the lease', (t) =>
  onSlowLink({ count: 2, bytes: 1_500_000, concurrency: 1 })(t, STACK),
);

t.test('a worker says so if its link is too slow for its lease', async (t) => {
  const warnings = warningsOf(t);
  const { cluster, client, signal, stop } = await start(['a']);
  cluster.network.faults.add({ affects: (from) => from >= 1000, delayMs: 150 });
  const worker = client.stack('s').work(fail, { signal, leaseMs: 100 });
  await cluster.run(5000);
  t.match(warnings[0], /cannot take values, because its lock was not granted within its lease/);
  t.strictSame(await stop(worker), { s: ['a'] });
});

/** Starts a worker that stops at its first value. Its recovery continues only after `resume`. */
async function stopsAtOnce() {
  const { cluster, client, contents } = await start(['a']);
  await cluster.settle(client.stack(ABANDONED).push('abandoned'));
  const stopping = new AbortController();
  const { promise: resumed, resolve: resume } = withResolver();
  const { read } = client.partCalls;
  let reads = 0;
  const slowRead: typeof read = async (...inputs) => {
    // The first two are the rehearsal.
    if (++reads > 2) await resumed;
    return read(...inputs);
  };
  const stack = intercepted(client, 's', (_, send) => send(), { read: slowRead });
  const worker = stack.work(() => stopping.abort(), { signal: stopping.signal });
  await cluster.until('the first take, before any recovery', () => stopping.signal.aborted, 1000);
  return { cluster, client, contents, worker, resume };
}

function withResolver(): { promise: Promise<void>; resolve: () => void } {
  let resolve!: () => void;
  const promise = new Promise<void>((given) => (resolve = given));
  return { promise, resolve };
}

t.test("a worker that stops at its first value still recovers a dead worker's value", async (t) => {
  const { cluster, contents, worker, resume } = await stopsAtOnce();
  await cluster.run(1000);
  resume();
  await cluster.settle(worker);
  t.strictSame(await contents(), { s: ['abandoned'] });
});

t.test('a close ends the first recovery', async (t) => {
  const { cluster, client, worker, resume } = await stopsAtOnce();
  await cluster.run(1000);
  const closed = client.close();
  await cluster.run(10);
  resume();
  await cluster.settle(Promise.all([closed, worker]));
  t.strictSame(await cluster.settle(contentsOf(cluster.client())), { s: [], [ABANDONED]: ['abandoned'] });
});

t.test('in an outage, the first recovery does not add its timeout to that of the release', async (t) => {
  const { cluster, worker, resume } = await stopsAtOnce();
  for (const node of cluster.nodes) node.crash(true);
  // The deletion is repeated until the lease ends, after 28.5 s, and its last attempt and the release take 5 s each.
  await cluster.run(35_000);
  resume();
  await t.resolves(cluster.settle(worker, 4000));
});

t.test('a first recovery that has failed is repeated at once', async (t) => {
  const { cluster, client, signal, stop } = await start([]);
  await cluster.settle(client.stack(ABANDONED).push('abandoned'));
  let moves = 0;
  const stack = intercepted(client, 's', ([op, name], send) =>
    op === StackOp.move && name === ABANDONED && moves++ === 0 ? refused() : send(),
  );
  const seen: unknown[] = [];
  const worker = stack.work((value) => seen.push(value), { signal });
  await cluster.run(1000);
  t.strictSame([seen, await stop(worker)], [['abandoned'], { s: [] }]);
});

for (const moment of ['during the move', 'during onError', 'after a stop'])
  t.test(`a close that begins ${moment} waits for onError`, async (t) => {
    const node = await startOneNode(t);
    await using auditor = Client.local(node);
    const client = Client.local(node);
    await client.stack('s').push('rotten');
    const stopping = new AbortController();
    let closed: Promise<void> | undefined;
    const stack = intercepted(client, 's', ([, from, to], send) => {
      const isSetAside = to === 's/failed' && !(from as string).endsWith('/0');
      if (isSetAside && moment === 'during the move') closed = client.close();
      return send();
    });
    const hasLeft = async (): Promise<boolean> => !('locks' in (await contentsOf(auditor)));
    const onError = async (): Promise<void> => {
      if (moment === 'after a stop') {
        stopping.abort();
        await until('the release of the lock', hasLeft);
      }
      closed ??= client.close();
      await until('the release of the lock', hasLeft);
      await setImmediate();
      await client.stack('alerts').push('sent');
    };
    await stack.work(fail, { onError, signal: stopping.signal, closeGraceMs: HOUR_MS });
    await closed;
    t.strictSame(await contentsOf(auditor), { alerts: ['sent'], s: [], 's/failed': ['rotten'] });
  });

t.test('an onError that hangs takes no slot, and delays a close only for the grace period', async (t) => {
  const client = Client.local(await startOneNode(t));
  await client.stack('s').pushMany([1, 2, 3]);
  let calls = 0;
  void client.stack('s').work(fail, { onError: () => (calls++, never()), closeGraceMs: 50 });
  await until('all values have failed', () => calls === 3);
  await t.resolves(client.close());
});

t.test('an onError can wait for the close of its own client', async (t) => {
  const node = await startOneNode(t);
  await using auditor = Client.local(node);
  const client = Client.local(node);
  await client.stack('s').push('rotten');
  await client.stack('s').work(fail, { onError: () => client.close(), closeGraceMs: 50 });
  t.strictSame(await contentsOf(auditor), { s: [], 's/failed': ['rotten'] });
});
