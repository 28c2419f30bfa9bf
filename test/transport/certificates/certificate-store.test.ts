// @shares-process
import { generateKeyPairSync, X509Certificate } from 'node:crypto';
import { chmodSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { createServer } from 'node:tls';
import type { Test } from 'tap';
import t from '../../support/tap.ts';
import {
  CertificateStore,
  type CertificateOptions,
  type StoreOptions,
} from '../../../lib/transport/certificates/certificate-store.ts';
import { createAuthority } from '../../../lib/transport/certificates/issue-certificate.ts';
import { savedText } from '../../support/saved-text.ts';
import { authority, nodeCertificate, writeCertificates } from './support/certificate-files.ts';
import { testDir } from '../../support/test-dir.ts';
import { dateFault } from '../../../lib/transport/certificates/read-certificates.ts';
import { withoutLoadTime } from './support/load-time.ts';

const DAY_MS = 86_400_000;
const first = nodeCertificate();

async function open(
  t: Test,
  options: CertificateOptions,
  port: StoreOptions['port'] = 'peer',
): Promise<CertificateStore> {
  const store = await CertificateStore.open(options, { port, everyMs: 60_000, settleMs: 5 });
  t.teardown(() => store.close());
  return store;
}

t.test('a directory written by Kubernetes or `cordwood cert` can be used', async (t) => {
  const certs = writeCertificates(testDir(t), first);
  const store = await open(t, { certs });
  const { names, warnings } = store.current;
  t.match(names, { cluster: 'test', nodeId: 1, user: null, hosts: ['localhost', '127.0.0.1', '::1'] });
  t.strictSame([warnings, store.filesFault, dateFault(store.current)], [[], null, null]);
  createServer(store.secureOptions);

  const second = nodeCertificate();
  writeCertificates(certs, second);
  t.strictSame(withoutLoadTime(await store.reload()), { changed: true, fault: null });
  t.equal(store.current.cert, second.certificate);
});

t.test('files are the same however they were saved or copied', async (t) => {
  const copied = {
    indented: (text: string) => Buffer.from(text.replace(/^/gm, '    ')),
    'with \\n for each line end': (text: string) => Buffer.from(text.replaceAll('\n', '\\n')),
    'in one line': (text: string) => Buffer.from(text.replaceAll('\n', ' ')),
  };
  const certs = testDir(t);
  for (const [way, save] of Object.entries({ ...savedText, ...copied })) {
    writeFileSync(path.join(certs, 'ca.crt'), save(authority.certificate));
    writeFileSync(path.join(certs, 'tls.crt'), save(first.certificate));
    writeFileSync(path.join(certs, 'tls.key'), save(first.key));
    const { current } = await open(t, { certs });
    t.strictSame(
      [current.cert, current.key, current.hasAuthority],
      [first.certificate, first.key, true],
      way,
    );
    const content = save(first.key);
    const given = await open(t, { cert: first.certificate, key: content, ca: save(authority.certificate) });
    t.equal(given.current.key, first.key, `${way}, as contents`);
  }
});

t.test('the file that cannot be used is named', async (t) => {
  const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 1024 });
  const passphrase = 'secret';
  const secret = { format: 'pem', cipher: 'aes-128-cbc', passphrase } as const;
  const certs = writeCertificates(testDir(t), first);
  const cases: [file: string, content: string | Buffer, message: RegExp][] = [
    ['tls.key', privateKey.export({ type: 'pkcs1', ...secret }), /tls\.key is protected by a passphrase/],
    ['tls.key', privateKey.export({ type: 'pkcs8', ...secret }), /tls\.key is protected by a passphrase/],
    ['tls.key', new X509Certificate(first.certificate).raw, /tls\.key contains no private key/],
    ['tls.crt', first.key, /tls\.crt contains no certificate/],
    ['ca.crt', new X509Certificate(authority.certificate).raw, /ca\.crt contains no certificate/],
  ];
  for (const [name, content, message] of cases) {
    writeCertificates(certs, first);
    writeFileSync(path.join(certs, name), content);
    await t.rejects(open(t, { certs }), { code: 'BAD_OPTION', message });
  }
});

t.test('contents can be given in place of files', async (t) => {
  const { certificate: cert, key } = first;
  const store = await open(t, { cert, key: Buffer.from(key), ca: authority.certificate });
  t.equal(store.current.names.nodeId, 1);
  t.strictSame(withoutLoadTime(await store.reload()), { changed: false, fault: null });
  await t.rejects(open(t, { cert }), { code: 'BAD_OPTION', message: /must be given together/ });
  await t.rejects(open(t, {}), { code: 'BAD_OPTION' });
});

