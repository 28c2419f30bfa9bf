// @shares-process
// Streams of pipelined pushes enter through a follower by each interface, and meet each event that used to reorder them.
import { AsyncResource } from 'node:async_hooks';
import { connect } from 'node:net';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Test } from 'tap';
import t from '../../support/tap.ts';
import { Client } from '../../../lib/built-in/client.ts';
import { defaultSessionLimits } from '../../../lib/machine/sessions/session-table.ts';
import { framesOf } from '../../../lib/restore/replay/logged-commands.ts';
import { clientAddressOf } from '../../../lib/testing/cluster/sim-network.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { parseAddress } from '../../../protocol/address.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Kind } from '../../../protocol/constants.ts';
import type { CordwoodError } from '../../../protocol/errors.ts';
import { frame } from '../../machine/support/run-machine.ts';
import { touchEveryApi } from '../pairs/apis.ts';
import { Deployment, type DeploymentOptions } from '../pairs/deployment.ts';
import { http } from '../pairs/protocols.ts';
import { entriesOnDisk } from '../support/log-rot.ts';
import { numbersIn, WriteLedger, type WriteOutcome } from './write-ledger.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

interface Cluster {
  readonly deployment: Deployment;
  readonly leader: SimNode;
  readonly follower: SimNode;
}

function withCluster(options: Partial<DeploymentOptions>, script: (cluster: Cluster) => Promise<void>) {
  const deployment = new Deployment({ seed: 1, ...options });
  return deployment.run(async () => {
    const leader = await deployment.ready();
    const follower = deployment.nodes.find((node) => node !== leader)!;
    await script({ deployment, leader, follower });
  });
}

/** Runs a program with a client that stays on the follower. */
function onFollower<T>(
  { deployment, follower }: Cluster,
  main: (client: Client) => Promise<T>,
  options = {},
) {
  return deployment.within(deployment.newProcess().runtime, async () => {
    const addresses = [clientAddressOf(follower.id)];
    const client = await Client.connect({ addresses, preferLeader: false, ...options });
    return main(client).finally(() => client.close());
  });
}

const times = <T>(count: number, make: (n: number) => T): T[] =>
  Array.from({ length: count }, (_, n) => make(n));

const outcomeOf = (call: Promise<unknown>): Promise<WriteOutcome> =>
  call.then(
    () => 'applied',
    (error: unknown) => (error as CordwoodError).outcome,
  );

type Stream = (write: (n: number) => Promise<WriteOutcome>) => Promise<void>;

const interfaces = {
  remote: (cluster, stream) =>
    onFollower(cluster, (client) => stream((n) => outcomeOf(client.stack('remote').push(n))), {
      timeoutMs: 20_000,
    }),
  local: ({ deployment, follower }, stream) =>
    deployment.inNode(follower, (node) => {
      const client = Client.local(node);
      return stream((n) => outcomeOf(client.stack('local').push(n)));
    }),
  resp: ({ deployment, follower }, stream) =>
    deployment.within(deployment.newProcess().runtime, async () => {
      const socket = connect(parseAddress(clientAddressOf(follower.id)));
      const waiting: ((outcome: WriteOutcome) => void)[] = [];
      createInterface(socket).on('line', (line) =>
        waiting.shift()!(line.startsWith(':') ? 'applied' : 'unknown'),
      );
      await stream((n) => {
        socket.write(`*3\r\n$5\r\nLPUSH\r\n$4\r\nresp\r\n$${String(n).length}\r\n${n}\r\n`);
        return new Promise((resolve) => waiting.push(resolve));
      });
      socket.destroy();
    }),
} satisfies Record<string, (cluster: Cluster, stream: Stream) => Promise<void>>;

/** Starts a stream. `end` stops it, and checks that every write succeeded, in order. */
function startStream(cluster: Cluster, name: keyof typeof interfaces, pauseMs = 2) {
  const ledger = new WriteLedger();
  const stopping = new AbortController();
  const running = interfaces[name](cluster, async (write) => {
    const calls = [];
    for (; !stopping.signal.aborted; await sleep(pauseMs)) calls.push(ledger.write(write));
    await Promise.all(calls);
  });
  const end = async (t: Test): Promise<void> => {
    stopping.abort();
    await running;
    const stored = numbersIn(
      await cluster.deployment.administer((client) => client.stack(name).popMany(10_000)),
    );
    t.doesNotThrow(() => ledger.checkOrder(name, stored), `${name}: in order`);
    t.doesNotThrow(() => ledger.checkEffects(name, stored), `${name}: once`);
    t.strictSame([...new Set(ledger.outcomes)], ['applied'], `${name}: no failure`);
  };
  return { ledger, end };
}

