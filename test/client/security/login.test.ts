// @shares-process
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import t, { type Test } from '../../support/tap.ts';
import { Client } from '../../../lib/client.ts';
import { TcpChannel } from '../../../lib/client/link/tcp-channel.ts';
import { Kind, Status } from '../../../protocol/constants.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { testDir } from '../../support/test-dir.ts';

async function clusterWith(
  t: Test,
  auth: 'optional' | 'required' | undefined,
  nodes = 1,
): Promise<FakeCluster> {
  const cluster = await FakeCluster.start(nodes);
  t.teardown(() => cluster.close());
  cluster.auth = auth;
  cluster.tokens.add('cw_good');
  return cluster;
}

t.test('a client logs in before anything else, and then finds the leader', async (t) => {
  const cluster = await clusterWith(t, 'required', 2);
  cluster.setLeader(2);
  await using client = await Client.connect({ addresses: [cluster.addresses[0]!], token: 'cw_good' });
  t.equal(await client.stack('s').push(1), 1);
  while (client.node?.nodeId !== 2) await client.stack('s').push(1);
  for (const node of cluster.nodes) t.equal(node.frames[0]?.kind, Kind.login);
});

t.test('a client with a token does not use a node that checks none', async (t) => {
  const cluster = await clusterWith(t, undefined);
  await t.rejects(Client.connect({ addresses: cluster.addresses, token: 'cw_good' }), {
    code: 'UNAUTHENTICATED',
    message: /checks no tokens/,
  });
  t.equal(cluster.node(1).seen(Kind.login).length, 0);
});

t.test('a client without a token uses a node that does not require one', async (t) => {
  const cluster = await clusterWith(t, 'optional');
  await using client = await Client.connect({ addresses: cluster.addresses });
  t.equal(await client.stack('s').push(1), 1);
});

t.test('a client that is refused gets an error with the next step', async (t) => {
  const cluster = await clusterWith(t, 'required', 2);
  const { addresses } = cluster;
  const code = 'UNAUTHENTICATED';
  await t.rejects(Client.connect({ addresses }), {
    code,
    message: /requires a login: give a token in tokenFile/,
  });
  const wrong = Client.connect({ addresses, token: 'cw_wrong' });
  await t.rejects(wrong, { code, message: /refuses the login: the token is not valid/ });
  await t.rejects(Client.connect({ addresses, token: 'two words' }), { code: 'BAD_OPTION' });
  const failing = { addresses, token: () => Promise.reject(new Error('the vault is closed')) };
  await t.rejects(Client.connect(failing), { code: 'BAD_OPTION' });
});

t.test('a login that finds the node busy is tried again', async (t) => {
  const cluster = await clusterWith(t, 'required');
  const node = cluster.node(1);
  node.onFrame = (frame, link) => {
    const busy = encodeValue({ code: 'BUSY', message: 'tester has 1 connections to this node' });
    if (node.seen(Kind.login).length > 2) link.answer(frame);
    else link.respond(frame.requestId, Status.busy, busy);
  };
  await using client = await Client.connect({ addresses: cluster.addresses, token: 'cw_good' });
  t.equal(await client.stack('s').push(1), 1);
  t.equal(node.seen(Kind.login).length, 3);
});

t.test('a replaced token takes effect without a restart', async (t) => {
  const tokenFile = path.join(testDir(t), 'token');
  writeFileSync(tokenFile, 'cw_good\n');
  const cluster = await clusterWith(t, 'required');
  await using client = await Client.connect({ addresses: cluster.addresses, tokenFile, timeoutMs: 60_000 });
  t.equal(await client.stack('s').push(1), 1);
  // Somebody takes the token away before the new one is there.
  cluster.tokens.delete('cw_good');
  cluster.node(1).dropAll();
  const pushed = client.stack('s').push(2);
  await cluster.node(1).until(() => cluster.node(1).seen(Kind.login).length >= 3);
  cluster.tokens.add('cw_new');
  writeFileSync(tokenFile, 'cw_new\n');
  t.equal(await pushed, 2);
});

t.test('a call of a client that is refused ends with the reason', async (t) => {
  const cluster = await clusterWith(t, 'required');
  await using client = await Client.connect({ addresses: cluster.addresses, token: 'cw_good' });
  await client.stack('s').push(1);
  cluster.tokens.clear();
  const disconnected = new Promise((resolve) => client.on('disconnect', resolve));
  cluster.node(1).dropAll();
  await disconnected;
  const pushed = client.stack('s').push(2, { timeoutMs: 500 });
  await t.rejects(pushed, {
    code: 'UNAUTHENTICATED',
    outcome: 'not_applied',
    message: /the token is not valid/,
  });
});

/** A connection to another machine that is not encrypted. */
class OpenChannel extends TcpChannel {
  override get isPrivate(): boolean {
    return false;
  }
}

t.test('a token is never sent where others could read it, and the errors say so', async (t) => {
  const cluster = await clusterWith(t, 'required');
  const options = { addresses: cluster.addresses, token: 'cw_good' };
  const open = (address: string): OpenChannel => new OpenChannel(address);
  const code = 'UNAUTHENTICATED';
  const message = /token was not sent to .*, because the connection is not encrypted: use https/;
  await t.rejects(Client.connect(options, open), { code, message });
  cluster.auth = 'optional';
  await t.rejects(Client.connect(options, open), { code, message }, 'nor does the client work without it');
  t.equal(cluster.node(1).seen(Kind.login).length, 0);
  await using client = await Client.connect({ ...options, trustedNetwork: true }, open);
  t.equal(await client.stack('s').push(1), 1);
  t.equal(cluster.node(1).seen(Kind.login).length, 1, 'unless the network is trusted');
});
