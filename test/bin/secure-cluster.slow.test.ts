// Every command that connects, over TLS and with a token.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { connect, type AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { createServer } from 'node:tls';
import t from '../support/tap.ts';
import { startServer } from '../../lib/server.ts';
import { createAuthority, issueCertificate } from '../../lib/transport/certificates/issue-certificate.ts';
import { NodeCluster } from '../support/cluster/node-cluster.ts';
import { AuthFile } from '../server/access/support/auth-file.ts';
import { CommandHost, run } from './support/run-command.ts';

const directory = mkdtempSync(path.join(tmpdir(), 'cordwood-secure-'));
t.teardown(() => rmSync(directory, { recursive: true, force: true }));
const fileWith = (name: string, text: string): string => {
  writeFileSync(path.join(directory, name), text);
  return path.join(directory, name);
};

const cluster = await NodeCluster.start(t, 1);
const auth = new AuthFile(t);
const token = auth.add('ops', ['read', 'write', 'backup', 'admin']);
const reader = auth.add('reader', ['read']);
auth.write();
const server = await startServer({ node: await cluster.leader(), listen: { port: 0 }, auth: auth.path });
t.teardown(() => server.close());
const plain = `127.0.0.1:${server.port}`;

// A proxy that ends TLS.
const authority = createAuthority('test', 30);
const { certificate: cert, key } = issueCertificate(authority, {
  commonName: 'proxy',
  hosts: ['127.0.0.1'],
  usages: ['server'],
  days: 10,
});
const proxy = createServer({ cert, key }, (outside) => {
  const inside = connect({ port: server.port, host: '127.0.0.1' });
  outside.on('error', () => inside.destroy());
  inside.on('error', () => outside.destroy());
  outside.pipe(inside).pipe(outside);
});
await new Promise<void>((resolve) => proxy.listen(0, '127.0.0.1', resolve));
t.teardown(() => proxy.close());
const address = `127.0.0.1:${(proxy.address() as AddressInfo).port}`;

const ca = fileWith('ca.crt', authority.certificate);
const tokenFile = fileWith('token', `${token}\n`);
const host = new CommandHost();
t.teardown(() => host.close());
const options = ['--addr', address, '--ca', ca, '--token-file', tokenFile];

t.test('every command connects with --ca and --token-file', async (t) => {
  const commands: readonly (readonly [string[], RegExp])[] = [
    [['push', 'jobs', 'one', 'two'], /^2\n$/],
    [['pop', 'jobs'], /^two\n$/],
    [['list'], /jobs/],
    [['status'], /leader/],
    [['members'], /^1\tvoter/],
    [['explain'], new RegExp(`^${address} `)],
    [['member', 'promote', '1', '--dry-run'], /nothing to do/],
    [['backup', path.join(directory, 'backup')], /every checksum is correct/],
    ['bench --quiet --duration 0.1s -c 2 --connections 2 --timeout 60s'.split(' '), /none lost/],
  ];
  for (const [args, output] of commands) {
    const { code, stdout, stderr } = await host.run([...args, ...options]);
    t.match(stdout, output, `${args[0]}: ${stderr}`);
    t.equal(stderr, '', args[0]!);
    t.equal(code, 0, args[0]!);
  }
});

t.test('variables can replace the options, and nc prints no token', async (t) => {
  const env = { CORDWOOD_ADDR: `https://${address}`, CORDWOOD_CA: ca, CORDWOOD_TOKEN: token };
  t.match(await host.run(['size', 'jobs'], env), { code: 0, stdout: '1\n' });
  const { code, stdout, stderr } = await run(['nc', '--hex'], { env, input: 'size jobs\n' });
  t.match({ code, stdout }, { code: 0, stdout: '1\n' });
  t.match(stderr, /> login/);
  t.notMatch(stderr, token.slice(0, 12));
  t.notMatch(
    stderr,
    Buffer.from(token.slice(0, 6))
      .toString('hex')
      .replace(/..(?!$)/g, '$& '),
  );
});

t.test('queries about the whole cluster report why no node answers', async (t) => {
  const known = ['--addr', address, '--ca', ca];
  for (const command of ['status', 'members', 'explain']) {
    const { code, stdout, stderr } = await host.run([command, ...known]);
    t.match(stderr, /^cordwood: .*log in with a token.* \(--token-file\).*\n$/, command);
    t.notMatch(stdout + stderr, /down|no node answers/, `${command}: the node answers`);
    t.equal(code, 3, command);
    t.ok(
      stdout.split('\n').every(({ length }) => length <= 100),
      command,
    );
  }
});

t.test('errors name the next step in one line', async (t) => {
  const other = fileWith('other.crt', createAuthority('other', 30).certificate);
  const readerFile = fileWith('reader', reader);
  const cases: readonly (readonly [string, string[], RegExp])[] = [
    ['no --ca', ['--addr', `https://${address}`], /BAD_CERTIFICATE .* in --ca/],
    [
      'another CA',
      ['--addr', address, '--ca', other],
      /BAD_CERTIFICATE .*--ca.*use the ca\.crt of this cluster/,
    ],
    ['a missing CA', ['--addr', address, '--ca', `${ca}.old`], /ca\.crt\.old does not exist/],
    ['a missing certificate', ['--addr', address, '--certs', directory], /tls\.(crt|key) does not exist/],
    ['no token', ['--addr', address, '--ca', ca], /UNAUTHENTICATED .*--token-file/],
    [
      'a wrong token',
      ['--addr', address, '--ca', ca, '--token-file', fileWith('wrong', 'cw_x_y')],
      /UNAUTHENTICATED .*not valid/,
    ],
    [
      'too few rights',
      ['--addr', address, '--ca', ca, '--token-file', readerFile],
      /UNAUTHORIZED reader does not have the permission "write"/,
    ],
    ['TLS to a plain port', ['--addr', plain, '--ca', ca], /does not speak TLS/],
    ['--ca and http://', ['--addr', `http://${plain}`, '--ca', ca], /use https/],
  ];
  for (const [name, args, message] of cases) {
    const { code, stderr } = await host.run(['push', 'jobs', 'x', '--timeout', '3000ms', ...args]);
    t.match(stderr, message, name);
    t.equal(stderr.split('\n').length, 2, `${name}: one line`);
    t.not(code, 0, name);
  }
});