const loggedFrames = (node: SimNode): Uint8Array[] =>
  [...entriesOnDisk(node).values()].flatMap(({ file, offset }) => [
    ...framesOf(node.storage.disk.content(file), offset),
  ]);

// A server loads its protocols on first use, which takes real time.
await withCluster({}, ({ deployment }) =>
  deployment.within(deployment.operatorRuntime, () => touchEveryApi(deployment.addresses)),
);

const events: Record<string, (cluster: Cluster) => unknown> = {
  'a resignation': ({ deployment, leader }) => deployment.inNode(leader, (node) => node.resign()),
  'a planned stop': ({ deployment, leader }) => deployment.stop(leader),
  'a crash': ({ deployment, leader }) => deployment.kill(leader),
  'a paused leader': async ({ deployment, leader }) => {
    leader.pause();
    await deployment.until('a successor', () => deployment.simulation.leader !== leader);
    leader.resume();
  },
  'broken connections': ({ deployment, leader }) => deployment.simulation.network.breakPipes(leader.id),
};

for (const [name, happen] of Object.entries(events))
  t.test(`writes keep their order through ${name}`, (t) =>
    withCluster({}, async (cluster) => {
      const streams = (['remote', 'local', 'resp'] as const).map((each) => startStream(cluster, each));
      await cluster.deployment.sleep(100);
      await happen(cluster);
      await cluster.deployment.sleep(300);
      await Promise.all(streams.map(({ end }) => end(t)));
    }),
  );

t.test('pops between refused pushes get through in order, at the cost of one resend', (t) =>
  withCluster({ hasAuth: true, snapshotLogBytes: 64 << 20 }, async (cluster) => {
    const { deployment, leader } = cluster;
    const values = times(500, (n) => n);
    await deployment.administer((client) => client.stack('old').pushMany(['ballast', ...values]));
    deployment.auth!.quotas = { default: 1 };
    await deployment.reload();
    await deployment.sleep(1000);
    const pairs = await onFollower(cluster, (client) =>
      Promise.all(
        values.map((n) => Promise.all([outcomeOf(client.stack('new').push(n)), client.stack('old').pop()])),
      ),
    );
    t.strictSame(
      pairs,
      values.toReversed().map((n) => ['not_applied', n]),
    );
    t.ok(loggedFrames(leader).length < 2 * values.length + 10);
  }),
);

t.test('writes behind pops that fill the session keep their order', (t) => {
  const { maxSessionBytes } = defaultSessionLimits;
  Object.assign(defaultSessionLimits, { maxSessionBytes: 20_000 });
  t.teardown(() => Object.assign(defaultSessionLimits, { maxSessionBytes }));
  return withCluster({ snapshotLogBytes: 64 << 20 }, (cluster) =>
    onFollower(cluster, async (client) => {
      await Promise.all(times(60, (n) => client.stack('large').push(`${n}`.padEnd(4000))));
      const pops = times(30, () => client.stack('large').pop());
      for (; pops.length < 60; await sleep(1)) pops.push(client.stack('large').pop());
      t.strictSame(
        numbersIn(await Promise.all(pops)),
        times(60, (n) => n),
      );
      t.ok(loggedFrames(cluster.leader).length > 140, 'the session was full');
    }),
  );
});

