import path from 'node:path';
import { readFileSync } from 'node:fs';
import t from '../support/tap.ts';
import { startServer } from '../../lib/server.ts';
import { AuthFile } from '../server/access/support/auth-file.ts';
import { FakeNode } from '../server/support/fake-node.ts';
import { nodeCertificate, writeCertificates } from '../transport/certificates/support/certificate-files.ts';
import { CommandHost } from './support/run-command.ts';
import { testDir } from '../support/test-dir.ts';

t.test('cordwood reload prints the result for each kind of file', async (t) => {
  const host = new CommandHost();
  t.teardown(() => host.close());
  const dir = testDir(t);
  const certs = writeCertificates(path.join(dir, 'certs'), nodeCertificate());
  const auth = new AuthFile(t);
  const token = auth.add('ops', ['admin']);
  const reader = auth.add('reader', ['read']);
  auth.write();
  const audit = path.join(dir, 'audit');
  const server = await startServer({
    node: new FakeNode(),
    listen: { port: 0 },
    tls: { certs },
    auth: auth.path,
    audit,
  });
  t.teardown(() => server.close());
  const reload = (secret: string, ...more: string[]): ReturnType<CommandHost['run']> =>
    host.run(['reload', '--addr', server.address, '--timeout', '60000ms', ...more], {
      CORDWOOD_TOKEN: secret,
    });

  const timesIn = async (): Promise<number[]> => {
    const { code, stdout } = await reload(token);
    t.equal(code, 0);
    t.match(stdout, /certificates for clients: unchanged, .*\n.* identities: unchanged, .*\n$/);
    return [...stdout.matchAll(/in use \(loaded at (.*)\)/g)].map(([, time]) => Date.parse(time!));
  };
  const [, ofIdentities] = await timesIn();
  const renewedAt = Date.now();
  writeCertificates(certs, nodeCertificate());
  await server.reload();
  const after = await timesIn();
  t.ok(after[0]! >= renewedAt && ofIdentities! <= renewedAt, 'it shows that the node has loaded the renewal');
  t.equal(after[1], ofIdentities);
  writeCertificates(certs, { ...nodeCertificate(), key: '' });
  t.match(await reload(token), {
    code: 1,
    stdout: /certificates for clients: the old ones stay in use: .*tls\.key is empty/,
  });
  const { stdout } = await reload(token, '--json');
  t.match(JSON.parse(stdout), {
    nodes: [
      {
        address: server.address,
        files: [
          { files: 'certificates', fault: /empty/ },
          { files: 'identities', changed: false, fault: null, loadedAt: ofIdentities },
        ],
      },
    ],
  });
  const refused = await reload(reader);
  t.match(refused.stderr, /admin/, 'the right is named');
  t.not(refused.code, 0);

  await server.close();
  const lines = readFileSync(audit, 'utf8')
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as object);
  t.match(
    lines.find((line) => 'action' in line && line.action === 'admin.reload'),
    { name: 'ops', outcome: 'ok' },
  );
});
