import path from 'node:path';
import { readFileSync } from 'node:fs';
import t from '../support/tap.ts';
import { startServer } from '../../lib/server/index.ts';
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
    host.run(['reload', '--addr', server.address, '--timeout', '60000', ...more], { CORDWOOD_TOKEN: secret });

  t.match(await reload(token), {
    code: 0,
    stdout: /certificates for clients: .*in use\n.* identities: .*in use\n$/,
  });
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
          { files: 'identities', fault: null },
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