t.test('the commands of an expired session move to the next one in order', (t) =>
  withCluster({}, (cluster) =>
    onFollower(cluster, async (client) => {
      await client.stack('s').create();
      const [session] = cluster.leader.raft![INTERNALS].state.idleSessions(0, Infinity, 1);
      const bytes = frame({ kind: Kind.closeSession, session: session! });
      const sink = { out: new ByteWriter(), flush: () => undefined };
      const sizes = [];
      for (; sizes.length < 200; await sleep(1))
        if (sizes.push(client.stack('s').push(0)) === 50)
          void cluster.deployment.inNode(cluster.leader, async (node) =>
            node.submit(bytes, 0, bytes.length, sink),
          );
      t.strictSame(
        await Promise.all(sizes),
        times(200, (n) => n + 1),
      );
      t.not(cluster.leader.raft![INTERNALS].state.idleSessions(0, Infinity, 1)[0], session);
    }),
  ),
);

/** Runs `meanwhile` in a transaction that has priority on the key `k`, and resolves to the number of attempts. */
async function withPriority(client: Client, meanwhile: () => Promise<void>): Promise<number> {
  let attempts = 0;
  // These calls stand for other parts of the program, so they must not count as side effects of the transaction.
  const beside = AsyncResource.bind(() =>
    ++attempts === 1 ? Promise.all([client.map('m').put('k', 1), sleep(1300)]) : meanwhile(),
  );
  await client.transaction(async (tx) => {
    await tx.map('m').get('k');
    tx.map('m').delete('other');
    await beside();
  });
  return attempts;
}

t.test('an HTTP write that a transaction delays does not delay other HTTP callers', (t) =>
  withCluster({}, (cluster) =>
    onFollower(cluster, async (client) => {
      const address = clientAddressOf(cluster.follower.id);
      const answered: string[] = [];
      const send = async (method: string, path: string): Promise<void> => {
        connect(parseAddress(address))
          .once('data', (reply) => answered.push(`${method} ${String(reply).split(' ')[1]![0]}xx`))
          .write(http.encode({ http: [method, path, { value: 2 }], resp: [] }, undefined, address));
        await sleep(200);
      };
      await withPriority(client, async () => {
        await send('PUT', '/v1/maps/m/k');
        await send('POST', '/v1/stacks/s/push');
        t.strictSame(answered, ['POST 2xx']);
      });
      await sleep(200);
      t.strictSame(answered, ['POST 2xx', 'PUT 2xx']);
    }),
  ),
);

t.test('nor does a Redis write delay other Redis connections, whether they pipeline or not', (t) =>
  withCluster({}, (cluster) =>
    onFollower(cluster, async (client) => {
      const answered: string[] = [];
      const send = async (name: string, ...lines: string[]): Promise<void> => {
        connect(parseAddress(clientAddressOf(cluster.follower.id)))
          .once('data', () => answered.push(name))
          .write(lines.map((line) => `${line}\r\n`).join(''));
        await sleep(100);
      };
      await withPriority(client, async () => {
        await send('put', 'map put m k 2');
        await send('puts', 'map put m k 3', 'LPUSH s held');
        await send('push', 'LPUSH s a');
        await send('pushes', 'LPUSH s b', 'LPUSH s c');
        t.strictSame(answered, ['push', 'pushes']);
      });
      await sleep(200);
      t.strictSame([answered.length, await client.stack('s').top()], [4, 'held']);
    }),
  ),
);

t.test('renewals and a commit pass while the client rewinds behind a delayed write', (t) =>
  withCluster({ hasAuth: true }, async (cluster) => {
    await onFollower(cluster, async (client) => {
      const held = await client.lock('l').acquire({ ttlMs: 1000 });
      await client.stack('old').pushMany(['ballast', 1, 2]);
      const calls: Promise<unknown>[] = [];
      setTimeout(() => {
        cluster.deployment.auth!.quotas = { default: 1 };
        void cluster.deployment.reload();
      }, 100);
      const attempts = await withPriority(client, async () => {
        // The second pop returns with `notYet`, and the client then waits for the deletion, which the leader is delaying.
        calls.push(
          client.stack('old').pop(),
          outcomeOf(client.stack('new').push(0)),
          client.stack('old').pop(),
        );
        await sleep(1);
        calls.push(client.map('m').delete('k'));
        await sleep(1200);
        t.equal(client.outstanding >= 2, true, 'the writes are waiting');
      });
      t.strictSame([attempts, held.signal.aborted], [2, false]);
      t.strictSame(await Promise.all(calls), [2, 'not_applied', 1, true]);
      await held.release();
    });
  }),
);
