// @shares-process
import t from '../support/tap.ts';
import { Client, Status } from '../../lib/client.ts';
import { MAX_TTL_MS } from '../../lib/client/dispatch/session-keeper.ts';
import { SESSION_TTLS_MS } from '../../lib/machine/sessions/session.ts';
import { Kind } from '../../protocol/constants.ts';
import { settle } from '../node/support/snapshot-rig.ts';
import { FakeCluster } from './support/fake-cluster.ts';
import { ClockedClient } from './support/fake-requests.ts';

t.test('the first command opens the only session', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  await using client = await Client.connect({ addresses: cluster.addresses });
  await client.stack('a').exists();
  t.equal(cluster.sessionsOpened, 0);
  await Promise.all(Array.from({ length: 100 }, () => client.stack('a').push(1)));
  t.equal(cluster.sessionsOpened, 1);
  const commands = cluster.node(1).seen(Kind.command);
  t.strictSame(
    commands.map(({ seq }) => seq),
    Array.from({ length: 100 }, (_, i) => i + 1),
  );
});

t.test('commands report the lowest number whose answer is awaited', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  await using client = await Client.connect({ addresses: cluster.addresses });
  await client.stack('a').push(0);
  const node = cluster.node(1);
  const held: (() => void)[] = [];
  node.interceptCommands((frame, link) => held.push(() => link.answer(frame)));
  const two = client.stack('a').push(2);
  const three = client.stack('a').push(3);
  await node.until(() => held.length === 2);
  held[1]!();
  await three;
  const four = client.stack('a').push(4);
  await node.until(() => held.length === 3);
  held[0]!();
  await two;
  const five = client.stack('a').push(5);
  await node.until(() => held.length === 4);
  held[2]!();
  held[3]!();
  await Promise.all([four, five]);
  t.strictSame(
    node.seen(Kind.command).map(({ seq, window }) => [seq, seq - window]),
    [
      [1, 1],
      [2, 2],
      [3, 2],
      [4, 2],
      [5, 4],
    ],
  );
});

t.test('after a session expired, commands that certainly did not run continue in a new one', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  await using client = await Client.connect({ addresses: cluster.addresses });
  await client.stack('a').push(1);
  cluster.expireSessions();
  t.strictSame(await Promise.all([client.stack('a').push(2), client.stack('a').push(3)]), [2, 3]);
  t.equal(cluster.sessionsOpened, 2);
  t.strictSame(
    cluster.applied.map(({ session, seq }) => [session, seq]),
    [
      [1, 1],
      [2, 1],
      [2, 2],
    ],
  );
});

t.test('after a session has expired, commands that may have run are unknown', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  await using client = await Client.connect({ addresses: cluster.addresses });
  await client.stack('a').push(1);
  let lost = false;
  cluster.node(1).onFrame = (frame, link) => {
    if (frame.kind !== Kind.command || lost) {
      link.answer(frame);
      return;
    }
    lost = true;
    cluster.execute(frame);
    cluster.expireSessions();
    link.drop();
  };
  await t.rejects(client.stack('a').push(2), { code: 'SESSION_EXPIRED', outcome: 'unknown' });
  t.equal(await client.stack('a').size(), 2);
  t.equal(await client.stack('a').push(3), 3);
});

t.test('clients have different sessions even if Math.random always returns the same', async (t) => {
  const { random } = Math;
  t.teardown(() => (Math.random = random));
  Math.random = () => 0.5;
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  for (let i = 0; i < 2; i++) {
    await using client = await Client.connect({ addresses: cluster.addresses });
    await client.stack('a').push(i);
  }
  const [one, other] = cluster.node(1).seen(Kind.openSession);
  t.strictNotSame(one!.body, other!.body);
});

t.test('if the answer to openSession is lost, the request is repeated with the same nonce', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  const node = cluster.node(1);
  let drops = 2;
  node.onFrame = (frame, link) => {
    if (frame.kind === Kind.openSession && drops-- > 0) link.drop();
    else link.answer(frame);
  };
  await using client = await Client.connect({ addresses: cluster.addresses });
  t.equal(await client.stack('a').push(1), 1);
  const bodies = node.seen(Kind.openSession).map(({ body }) => body.toString('hex'));
  t.equal(bodies.length, 3);
  t.equal(new Set(bodies).size, 1);
});

