// A ca.crt that has an intermediate CA but not its root, with which no node can connect to another.
import t from '../support/tap.ts';
import { RaftNode } from '../../lib/index.ts';
import { startServer } from '../../lib/server.ts';
import { CommandHost } from '../bin/support/run-command.ts';
import { freePorts } from '../support/free-ports.ts';
import { testDir } from '../support/test-dir.ts';
import { nodeCertificate, writeCertificates } from '../transport/certificates/support/certificate-files.ts';
import { AUTHORITY, issueWithOpenssl, lacksOpenssl } from '../transport/certificates/support/openssl.ts';

t.test('an intermediate CA needs its root', { skip: lacksOpenssl }, async (t) => {
  const dir = testDir(t);
  const root = issueWithOpenssl(dir, 'root', null, AUTHORITY);
  const issuing = issueWithOpenssl(dir, 'issuing', root, AUTHORITY);
  const node = issueWithOpenssl(dir, 'node', issuing, ['subjectAltName=IP:127.0.0.1']);
  const chain = { ...node, certificate: node.certificate + issuing.certificate };
  const ADD_ROOT = /add the root certificate \(CN=root\) to ca\.crt/;

  await t.test('cert show', async (t) => {
    const host = new CommandHost();
    t.teardown(() => host.close());
    const show = (...files: [typeof node, string?]): ReturnType<CommandHost['run']> =>
      host.run(['cert', 'show', writeCertificates(`${dir}/shown`, ...files)]);
    for (const own of [node, chain])
      t.match(await show(own, issuing.certificate), { code: 1, stdout: ADD_ROOT });
    t.match(await show(chain, root.certificate), { code: 0 });
    t.match(await show(node, issuing.certificate + root.certificate), { code: 0 });
    const alone = issueWithOpenssl(dir, 'alone', null, ['subjectAltName=IP:127.0.0.1']);
    t.match(await show(alone, alone.certificate), { code: 0 }, 'a certificate that is its own CA');

    t.match(await show(nodeCertificate(1, { usages: ['server'] })), { code: 1, stdout: /lacks clientAuth/ });
    t.match(await show(nodeCertificate(1, { usages: ['client'] })), { code: 1, stdout: /lacks serverAuth/ });
    const user = nodeCertificate(1, { hosts: [], uris: ['cordwood://test/user/ci'], usages: ['client'] });
    t.match(await show(user), { code: 0 }, 'a client needs only clientAuth');
  });

  const start = async (name: string, members: number, ca: string) => {
    const certs = writeCertificates(`${dir}/${name}/certs`, chain, ca);
    const warnings: string[] = [];
    const warn = (_fields: unknown, text?: string): void => void warnings.push(text ?? '');
    const logger = { debug() {}, info() {}, warn, error: warn };
    const cluster = (await freePorts(members)).map((port) => `127.0.0.1:${port}`);
    const started = await RaftNode.start({
      id: 1,
      cluster,
      dataDir: `${dir}/${name}/data`,
      tls: { certs },
      logger,
    });
    const server = await startServer({ node: started, listen: { port: 0 }, tls: { certs }, logger });
    return {
      certs,
      server,
      warnings,
      [Symbol.asyncDispose]: () => server.close().then(() => started.close()),
    };
  };

  await t.test('with peers, a reload keeps the previous files on both ports', async (t) => {
    await using running = await start('peers', 2, root.certificate);
    writeCertificates(running.certs, chain, issuing.certificate);
    t.match(await running.server.reload(), [{ fault: ADD_ROOT }, { fault: ADD_ROOT }]);
    writeCertificates(running.certs, node, issuing.certificate + root.certificate);
    t.match(await running.server.reload(), [{ fault: null }, { fault: null }]);
  });

  await t.test('a single node starts with a warning, and can renew its certificate', async (t) => {
    await using running = await start('single', 1, issuing.certificate);
    t.match(running.warnings.join('\n'), ADD_ROOT);
    const renewed = issueWithOpenssl(dir, 'node', issuing, ['subjectAltName=IP:127.0.0.1']);
    writeCertificates(running.certs, renewed, issuing.certificate);
    const loaded = { changed: true, fault: null };
    t.match(await running.server.reload(), [loaded, loaded]);
  });
});
