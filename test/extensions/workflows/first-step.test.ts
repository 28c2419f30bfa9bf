// @shares-process
// Which code path a run takes if a deployment comes while its journal is empty.
import t, { type Test } from '../../support/tap.ts';
import { type Head, RunKeys, storeName } from '../../../lib/extensions/workflows/layout.ts';
import { Client, UnrecoverableError } from '../../../lib/index.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';
import { until } from '../../support/until.ts';
import { aborted, gate, working } from './support/rig.ts';

const { client, clock, node } = await startTestNode({ after: (close) => t.teardown(close) });

/** From version 2 on, new runs pay in a step with another name, and therefore under another key. */
function shop(t: Test) {
  const keys = new Set<string>();
  const define = (version: number, pay: (signal: AbortSignal) => unknown = () => 0, owner = client) =>
    owner.workflow(t.name, { version }, async (run) => {
      const name = run.lowestVersion < 2 ? 'charge' : 'capture';
      await run.step(name, ({ key, signal }) => (keys.add(key), pay(signal)), { maxTries: 1 });
      return run.lowestVersion;
    });
  /** Lets a worker begin the first step, and closes its client. */
  const interrupt = async (version: number, meanwhile?: () => Promise<unknown>): Promise<void> => {
    const [own, paying] = [Client.local(node), gate()];
    working(
      t,
      define(version, (signal) => (paying.open(), aborted(signal)), own),
      { closeGraceMs: 0 },
    );
    await paying.opened;
    await meanwhile?.();
    await own.close();
  };
  const finishes = async (version: number, lowest: number): Promise<void> => {
    working(t, define(version));
    t.strictSame([await define(version).result('r'), keys.size], [lowest, 1]);
  };
  return { define, interrupt, finishes, old: define(1) };
}

for (const version of [0, 1])
  for (const event of ['never', 'before', 'during', 'after'])
    t.test(`an interrupted first step keeps version ${version}; an event comes ${event}`, async (t) => {
      const { define, interrupt, finishes } = shop(t);
      const flow = define(version);
      const sendIf = async (now: string): Promise<unknown> => now === event && flow.send('r', 'note');
      await flow.start(null, { id: 'r' });
      await sendIf('before');
      await interrupt(version, () => sendIf('during'));
      await sendIf('after');
      await finishes(2, version);
    });

t.test('the version outlasts a second interruption', async (t) => {
  const { old, interrupt, finishes } = shop(t);
  await old.start(null, { id: 'r' });
  await interrupt(1);
  await interrupt(2);
  await finishes(3, 1);
});

t.test('a run whose worker has died keeps its version when the deployment wakes it', async (t) => {
  const { old, define, finishes } = shop(t);
  await old.start(null, { id: 'r' });
  const { id } = (await old.queue.take())!;
  await working(t, old).stop();
  working(t, define(2));
  await until('the job has a successor', async () => (await old.queue.status())!.delayed === 1);
  await clock.advance(60_000);
  t.equal(await old.queue.job(id), undefined);
  await finishes(2, 1);
});

t.test(
  'a run that is taken between the read and the commit of an event gets no version from that',
  async (t) => {
    const { old, finishes } = shop(t);
    await client.workflow(t.name).start(null, { id: 'r' });
    const [read, taken] = [gate(), gate()];
    const sent = client.transaction(async (tx) => {
      await tx.workflow(old).send('r', 'note');
      read.open();
      await taken.opened;
    });
    await read.opened;
    const job = (await old.queue.take())!;
    taken.open();
    await sent;
    await job.giveBack();
    await finishes(2, 2);
  },
);

type Shop = ReturnType<typeof shop>;
const MISHAPS: Record<string, (flow: Shop['old']) => Promise<unknown>> = {
  'a worker has given it back': async ({ queue }) => (await queue.take())!.giveBack(),
  'a worker has died with it': ({ queue }) => queue.take({ leaseMs: 1000 }).then(() => clock.advance(60_000)),
  'an event has left a job without the field untaken': async (flow) => {
    await flow.send('r', 'note');
    await flow.queue.push({ run: 'r' }, { key: 'r', debounce: true });
  },
};
for (const [what, mishap] of Object.entries(MISHAPS))
  for (const first of [undefined, 0, 1])
    t.test(`a run gets the first stored version (${first ?? 2}) although ${what}`, async (t) => {
      const { old, interrupt, finishes } = shop(t);
      await client.workflow(t.name).start(null, { id: 'r' });
      if (first !== undefined) await interrupt(first);
      await clock.advance(60_000);
      await mishap(old);
      t.equal((await old.get('r'))!.version, first || undefined);
      await finishes(2, first ?? 2);
    });

