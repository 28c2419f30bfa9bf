// A port that other hosts can reach is protected, or the network is declared trusted.
import { existsSync } from 'node:fs';
import path from 'node:path';
import t from '../../support/tap.ts';
import { RaftNode } from '../../../lib/index.ts';
import { startServer } from '../../../lib/server.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { testDir } from '../../support/test-dir.ts';
import { authority, nodeCertificate } from '../../transport/certificates/support/certificate-files.ts';
import { AuthFile } from './support/auth-file.ts';

const listen = { host: '0.0.0.0', port: 0 };
const refusal = (message: RegExp): { code: string; message: RegExp } => ({ code: 'BAD_OPTION', message });

t.test('a peer port needs certificates or a trusted network', async (t) => {
  const dataDir = path.join(testDir(t), 'data');
  const options = { id: 1, cluster: ['127.0.0.1:0'], peerListen: '0.0.0.0:0', dataDir };
  const refused = refusal(/peer port, 0\.0\.0\.0.*--certs.*trustedNetwork/);
  await t.rejects(RaftNode.start(options), refused);
  t.notOk(existsSync(dataDir), 'nothing was written');
  const { certificate: cert, key } = nodeCertificate();
  for (const protection of [{ trustedNetwork: true }, { tls: { cert, key, ca: authority.certificate } }]) {
    await using node = await RaftNode.start({ ...options, ...protection });
    t.notMatch(JSON.stringify(node.explain()), 'OPEN_TO_NETWORK', 'the certificate is required');
  }

  const replica = {
    autopilot: true,
    voters: 2,
    peerListen: '0.0.0.0:0',
    dataDir: `${dataDir}-shared`,
  } as const;
  await t.rejects(RaftNode.start(replica), refused, 'a replica does not wait for the others first');
  const replicas = await Promise.all([1, 2].map(() => RaftNode.start({ ...replica, trustedNetwork: true })));
  await Promise.all(replicas.map((node) => node.close()));
});

t.test('a client port needs tokens or a trusted network', async (t) => {
  const node = await (await NodeCluster.start(t, 1)).leader();
  await t.rejects(startServer({ node, listen }), refusal(/client port.*--auth.*--certs.*trustedNetwork/));
  const auth = new AuthFile(t);
  for (const right of ['admin', 'backup'] as const) {
    auth.anonymous = ['read', right];
    auth.write();
    await t.rejects(
      startServer({ node, listen, auth: auth.path }),
      refusal(RegExp(`gives ${right} to clients`)),
    );
  }
  for (const options of [{ listen: { host: 'localhost', port: 0 } }, { listen, trustedNetwork: true }]) {
    await (await startServer({ node, ...options })).close();
    await (await startServer({ node, ...options, auth: auth.path })).close();
  }
});

t.test('a client port with tokens needs a certificate, a proxy or a trusted network', async (t) => {
  const node = await (await NodeCluster.start(t, 1)).leader();
  const auth = new AuthFile(t);
  auth.add('app', ['read']);
  auth.write();
  const options = { node, listen, auth: auth.path };
  for (const none of [{}, { proxyFrom: [] }, { trustedNetwork: false }])
    await t.rejects(
      startServer({ ...options, ...none }),
      refusal(/plaintext.*--certs.*--proxy-from.*--trusted-network/),
    );
  const { certificate: cert, key } = nodeCertificate();
  for (const more of [
    { tls: { cert, key } },
    { proxyFrom: ['10.0.0.0/8'] },
    { trustedNetwork: true },
    { listen: { port: 0 } },
  ]) {
    await using server = await startServer({ ...options, ...more });
    t.equal((await fetch(`http://127.0.0.1:${server.port}/v1/stacks`)).status, 401);
  }
});

t.test('a reload does not open the port either', async (t) => {
  const node = await (await NodeCluster.start(t, 1)).leader();
  const auth = new AuthFile(t);
  auth.anonymous = ['read', 'write'];
  auth.write();
  await using server = await startServer({ node, listen, auth: auth.path, proxyFrom: ['10.0.0.0/8'] });
  auth.anonymous = ['backup'];
  auth.write();
  t.match(await server.reload(), [{ files: 'identities', changed: false, fault: /gives backup to clients/ }]);
  t.equal((await fetch(`http://127.0.0.1:${server.port}/v1/admin/backup`)).status, 401);
});
