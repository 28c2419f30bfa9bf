import { spawnSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { mkdirSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { CertificateStore } from '../../lib/transport/certificates/certificate-store.ts';
import {
  type CertificateRequest,
  createAuthority,
  issueCertificate,
} from '../../lib/transport/certificates/issue-certificate.ts';
import { savedText } from '../support/saved-text.ts';
import { CommandHost } from './support/run-command.ts';
import type { CommandResult } from './support/run-command.ts';
import { writeCertificates } from '../transport/certificates/support/certificate-files.ts';
import { testDir } from '../support/test-dir.ts';
import { withoutLoadTime } from '../transport/certificates/support/load-time.ts';

const host = new CommandHost();
t.teardown(() => host.close());
const cert = (...args: string[]): Promise<CommandResult> => host.run(['cert', ...args], {});

t.test('certificates for a cluster and its clients need no openssl', async (t) => {
  const dir = path.join(testDir(t), 'certs');
  const made = await cert('new', dir, '--nodes', '10.0.0.1:12379,db2.example+10.0.0.2', '--name', 'shop');
  t.equal(made.code, 0, made.stderr);
  t.match(made.stdout, /node2: node 2, reached as db2\.example, 10\.0\.0\.2, localhost[^]*\nNext: copy /);
  t.equal((await cert('node', dir, '3', 'fd00::3')).code, 0);
  t.equal((await cert('client', dir, 'ci')).code, 0);

  const fileOf = (...names: string[]): string => path.join(dir, ...names);
  for (const key of [fileOf('ca', 'ca.key'), fileOf('node3', 'tls.key'), fileOf('client-ci', 'tls.key')])
    t.equal(statSync(key).mode & 0o777, 0o600);
  const store = await CertificateStore.open({ certs: fileOf('node3') }, { port: 'peer', settleMs: 5 });
  t.teardown(() => store.close());
  t.match(store.current.names, {
    cluster: 'shop',
    nodeId: 3,
    hosts: ['fd00::3', 'localhost', '127.0.0.1', '::1'],
  });

  t.equal((await cert('renew', dir)).code, 0);
  t.strictSame(withoutLoadTime(await store.reload()), { changed: true, fault: null });
  t.match(store.current.names, {
    cluster: 'shop',
    nodeId: 3,
    hosts: ['fd00::3', 'localhost', '127.0.0.1', '::1'],
  });
  const { stdout: client } = await cert('show', fileOf('client-ci'));
  t.match(client, /for: +client ci of cluster shop/);

  if (spawnSync('openssl', ['version']).error === undefined)
    for (const name of ['node1', 'node3', 'client-ci']) {
      const args = ['verify', '-x509_strict', '-CAfile', fileOf('ca', 'ca.crt'), fileOf(name, 'tls.crt')];
      const verified = spawnSync('openssl', args, { encoding: 'utf8' });
      t.equal(verified.status, 0, verified.stderr);
    }
});

t.test('certificates may last for ten years, also when they are renewed', async (t) => {
  const dir = path.join(testDir(t), 'certs');
  for (const args of [
    ['new', dir, '--nodes', '10.0.0.1', '--days', '3650'],
    ['renew', dir, '--days', '3650'],
    ['replace-ca', dir],
    ['renew', dir, '--days', '3650'],
  ]) {
    const { code, stderr } = await cert(...args);
    t.equal(code, 0, `${args[0]!} ${stderr}`);
  }
  const { stdout } = await cert('show', path.join(dir, 'node1'));
  t.match(stdout, /\(36(49|50) days left\)/);
});

t.test('a directory is used again if making its certificates failed', async (t) => {
  const dir = path.join(testDir(t), 'certs');
  mkdirSync(dir);
  writeFileSync(path.join(dir, 'node2'), 'in the way');
  t.not((await cert('new', dir, '--nodes', '10.0.0.1,10.0.0.2')).code, 0);
  rmSync(path.join(dir, 'node2'));
  t.match(await cert('new', dir, '--nodes', '10.0.0.1,10.0.0.2'), { code: 0 });
  t.match(await cert('show', path.join(dir, 'node1')), { code: 0 });
});

t.test('an authority that ends soon says for how many days it can issue', async (t) => {
  const dir = path.join(testDir(t), 'certs');
  await cert('new', dir, '--nodes', '10.0.0.1');
  const { certificate, key } = createAuthority('Cordwood cluster old', 100);
  writeFileSync(path.join(dir, 'ca', 'ca.crt'), savedText['UTF-16']!(certificate));
  writeFileSync(path.join(dir, 'ca', 'ca.key'), savedText['UTF-8 with a mark']!(key));
  const { code, stderr } = await cert('node', dir, '2', '10.0.0.2');
  t.equal(code, 2);
  t.match(stderr, /valid for 99 more days.*cert replace-ca/);
  t.equal((await cert('node', dir, '2', '10.0.0.2', '--days', '99')).code, 0);
});

t.test('impossible requests are refused before anything is written', async (t) => {
  const dir = path.join(testDir(t), 'certs');
  for (const [args, why] of [
    [['new', dir, '--nodes', '10.0.0.1,a b'], /neither a host name|not host:port|one address/],
    [['new', dir, '--nodes', '10.0.0.1', '--name', 'a/b'], /--name/],
    [['new', dir], /name the hosts/],
    [['new', dir, '--hosts', 'a', '--nodes', 'a'], /cannot be used with/],
    [['new', dir, '--hosts', 'a:1,A.:2'], /has a twice/],
    [['client', dir, 'ci'], /begin with "cordwood cert new/],
  ] as const) {
    const { code, stderr } = await cert(...args);
    t.equal(code, 2);
    t.match(stderr, why);
  }
  t.equal((await cert('new', dir, '--nodes', '10.0.0.1')).code, 0);
  const authority = readFileSync(path.join(dir, 'ca', 'ca.key'), 'utf8');
  t.match(await cert('new', dir, '--nodes', '10.0.0.1'), { code: 2, stderr: /exists already/ });
  t.equal(readFileSync(path.join(dir, 'ca', 'ca.key'), 'utf8'), authority);
  t.match(await cert('client', dir, '../x'), { code: 2, stderr: /the name of a client/ });
});

t.test('the authority is replaced in steps, in which all certificates stay trusted', async (t) => {
  const dir = path.join(testDir(t), 'certs');
  const authorities = (place: string): number =>
    readFileSync(path.join(dir, place, 'ca.crt'), 'utf8').split('-----BEGIN').length - 1;
  t.equal((await cert('new', dir, '--nodes', '10.0.0.1,10.0.0.2')).code, 0);
  const isUsable = async (): Promise<void> => {
    for (const node of ['node1', 'node2']) t.equal((await cert('show', path.join(dir, node))).code, 0);
  };
  t.match(await cert('retire-ca', dir), { code: 2, stderr: /only one CA/ });
  const old = readFileSync(path.join(dir, 'node1', 'tls.crt'), 'utf8');
  t.match(await cert('replace-ca', dir), { code: 0, stdout: /cert renew/ });
  t.equal(readFileSync(path.join(dir, 'node1', 'tls.crt'), 'utf8'), old, 'certificates stay for now');
  t.strictSame(['ca', 'node1', 'node2'].map(authorities), [2, 2, 2]);
  await isUsable();
  t.match(await cert('replace-ca', dir), { code: 2, stderr: /two CAs already/ });
  t.match(await cert('retire-ca', dir), { code: 2, stderr: /node1 is from the old CA/ });
  t.equal((await cert('renew', dir)).code, 0);
  t.strictSame(['ca', 'node1', 'node2'].map(authorities), [2, 2, 2]);
  await isUsable();
  t.equal((await cert('retire-ca', dir)).code, 0);
  t.strictSame(['ca', 'node1', 'node2'].map(authorities), [1, 1, 1]);
  await isUsable();
});

t.test('show finds problems for which a node would refuse a certificate', async (t) => {
  const dir = path.join(testDir(t), 'certs');
  await cert('new', dir, '--nodes', 'a.example,b.example');
  const key = path.join(dir, 'node1', 'tls.key');
  writeFileSync(key, readFileSync(path.join(dir, 'node2', 'tls.key')));
  t.match(await cert('show', path.join(dir, 'node1')), { code: 1, stdout: /problem: .*is not the key/ });
  t.match(await cert('show', path.join(dir, 'node2')), { code: 0 });
});

t.test('the certificate of a host names no node, and gets its cluster from its CA', async (t) => {
  const dir = path.join(testDir(t), 'certs');
  t.match(await cert('new', dir, '--hosts', 'DB1.example.:12379+10.0.0.1,ca', '--name', 'shop'), { code: 0 });
  t.match(await cert('host', dir, 'fd00::3', 'db3'), { code: 0 });
  for (const command of ['renew', 'replace-ca', 'renew', 'retire-ca']) {
    t.match(await cert(command, dir), { code: 0 }, command);
    for (const [place, ...hosts] of [
      ['host-db1.example', 'db1.example', '10.0.0.1'],
      ['host-ca', 'ca'],
      ['host-fd00__3', 'fd00::3', 'db3'],
    ]) {
      const store = await CertificateStore.open({ certs: path.join(dir, place!) }, { port: 'peer' });
      store.close();
      const { names, cluster } = store.current;
      t.strictSame(
        [names.nodeId, names.hosts, cluster],
        [null, [...hosts, 'localhost', '127.0.0.1', '::1'], 'shop'],
      );
    }
  }
  const shared = createAuthority('a company', 100);
  const issued = issueCertificate(shared, {
    commonName: 'a',
    hosts: ['a'],
    usages: ['server', 'client'],
    days: 1,
  });
  const certs = writeCertificates(path.join(dir, 'other'), issued, shared.certificate);
  const store = await CertificateStore.open({ certs }, { port: 'peer' });
  store.close();
  t.equal(store.current.cluster, null, 'another CA may serve several clusters');
});

t.test('renew renews all that its CA has issued, or fails and names what it has skipped', async (t) => {
  const dir = path.join(testDir(t), 'certs');
  await cert('new', dir, '--hosts', 'db1');
  const read = (file: string): string => readFileSync(path.join(dir, file), 'utf8');
  const own = { certificate: read('ca/ca.crt'), key: read('ca/ca.key') };
  const put = (place: string, request: Partial<CertificateRequest>, from = own): string => {
    const issued = issueCertificate(from, {
      commonName: 'x',
      hosts: ['x'],
      usages: ['server', 'client'],
      days: 1,
      ...request,
    });
    writeCertificates(path.join(dir, place), issued, from.certificate);
    return issued.certificate;
  };
  const stranger = createAuthority('another', 100);
  put('staging/node1', {}, stranger);
  const deep = put('eu/pods', { hosts: ['*.pods', '10.0.0.1'], usages: ['server'] });
  symlinkSync(dir, path.join(dir, 'eu', 'loop'));
  t.match(await cert('renew', dir), { code: 0, stderr: /^$/ });
  const [before, after] = [deep, read('eu/pods/tls.crt')].map((pem) => new X509Certificate(pem));
  t.ok(Date.parse(after!.validTo) > Date.parse(before!.validTo));
  t.strictSame([after!.subjectAltName, after!.keyUsage], [before!.subjectAltName, before!.keyUsage]);

  writeFileSync(path.join(dir, 'pods.pem'), deep);
  put('foreign', { uris: ['cordwood://other/node/1'] }, stranger);
  put('mesh', { uris: ['spiffe://mesh/db'] });
  put('nameless', { hosts: [] });
  put('torn', {});
  writeFileSync(path.join(dir, 'torn', 'tls.crt'), '');
  const skipped = ['foreign/tls.crt', 'mesh/tls.crt', 'nameless/tls.crt', 'pods.pem', 'torn/tls.crt'];
  const [kept, old] = [skipped.map(read), read('host-db1/tls.crt')];
  const { code, stderr } = await cert('renew', dir);
  t.equal(code, 1);
  t.strictSame(
    Array.from(stderr.matchAll(/(\S+) was not renewed/g), ([, file]) => path.relative(dir, file!)),
    skipped,
  );
  t.strictSame(skipped.map(read), kept);
  t.not(read('host-db1/tls.crt'), old, 'the others are renewed');
});