t.test('an invalid pair never replaces a valid one', async (t) => {
  const certs = writeCertificates(testDir(t), first);
  const store = await open(t, { certs });
  const file = (name: string): string => path.join(certs, name);
  const other = nodeCertificate(1);
  const stranger = nodeCertificate(1, {}, createAuthority('another authority', 3650));
  const lastYear = nodeCertificate(1, { days: 30 }, authority, new Date(Date.now() - 365 * DAY_MS));
  const nextYear = nodeCertificate(1, { days: 30 }, authority, new Date(Date.now() + 365 * DAY_MS));
  const clientOnly = nodeCertificate(1, { usages: ['client'] });
  const serverOnly = nodeCertificate(1, { usages: ['server'] });
  const clocks = /20\d\d-\d\d-\d\dT\d\d:\d\d:\d\dZ, and this host's clock says 20\d\d-/;
  const cases: [what: string, spoil: () => void, fault: RegExp][] = [
    [
      'the key comes first',
      () => writeFileSync(file('tls.key'), other.key),
      /tls\.key is not the key of .*tls\.crt/,
    ],
    ['empty', () => writeFileSync(file('tls.crt'), ''), /tls\.crt is empty/],
    ['half written', () => writeFileSync(file('tls.crt'), other.certificate.slice(0, 300)), /is truncated/],
    ['not PEM', () => writeFileSync(file('tls.crt'), 'certificate'), /contains no certificate/],
    [
      'damaged',
      () => writeFileSync(file('tls.crt'), first.certificate.replace(/\n.{20}/, '\nAAAA')),
      /cannot be read/,
    ],
    ['missing', () => rmSync(file('tls.key')), /tls\.key does not exist/],
    ['another authority', () => writeCertificates(certs, stranger), /does not come from a CA in ca\.crt/],
    ['without authority', () => rmSync(file('ca.crt')), /ca\.crt/],
    ['expired', () => writeCertificates(certs, lastYear), new RegExp(`expired on ${clocks.source}`)],
    [
      'not yet valid',
      () => writeCertificates(certs, nextYear),
      new RegExp(`valid only from ${clocks.source}`),
    ],
    ['for clients only', () => writeCertificates(certs, clientOnly), /both ends/],
    ['for servers only', () => writeCertificates(certs, serverOnly), /public CAs/],
  ];
  for (const [what, spoil, fault] of cases) {
    spoil();
    const outcome = await store.reload();
    t.equal(outcome.changed, false, what);
    t.match(outcome.fault, fault);
    t.equal(store.filesFault, outcome.fault);
    t.equal(store.current.cert, first.certificate);
    writeCertificates(certs, first);
    t.strictSame(withoutLoadTime(await store.reload()), { changed: false, fault: null });
  }
});

t.test('an authority can be replaced step by step, because several are accepted', async (t) => {
  const next = createAuthority('next authority', 3650);
  const certs = writeCertificates(testDir(t), first);
  const store = await open(t, { certs });
  writeCertificates(certs, first, authority.certificate + next.certificate);
  t.ok((await store.reload()).changed);
  t.equal(store.current.ca.length, 2);
  const renewed = nodeCertificate(1, {}, next);
  writeCertificates(certs, renewed, authority.certificate + next.certificate);
  t.ok((await store.reload()).changed);
  writeCertificates(certs, renewed, next.certificate);
  t.ok((await store.reload()).changed);
  t.strictSame(store.current.ca, [next.certificate]);
});

t.test('a node starts with an expired certificate, and loads a new one later', async (t) => {
  const expired = nodeCertificate(1, { days: 1 }, authority, new Date(Date.now() - 2 * DAY_MS));
  const certs = writeCertificates(testDir(t), expired);
  const store = await open(t, { certs });
  t.match(dateFault(store.current), /^expired on /);
  writeCertificates(certs, first);
  t.strictSame(withoutLoadTime(await store.reload()), { changed: true, fault: null });
  t.equal(dateFault(store.current), null);
});

t.test('the client port may use a certificate of a public authority', async (t) => {
  const dir = testDir(t);
  const elsewhere = createAuthority('public authority', 3650);
  const shown = nodeCertificate(1, { usages: ['server'], uris: [] }, elsewhere);
  const certs = writeCertificates(path.join(dir, 'node'), first);
  writeCertificates(path.join(dir, 'public'), shown);
  const [cert, key] = ['tls.crt', 'tls.key'].map((name) => path.join(dir, 'public', name)) as [
    string,
    string,
  ];
  const store = await open(t, { certs, cert, key }, 'client');
  t.equal(store.current.cert, shown.certificate);
  t.strictSame(store.current.ca, [authority.certificate], 'clients still prove themselves with private ones');
  await t.rejects(open(t, { certs, cert, key }, 'peer'), {
    code: 'BAD_OPTION',
    message: /does not come from/,
  });

  writeFileSync(cert, shown.certificate + elsewhere.certificate);
  t.ok((await store.reload()).changed);
  writeFileSync(cert, shown.certificate);
  t.match((await store.reload()).fault, /intermediate certificates/);
});

t.test(
  'a warning is given for a key that everybody can read',
  { skip: process.platform === 'win32' },
  async (t) => {
    const certs = writeCertificates(testDir(t), first);
    chmodSync(path.join(certs, 'tls.key'), 0o644);
    const store = await open(t, { certs });
    t.match(store.current.warnings, [/every user of this host can read .*tls\.key: chmod 600/]);
  },
);
