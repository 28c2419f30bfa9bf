// @shares-process
// One authority may issue certificates for several clusters.
import t from '../../support/tap.ts';
import { userUri } from '../../../lib/transport/certificates/certificate-names.ts';
import { issueCertificate, type KeyPair } from '../../../lib/transport/certificates/issue-certificate.ts';
import { authority } from '../../transport/certificates/support/certificate-files.ts';
import { AuthFile } from '../access/support/auth-file.ts';
import { openTlsServer, sayEncrypted } from '../support/tls-server.ts';

const STATUS = 'GET /v1/status HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n';

function clientOf(cluster: string): KeyPair {
  const uris = [userUri(cluster, 'ci')];
  return issueCertificate(authority, { commonName: 'ci', uris, usages: ['client'], days: 1 });
}

t.test('a certificate proves a name only in the cluster for which it was issued', async (t) => {
  const file = new AuthFile(t);
  file.add('ci', ['read']);
  file.write();
  // As public authorities issue them: without the name of a cluster.
  const { certificate: cert, key } = issueCertificate(authority, {
    ...{ commonName: 'localhost', hosts: ['localhost'], usages: ['server'], days: 1 },
  });
  for (const [what, tls, cluster, status] of [
    ['the cluster of the node', {}, 'test', 200],
    ['another cluster', {}, 'other', 401],
    ['a node that does not know its cluster', { cert, key }, 'test', 401],
    ['the cluster in the options', { cert, key, cluster: 'shop' }, 'shop', 200],
    ['another one than in the options', { cert, key, cluster: 'shop' }, 'test', 401],
  ] as const) {
    const { port } = await openTlsServer(t, tls, { auth: file.path });
    const answer = await sayEncrypted(port, STATUS, false, clientOf(cluster));
    t.match(answer, new RegExp(`^HTTP/1\\.1 ${status} `), what);
  }
});
