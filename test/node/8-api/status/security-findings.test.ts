// @shares-process
import t from '../../../support/tap.ts';
import {
  aboutNodeName,
  aboutCertificates,
  logDaily,
  aboutOptionalPeerTls,
} from '../../../../lib/node/8-api/status/security-findings.ts';
import { aboutClientName, aboutPlainClientPort } from '../../../../lib/server/client-port-findings.ts';
import type { Finding } from '../../../../lib/util/finding.ts';
import { createAuthority, type KeyPair } from '../../../../lib/transport/certificates/issue-certificate.ts';
import {
  type Certificates,
  readCertificates,
} from '../../../../lib/transport/certificates/read-certificates.ts';
import { authority, nodeCertificate } from '../../../transport/certificates/support/certificate-files.ts';

const DAY_MS = 86_400_000;
const START = Date.UTC(2030, 0, 1);

function read(own: KeyPair, ...authorities: readonly KeyPair[]): Certificates {
  return readCertificates({
    cert: { name: 'tls.crt', text: own.certificate },
    key: { name: 'tls.key', text: own.key },
    ca: { name: 'ca.crt', text: authorities.map(({ certificate }) => certificate).join('') },
  });
}

const short = ({ code, severity, message }: Finding): string[] => [code, severity, message];

t.test('a certificate that ends soon is reported', (t) => {
  const long = createAuthority('long', 3650, new Date(START));
  const current = read(nodeCertificate(1, { days: 365 }, long, new Date(START)), long);
  const at = (daysLeft: number): Finding[] =>
    aboutCertificates('peer', { current, filesFault: null }, current.validTo - daysLeft * DAY_MS);
  t.strictSame(at(30), []);
  t.match(at(29.5).map(short), [
    ['CERT_EXPIRES', 'warning', /\(tls\.crt\) expires on 2031-.*, in 29 days: renew it/],
  ]);
  t.match(at(7).map(short), [['CERT_EXPIRES', 'warning', /in 7 days/]]);
  t.match(at(6.9).map(short), [['CERT_EXPIRES', 'problem', /in 6 days/]]);
  t.match(at(0.5).map(short), [['CERT_EXPIRES', 'problem', /in less than a day/]]);
  t.match(at(0).map(short), [['CERT_EXPIRES', 'problem', /expired on .* clock says/]]);
  t.match(at(400).map(short), [['CERT_EXPIRES', 'problem', /is valid only from/]]);
  t.end();
});

t.test('a short-lived certificate is not reported while it is renewed as usual', async (t) => {
  const long = createAuthority('long', 3650, new Date(START));
  for (const days of [1, 90]) {
    const current = read(nodeCertificate(1, { days }, long, new Date(START)), long);
    const severities = [1 / 3, 1 / 4, 1 / 8, 1 / 50].map(
      (share) =>
        aboutCertificates('peer', { current, filesFault: null }, current.validTo - share * days * DAY_MS)[0]
          ?.severity,
    );
    t.strictSame(severities, [undefined, undefined, 'warning', 'problem'], `${days} days`);
  }
});

t.test('an authority that ends soon is reported', (t) => {
  const [old, next] = [20, 3650].map((days) => createAuthority(`${days} days`, days, new Date(START)));
  const now = START + 19.5 * DAY_MS;
  const about = (current: Certificates, time = now): string[][] =>
    aboutCertificates('client', { current, filesFault: null }, time).map(short);
  const issue = (from: KeyPair, days = 365): KeyPair => nodeCertificate(1, { days }, from, new Date(START));
  const text = /the CA .*20 days.* expires on .*: add a new CA/;
  t.match(about(read(issue(old!, 20), old!, next!)), [
    ['CERT_EXPIRES', 'problem', /the certificate for clients/],
    ['CERT_EXPIRES', 'problem', text],
  ]);
  t.match(
    about(read(issue(next!), next!, old!)),
    [['CERT_EXPIRES', 'warning', text]],
    'one that is on its way out',
  );
  t.match(about(read(issue(next!), next!, old!), START + 21 * DAY_MS), [
    ['CERT_EXPIRES', 'warning', /remove it from ca\.crt/],
  ]);
  t.end();
});

t.test('certificate files that cannot be used are reported', (t) => {
  const findings = aboutCertificates('peer', {
    current: read(nodeCertificate(), authority),
    filesFault: 'tls.key is empty',
  });
  t.match(findings.map(short), [['CERT_FILES', 'warning', /was not reloaded: tls\.key is empty/]]);
  t.end();
});

t.test('a certificate must contain the addresses of its node', (t) => {
  const named = read(nodeCertificate(1, { hosts: ['localhost', 'db1.example', '10.0.0.1'] }), authority);
  const foreign = read(nodeCertificate(1, { hosts: ['*.rack.example'], uris: [] }), authority);
  t.strictSame(aboutNodeName(named, 1, '10.0.0.1:12379'), []);
  t.match(aboutNodeName(named, 1, '10.0.0.2:12379').map(short), [
    ['CERT_NAME', 'info', /10\.0\.0\.2.*cordwood cert node DIR 1 db1\.example 10\.0\.0\.1 10\.0\.0\.2$/],
  ]);
  t.match(aboutNodeName(named, 2, '10.0.0.1:12379').map(short), [
    ['CERT_NAME', 'warning', /certificate of node 1, and this is node 2/],
  ]);
  t.match(
    aboutNodeName(foreign, 1, 'db1.rack.example:12379').map(short),
    [['CERT_NAME', 'warning', /they refuse the certificate.*cordwood cert host DIR db1\.rack\.example$/]],
    'a wildcard does not count between nodes',
  );
  t.strictSame(aboutClientName(foreign, 1, 'db1.rack.example:12380'), []);
  t.strictSame(aboutClientName(named, 1, ''), []);
  t.match(aboutClientName(named, 1, '[fd00::9]:12380').map(short), [
    ['CERT_NAME', 'warning', /--client-address .*cordwood cert node DIR 1 db1\.example 10\.0\.0\.1 fd00::9$/],
  ]);
  t.end();
});

t.test('ports that others can reach are reported, but the node counts as healthy', (t) => {
  const place = { host: '::', port: 12380 };
  t.match(aboutPlainClientPort(place).map(short), [['OPEN_TO_NETWORK', 'info', /\[::\]:12380.*without TLS/]]);
  t.match(aboutOptionalPeerTls(place).map(short), [['OPEN_TO_NETWORK', 'info', /remove --peer-tls allow/]]);
  for (const host of ['127.0.0.1', '::1']) {
    t.strictSame(aboutOptionalPeerTls({ host, port: 1 }), []);
    t.strictSame(aboutPlainClientPort({ host, port: 1 }), []);
  }
  t.end();
});

t.test('findings are logged at once and repeatedly', async (t) => {
  const finding: Finding = { topic: 'node', code: 'CERT_EXPIRES', severity: 'problem', message: 'soon' };
  const lines: string[] = [];
  await new Promise<void>((resolve) => {
    const stop = logDaily(
      () => [finding, { ...finding, severity: 'info' }],
      (level) => {
        lines.push(level);
        if (lines.length === 4) setImmediate(resolve);
      },
      1,
    );
    t.strictSame(lines, ['warn', 'info']);
    t.teardown(stop);
    // The timer of a node does not keep its process alive.
    const alive = setInterval(() => {}, 1_000);
    t.teardown(() => clearInterval(alive));
  });
  t.strictSame(lines.slice(0, 4), ['warn', 'info', 'warn', 'info']);
});