for (const error of [undefined, new TypeError('a bug'), new UnrecoverableError('no answer')])
  t.test(
    `the version 0, which a stored head may omit, is kept after ${error?.name ?? 'an interruption'}`,
    async (t) => {
      const { define, interrupt, finishes, old } = shop(t);
      await define(0).start(null, { id: 'r' });
      if (error === undefined) await interrupt(0);
      else {
        const worker = working(
          t,
          define(0, () => Promise.reject(error)),
        );
        await until('the step has thrown', () => worker.errors.length > 0);
        await worker.stop();
      }
      const [map, key] = [client.map<Head>(storeName(t.name)), new RunKeys('r').head];
      await map.put(key, { ...(await map.get(key))!, version: undefined });
      if (error instanceof UnrecoverableError) await old.retry('r');
      await finishes(2, 0);
    },
  );

for (const [version, hasCode] of [
  [0, true],
  [1, true],
  [0, false],
  [1, false],
] as const)
  t.test(
    `an interruption within a send keeps version ${version}; started with code: ${hasCode}`,
    async (t) => {
      const { define, interrupt, finishes } = shop(t);
      await (hasCode ? define(version) : client.workflow(t.name)).start(null, { id: 'r' });
      const [read, givenBack] = [gate(), gate()];
      const sent = client.transaction(async (tx) => {
        await tx.workflow(t.name).send('r', 'note');
        read.open();
        await givenBack.opened;
      });
      await read.opened;
      await interrupt(version);
      givenBack.open();
      await sent;
      await finishes(2, version);
    },
  );

for (const error of [new TypeError('a bug'), new UnrecoverableError('no answer')])
  t.test(`a run keeps its version after its first step threw ${error.name}`, async (t) => {
    const { old, define, finishes } = shop(t);
    await old.start(null, { id: 'r' });
    const worker = working(
      t,
      define(1, () => Promise.reject(error)),
    );
    await until('the step has thrown', () => worker.errors.length > 0);
    await worker.stop();
    if (error instanceof UnrecoverableError) await old.retry('r');
    await finishes(2, 1);
  });

t.test('a run that no worker has taken starts on the new code', async (t) => {
  const { old, finishes } = shop(t);
  await old.start(null, { id: 'r' });
  await finishes(2, 2);
});

for (const events of [0, 1, 3])
  t.test(`so does one that was started without the code, after ${events} events`, async (t) => {
    const { old, finishes } = shop(t);
    await client.workflow(t.name).start(null, { id: 'r' });
    for (let i = 0; i < events; i++) await old.send('r', 'note');
    await finishes(2, 2);
  });

t.test('so does one that was started together with an event, by a program without the code', async (t) => {
  await client.transaction(async (tx) => {
    await tx.workflow(t.name).start(null, { id: 'r' });
    await tx.workflow(t.name).send('r', 'note');
  });
  await shop(t).finishes(2, 2);
});

for (const wasWoken of [false, true])
  t.test(`a stored job without the field untaken, ${wasWoken ? 'after' : 'without'} an event`, async (t) => {
    const { old, finishes } = shop(t);
    await old.start(null, { id: 'r' });
    if (wasWoken) await old.send('r', 'note');
    await old.queue.push({ run: 'r' }, { key: 'r', debounce: true });
    await finishes(2, wasWoken ? 1 : 2);
  });

t.test('a new round starts on the new code, although an event came during the last one', async (t) => {
  const define = (version: number) =>
    client.workflow(t.name, { version }, async (run, isFirst: boolean) => {
      if (!isFirst) return run.lowestVersion;
      const handle = client.workflow(t.name);
      await run.step('pause', () => handle.send('r', 'note').then(() => handle.queue.pause()));
      return run.continueAsNew(false);
    });
  const [old, next] = [define(1), define(2)];
  await old.start(true, { id: 'r' });
  const worker = working(t, old);
  await until('the round has ended', async () => (await old.get('r'))!.input === false);
  await worker.stop();
  await old.queue.resume();
  working(t, next);
  t.equal(await next.result('r'), 2);
});

t.test('check follows the path that a worker would take', async (t) => {
  const { old, interrupt } = shop(t);
  await old.start(null, { id: 'r' });
  await interrupt(1);
  await old.start(null, { id: 'untaken' });
  const next = client.workflow(t.name, { version: 2 }, (run) => {
    if (run.lowestVersion < 2) throw new Error('the old path is gone');
  });
  t.match(await next.check(), [{ id: 'r' }]);
});