t.test('if no session can be opened, commands fail and reads continue', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  cluster.node(1).onFrame = (frame, link) => {
    if (frame.kind === Kind.openSession) link.respond(frame.requestId, refusal);
    else link.answer(frame);
  };
  let refusal: number = Status.unauthorized;
  await using client = await Client.connect({ addresses: cluster.addresses });
  await t.rejects(client.stack('a').push(1), { code: 'UNAUTHORIZED', outcome: 'not_applied' });
  refusal = Status.diskFull;
  await t.rejects(client.stack('a').push(1), { code: 'DISK_FULL', outcome: 'not_applied' });
  t.equal(cluster.node(1).seen(Kind.openSession).length, 2);
  t.equal(await client.stack('a').exists(), false);
});

t.test('a command that timed out waiting for its session says that the cluster is silent', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  cluster.node(1).onFrame = (frame, link) => {
    if (frame.kind !== Kind.openSession) link.answer(frame);
  };
  await using client = await Client.connect({ addresses: cluster.addresses });
  await t.rejects(client.stack('a').push(1, { timeoutMs: 100 }), {
    code: 'TIMEOUT',
    outcome: 'not_applied',
    message: 'the cluster did not answer in time, so the command was not sent; the request did not run',
  });
});

t.test('an idle client keeps its session alive', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  await using client = await Client.connect({ addresses: cluster.addresses, sessionTtlMs: 60 });
  await client.stack('a').push(1);
  const node = cluster.node(1);
  // On a busy machine the first may have left before the answer to the push was read.
  await node.until(() => node.seen(Kind.keepAlive).some(({ window }) => window === 0));
  t.match(
    node.seen(Kind.keepAlive).at(-1),
    { session: 1, seq: 2, window: 0 },
    'with what the cluster need not keep any more',
  );
  cluster.expireSessions();
  const seen = node.seen(Kind.keepAlive).length;
  await node.until(() => node.seen(Kind.keepAlive).length > seen);
  t.equal(await client.stack('a').push(2), 2);
  t.equal(cluster.sessionsOpened, 2);
});

t.test('requests outside the session do not keep it alive', async (t) => {
  await using client = new ClockedClient({ sessionTtlMs: 3000, session: true });
  await client.stack('a').push(1);
  const { frames } = client.requests;
  const keepAlives = (): number => frames.filter(({ kind }) => kind === Kind.keepAlive).length;
  for (let i = 0; i < 10; i++) {
    await Promise.all([client.admin.members().catch(() => {}), client.pass(500)]);
  }
  t.ok(keepAlives() >= 4, `${keepAlives()} in 5 s`);
  const before = keepAlives();
  for (let i = 0; i < 10; i++) await Promise.all([client.stack('a').push(i), client.pass(500)]);
  t.equal(keepAlives(), before, 'commands of the session do');
});

t.test('opening a session has enough time even if other calls have a short timeout', async (t) => {
  await using client = new ClockedClient({ timeoutMs: 100 });
  const { requests } = client;
  const opened = (): number => requests.frames.filter(({ kind }) => kind === Kind.openSession).length;
  requests.delayMs = 150;
  const pushing = client.stack('a').push(1, { timeoutMs: 3000 });
  pushing.catch(() => {});
  await client.pass(1000);
  t.equal(await pushing, 1);
  t.equal(opened(), 1);
});

t.test('drain does not wait for keep-alives', async (t) => {
  await using client = new ClockedClient({ sessionTtlMs: 30_000 });
  await client.stack('a').push(1);
  const { requests } = client;
  requests.answers = () => false;
  await client.pass(10_100);
  t.equal(requests.frames.at(-1)?.kind, Kind.keepAlive);
  t.equal(client.outstanding, 0);
  await client.drain();
  const pushing = client.stack('a').push(2, { timeoutMs: 5000 });
  const draining = client.drain();
  await Promise.all([t.rejects(pushing, { code: 'TIMEOUT' }), client.pass(5100)]);
  await draining;
  const before = requests.frames.length;
  requests.answers = () => true;
  // The one that was not answered ends on its own, and the next one is made.
  await client.pass(11_000);
  t.ok(requests.frames.slice(before).some(({ kind }) => kind === Kind.keepAlive));
});

