// @shares-process
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../../support/tap.ts';
import { startServer } from '../../../lib/server.ts';
import {
  nodeCertificate,
  writeCertificates,
} from '../../transport/certificates/support/certificate-files.ts';
import { until } from '../../support/until.ts';
import { FakeNode } from '../support/fake-node.ts';
import { testDir } from '../../support/test-dir.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';

interface Line {
  readonly action: string;
  readonly outcome: string;
}

function reloadsIn(audit: string): Line[] {
  if (!existsSync(audit)) return [];
  const lines = readFileSync(audit, 'utf8').split('\n').slice(0, -1);
  return lines.map((line) => JSON.parse(line) as Line).filter(({ action }) => action.startsWith('reload.'));
}

t.test('the audit log has a line for each reload of certificates', async (t) => {
  const dir = testDir(t, { certs: {} });
  const [certs, audit] = [path.join(dir, 'certs'), path.join(dir, 'audit.log')];
  writeCertificates(certs, nodeCertificate());
  const server = await startServer({ node: new FakeNode(), listen: { port: 0 }, tls: { certs }, audit });
  writeCertificates(certs, nodeCertificate());
  await server.reload();
  writeFileSync(path.join(certs, 'tls.key'), 'no key');
  await server.reload();
  await server.close();
  t.match(reloadsIn(audit), [
    { action: 'reload.certificates', target: certs, outcome: 'ok' },
    { action: 'reload.certificates', target: certs, outcome: 'failed' },
  ]);
});

t.test('the audit log also has reloads of the certificates for other nodes', async (t) => {
  const dir = testDir(t, { certs: {} });
  const [certs, audit] = [path.join(dir, 'certs'), path.join(dir, 'audit.log')];
  writeCertificates(certs, nodeCertificate());
  await using node = (await NodeCluster.start(t, 1, { disk: 'files', tls: { certs } })).node(1);
  const server = await startServer({ node, listen: { port: 0 }, audit });
  t.teardown(() => server.close());
  writeCertificates(certs, nodeCertificate());
  const [reload] = await until('the node to have looked', () => {
    const lines = reloadsIn(audit);
    return lines.length > 0 && lines;
  });
  t.match(reload, { action: 'reload.peerCertificates', outcome: 'ok' });
});
