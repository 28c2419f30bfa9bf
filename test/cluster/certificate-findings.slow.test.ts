// What a node with certificates and its server say about them, in `explain`, the log and the metrics.
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { StackMachine } from '../../lib/data/stacks/state/stack-machine.ts';
import type { Finding } from '../../lib/util/finding.ts';
import { RaftNode } from '../../lib/built-in/node.ts';
import type { Logger } from '../../lib/util/logger.ts';
import { startServer } from '../../lib/server.ts';
import { freePorts } from '../support/free-ports.ts';
import {
  authority,
  nodeCertificate,
  writeCertificates,
} from '../transport/certificates/support/certificate-files.ts';
import { testDir } from '../support/test-dir.ts';
import { NodeCluster } from '../support/cluster/node-cluster.ts';

const ignore = (): void => undefined;

function memoryLog(): { logger: Logger; warnings: string[] } {
  const warnings: string[] = [];
  const warn = (_fields: object, message: string): void => void warnings.push(message);
  return { warnings, logger: { debug: ignore, info: ignore, warn, error: ignore } };
}

const ofCertificates = ({ code }: Finding): boolean => code.startsWith('CERT_');

t.test('both ports announce the end of their certificate until there is a new one', async (t) => {
  const dir = testDir(t);
  const certs = writeCertificates(
    path.join(dir, 'certs'),
    nodeCertificate(1, { days: 365 }, authority, new Date(Date.now() - 345 * 86_400_000)),
  );
  const { logger, warnings } = memoryLog();
  const options = { dataDir: path.join(dir, 'data'), clientAddress: '127.0.0.1:1', tls: { certs }, logger };
  await using node = (await NodeCluster.start(t, 1, { disk: 'files', ...options })).node(1);
  await using server = await startServer({ node, listen: { port: 0 }, tls: { certs }, logger });
  await node.ready({ timeoutMs: 60_000 });

  const expiring = node.explain().findings.filter(ofCertificates);
  t.match(expiring, [
    { code: 'CERT_EXPIRES', severity: 'warning', data: { port: 'peer' } },
    { code: 'CERT_EXPIRES', severity: 'warning', data: { port: 'client' } },
  ]);
  for (const { message } of expiring) t.ok(warnings.includes(message), message);

  writeFileSync(path.join(certs, 'tls.key'), '');
  for (const { fault } of await server.reload()) t.match(fault, /tls\.key is empty/);
  t.equal(node.explain().findings.filter(({ code }) => code === 'CERT_FILES').length, 2);

  writeCertificates(certs, nodeCertificate());
  // They may have been taken up a moment ago, automatically.
  t.match(await server.reload(), [
    { files: 'peerCertificates', fault: null },
    { files: 'certificates', fault: null },
  ]);
  t.strictSame(node.explain().findings.filter(ofCertificates), []);

  const metrics = await (await fetch(`http://${server.address}/metrics`)).text();
  const validTo = node.metrics().certificateValidTo! / 1000;
  for (const name of ['peer_cert', 'cert'])
    t.match(metrics, `\ncordwood_${name}_expires_seconds ${validTo}\n`);
});

t.test('a certificate as public authorities issue them is refused at the start', async (t) => {
  const dir = testDir(t);
  const [port] = await freePorts(1);
  const start = (certs: string): Promise<RaftNode> =>
    RaftNode.start({
      id: 1,
      cluster: [`127.0.0.1:${port!}`],
      dataDir: path.join(dir, 'data'),
      machine: new StackMachine(),
      tls: { certs },
    });
  const serverOnly = nodeCertificate(1, { usages: ['server'] });
  await t.rejects(start(writeCertificates(path.join(dir, 'b'), serverOnly)), {
    code: 'BAD_OPTION',
    message: /public CAs no longer issue/,
  });
});
