// @shares-process
import t from '../support/tap.ts';
import { Client } from '../../lib/client.ts';
import { ByteWriter } from '../../protocol/byte-writer.ts';
import { encodeWelcome } from '../../protocol/client/client-codec.ts';
import { Kind } from '../../protocol/constants.ts';
import { freePorts } from '../support/free-ports.ts';
import { FakeCluster } from './support/fake-cluster.ts';

t.test('an idempotency key makes a command run once', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  await using client = await Client.connect({ addresses: cluster.addresses });
  t.equal(await client.stack('a').push(1, { idempotencyKey: 'x' }), 1);
  t.equal(await client.stack('a').push(1, { idempotencyKey: 'x' }), 1);
  t.equal(await client.stack('a').size(), 1);
  t.equal(cluster.sessionsOpened, 1, 'copies that the client sends automatically are known by their number');
});

t.test('raw commands and queries return status and body', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  await using client = await Client.connect({ addresses: cluster.addresses });
  const bad = await client.command(Uint8Array.of(1));
  t.equal(bad.status, 4);
  const answer = await client.command(Uint8Array.of(0x93, 2, 0xa1, 0x61, 5));
  t.equal(answer.status, 0);
  t.strictSame([...answer.body], [1]);
  t.strictSame([...(await client.query(Uint8Array.of(0x92, 17, 0xa1, 0x61))).body], [5]);
  t.equal(await client.send([2, 'a', 6]), 2);
  t.equal(await client.ask([17, 'a'], { level: 'local' }), 6);
  await t.rejects(client.send('nonsense'), { code: 'BAD_COMMAND', outcome: 'not_applied' });
  t.match(await client.status(), { role: 'leader' });
});