t.test('keep-alives are sent in time even if the requested lifetime exceeds the maximum', async (t) => {
  t.equal(MAX_TTL_MS, SESSION_TTLS_MS.at(-1));
  await using client = new ClockedClient({ sessionTtlMs: 2 ** 31 - 1 });
  await client.stack('a').push(1);
  client.runtime.advance(MAX_TTL_MS / 3 + 1);
  await client.pass(20);
  t.equal(client.requests.frames.at(-1)?.kind, Kind.keepAlive);
});

/** Returns a client with a session of ten minutes, and a function that moves only its wall clock. */
async function suspendable(): Promise<[ClockedClient, (ms: number) => void]> {
  const client = new ClockedClient({ stallMs: 60_000 });
  const { runtime } = client;
  let suspendedMs = 0;
  runtime.wallNow = () => runtime.now() + suspendedMs;
  await client.stack('a').push(1);
  client.requests.frames.length = 0;
  const suspend = (ms: number): void => {
    suspendedMs += ms;
    runtime.advance(1);
  };
  return [client, suspend];
}

const kindsOf = ({ requests }: ClockedClient): number[] =>
  requests.frames.map(({ kind }) => kind).filter((kind) => kind !== Kind.ping);

for (const clock of ['monotonic', 'wall'])
  for (const hasExpired of [true, false])
    t.test(
      `after a gap on the ${clock} clock, writes wait for a ${hasExpired ? 'new' : 'confirmed'} session`,
      async (t) => {
        const [made, suspend] = await suspendable();
        await using client = made;
        if (hasExpired) client.requests.cluster.expireSessions();
        if (clock === 'wall') suspend(400_000);
        else {
          // The overdue keep-alive timer runs first, and must not hide the gap.
          client.runtime.wallNow = () => 0;
          client.runtime.advance(400_000);
        }
        t.strictSame(await Promise.all([client.stack('a').push(2), client.stack('a').push(3)]), [2, 3]);
        t.strictSame(
          client.requests.frames
            .filter(({ kind }) => kind === Kind.command)
            .map(({ session, seq }) => [session, seq]),
          hasExpired
            ? [
                [2, 1],
                [2, 2],
              ]
            : [
                [1, 2],
                [1, 3],
              ],
        );
        t.equal(kindsOf(client)[0], Kind.keepAlive);
        client.requests.frames.length = 0;
        await client.stack('a').push(4);
        t.strictSame(kindsOf(client), [Kind.command], 'later writes do not wait');
      },
    );

t.test('a write whose session cannot be confirmed is not sent', async (t) => {
  const [made, suspend] = await suspendable();
  await using client = made;
  suspend(400_000);
  client.requests.answers = () => false;
  const pushing = client.stack('a').push(2, { timeoutMs: 5200 });
  await Promise.all([t.rejects(pushing, { code: 'TIMEOUT', outcome: 'not_applied' }), client.pass(5300)]);
  t.strictSame(kindsOf(client), [Kind.keepAlive, Kind.keepAlive]);
});

t.test('a confirmation that has waited through another freeze is repeated', async (t) => {
  const [made, suspend] = await suspendable();
  await using client = made;
  suspend(400_000);
  client.requests.delayMs = 10;
  const pushing = client.stack('a').push(2);
  await settle();
  suspend(400_000);
  await client.pass(50);
  t.equal(await pushing, 2);
  t.strictSame(kindsOf(client), [Kind.keepAlive, Kind.keepAlive, Kind.command]);
});

t.test('a client that was only idle writes at once, and reads no clock for each write', async (t) => {
  const [made] = await suspendable();
  await using client = made;
  for (let i = 0; i < 9; i++) {
    client.runtime.advance(100_000);
    await settle();
  }
  client.requests.frames.length = 0;
  let readings = 0;
  client.runtime.wallNow = () => (readings++, client.runtime.now());
  for (let i = 0; i < 20; i++) await client.stack('a').push(i);
  t.strictSame(new Set(kindsOf(client)), new Set([Kind.command]));
  t.equal(readings, 1);
});