t.test('connecting', async (t) => {
  const cluster = await FakeCluster.start(3);
  t.teardown(() => cluster.close());
  cluster.leaderId = 2;

  t.test('the client finds the leader', async (t) => {
    await using client = await Client.connect({ addresses: [cluster.node(3).address] });
    while (client.node?.nodeId !== 2)
      await new Promise<void>((resolve) => client.on('connect', () => resolve()));
    t.equal(client.clusterId, 'fake');
    t.strictSame(client.leader, { id: 2, address: cluster.node(2).address });
    t.equal(await client.stack('x').push(1), 1);
    t.ok(cluster.node(2).seen(0x10).length > 0, 'the command went to the leader');
  });

  t.test('without preferLeader, the client stays with its node', async (t) => {
    await using client = await Client.connect({ addresses: [cluster.node(3).address], preferLeader: false });
    await client.stack('x').push(1);
    t.equal(client.node?.nodeId, 3);
  });

  t.test('the client skips addresses without a node', async (t) => {
    const dead = `127.0.0.1:${(await freePorts(1))[0]!}`;
    await using client = await Client.connect({ addresses: [dead, cluster.node(1).address] });
    t.ok(client.node);
  });

  t.test('the error lists the addresses that could not be reached', async (t) => {
    const dead = `127.0.0.1:${(await freePorts(1))[0]!}`;
    await t.rejects(Client.connect({ addresses: [dead], connectTimeoutMs: 60 }), {
      code: 'CONNECTION_LOST',
      outcome: 'not_applied',
      message: new RegExp(`${dead}.*ECONNREFUSED`),
    });
  });

  t.test(
    'the client waits for a node that starts later, even if another server answers at one address',
    async (t) => {
      const other = await FakeCluster.start(2);
      t.teardown(() => other.close());
      await other.node(2).stop();
      let tries = 0;
      other.node(1).onPreamble = (link) => {
        tries++;
        link.sendRaw(Buffer.from('HTTP/1.1 400 Bad Request\r\n\r\n'));
      };
      const connecting = Client.connect({ addresses: other.addresses });
      await Promise.race([connecting, other.node(1).until(() => tries === 3)]);
      await other.node(2).listen();
      await using client = await connecting;
      t.equal(client.node?.nodeId, 2);
    },
  );

  t.test('the client follows a leader that has moved', async (t) => {
    const other = await FakeCluster.start(3);
    t.teardown(() => other.close());
    await using client = await Client.connect({ addresses: other.addresses.slice(0, 2) });
    while (client.node?.nodeId !== 1)
      await new Promise<void>((resolve) => client.on('connect', () => resolve()));
    const follower = new Promise<void>((resolve) => client.on('connect', () => resolve()));
    other.leaderId = null;
    await other.node(1).stop();
    await follower;
    // Node 1 comes back elsewhere, and nobody where it was.
    const moved = other.node(3);
    const leader = { id: 1, address: moved.address };
    moved.welcome = () => {
      const out = new ByteWriter(256);
      const { clusterId, maxFrameBytes, maxWindow } = other;
      encodeWelcome(out, {
        version: 1,
        clusterId,
        nodeId: 1,
        leader,
        maxFrameBytes,
        maxWindow,
        ordered: true,
        release: '0.14.0',
      });
      return out.take();
    };
    const there = new Promise<void>((resolve) => client.on('connect', () => resolve()));
    for (const link of other.node(2).links) link.sendLeader(leader);
    await there;
    t.match(client.node, { nodeId: 1, address: moved.address });
  });

  t.test('connecting can be aborted', async (t) => {
    const controller = new AbortController();
    const dead = `127.0.0.1:${(await freePorts(1))[0]!}`;
    const connecting = Client.connect({ addresses: [dead], signal: controller.signal });
    controller.abort();
    await t.rejects(connecting, { code: 'ABORTED' });
    await t.rejects(Client.connect({ addresses: [dead], signal: AbortSignal.abort() }), { code: 'ABORTED' });
  });

  t.test('invalid options are refused', async (t) => {
    await t.rejects(Client.connect({ addresses: [] }), { code: 'BAD_OPTION' });
    await t.rejects(Client.connect({ addresses: ['nohost'] }), { code: 'BAD_OPTION' });
    await t.rejects(Client.connect({ addresses: ['h:0'] }), { code: 'BAD_OPTION' });
    await t.rejects(Client.connect({ addresses: ['h:1'], timeoutMs: 0 }), { code: 'BAD_OPTION' });
    await t.rejects(Client.connect({ addresses: ['h:1'], maxOutstanding: 70_000 }), { code: 'BAD_OPTION' });
  });

  t.test('an undefined option counts as left out', async (t) => {
    const options = {
      timeoutMs: undefined,
      connectTimeoutMs: undefined,
      session: undefined,
      signal: undefined,
    };
    await using client = await Client.connect({ addresses: cluster.addresses, ...options });
    for await (const { name } of client.stacks(undefined, { pageSize: undefined })) t.type(name, 'string');
  });

  t.test('`stacks` refuses invalid options with BAD_OPTION', async (t) => {
    await using client = await Client.connect({ addresses: cluster.addresses });
    const wrong = [{ pageSize: 0 }, { pageSize: 1.5 }, { pageSize: '5' }, { pagesize: 1 }];
    for (const options of wrong)
      await t.rejects(async () => client.stacks('', options as never).next(), {
        code: 'BAD_OPTION',
        outcome: 'not_applied',
      });
    await t.rejects(async () => client.stacks(1 as never).next(), {
      code: 'BAD_COMMAND',
      outcome: 'not_applied',
    });
  });

  t.test('invalid options and bodies fail only their own call', async (t) => {
    await using client = await Client.connect({ addresses: cluster.addresses });
    const bad: Promise<unknown>[] = [
      client.command('abc' as never),
      client.query(new ArrayBuffer(3) as never),
      client.stack('s').pushEncoded({ length: 3 } as never),
      client.stack('s').push(1, { idempotencykey: 'x' } as never),
      client.stack('s').push(1, { timeoutMs: '200' as never }),
    ];
    const good = client.stack('nothing').exists();
    for (const call of bad) await t.rejects(call, TypeError);
    t.equal(await good, false);
    await t.rejects(client.stack('s').top({ level: 'bounded', maxStalenessMs: 0 }), RangeError);
  });

  t.test('a node that was left behind does not bind the client to its cluster', async (t) => {
    const old = await FakeCluster.start(1, 'old');
    const living = await FakeCluster.start(1, 'living');
    t.teardown(() => Promise.all([old.close(), living.close()]));
    old.setLeader(null);
    const addresses = [old.node(1).address];
    await using client = await Client.connect({ addresses: [...addresses, living.node(1).address] });
    t.equal(await client.stack('left behind').push(1, { timeoutMs: 20_000 }), 1);
    t.equal(client.clusterId, 'living');
    // From now on it counts permanently.
    old.setLeader(1);
    living.setLeader(null);
    const waiting = client.stack('left behind').push(2, { timeoutMs: 1_500 });
    await t.rejects(waiting, { code: /NO_LEADER|TIMEOUT/ });
    t.equal(old.node(1).frames.filter(({ kind }) => kind === Kind.command).length, 0);
  });

  t.test('a node that has answered binds the client to its cluster, even without a leader', async (t) => {
    const old = await FakeCluster.start(1, 'old');
    const living = await FakeCluster.start(1, 'living');
    t.teardown(() => Promise.all([old.close(), living.close()]));
    old.setLeader(null);
    await using client = await Client.connect({ addresses: [old.node(1).address] });
    await t.rejects(client.stack('nothing').top({ level: 'local' }), { code: 'NOT_FOUND' });
    for (const link of old.node(1).links) link.sendLeader({ id: 2, address: living.node(1).address });
    await living.node(1).until(() => living.node(1).links.size > 0);
    await living.node(1).until(() => living.node(1).links.size === 0);
    t.equal(client.clusterId, 'old');
  });

  t.test('a client does not mix clusters', async (t) => {
    const other = await FakeCluster.start(1, 'another');
    t.teardown(() => other.close());
    await using client = await Client.connect({ addresses: [cluster.node(2).address] });
    // The leader is said to be at an address where a node of another cluster answers.
    const lie = { id: 1, address: other.node(1).address };
    for (const link of cluster.node(2).links) link.sendLeader(lie);
    await other.node(1).until(() => other.node(1).links.size > 0);
    await other.node(1).until(() => other.node(1).links.size === 0);
    t.equal(client.node?.nodeId, 2);
    t.equal(await client.stack('nothing').exists(), false);
    t.equal(other.node(1).frames.length, 0);
  });
});
