import { randomBytes, X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import path from 'node:path';
import { isUserName, USER_NAME_FORM } from '../../lib/server/access/token.ts';
import { certificateNames, nodeUri, userUri } from '../../lib/transport/certificates/certificate-names.ts';
import {
  createAuthority,
  issueCertificate,
  type CertificateRequest,
} from '../../lib/transport/certificates/issue-certificate.ts';
import { counted } from '../../lib/util/counted.ts';
import { parseAddress } from '../../protocol/address.ts';
import { oneAddress } from '../support/cluster/addresses.ts';
import { UsageError } from '../support/options/exit-codes.ts';
import { printLine } from '../support/output/print.ts';
import {
  AUTHORITY_DAYS,
  type AuthorityDirectory,
  authorityName,
  certificateAt,
  certificateDirectories,
  openAuthority,
  refuseAuthority,
  writeAuthority,
  writeCertificate,
} from './authority-directory.ts';

/** With these names, programs on the node's own machine can also verify the certificate. */
const LOCAL = ['localhost', '127.0.0.1', '::1'];
const DAY_MS = 86_400_000;
const CLUSTER_NAME = /^[a-z\d][a-z\d.-]{0,39}$/i;
const HOST_NAME =
  /^(?=.{1,253}$)([a-z\d_]([a-z\d_-]{0,61}[a-z\d_])?)(\.[a-z\d_]([a-z\d_-]{0,61}[a-z\d_])?)*$/i;

export interface NewClusterOptions {
  readonly nodes: string;
  readonly name?: string;
  readonly days: number;
}

/** `cordwood cert new` */
export function newCluster(dir: string, { nodes, name, days }: NewClusterOptions): void {
  const cluster = name ?? `c-${randomBytes(4).toString('hex')}`;
  if (!CLUSTER_NAME.test(cluster))
    throw new UsageError(`--name ${cluster}: use up to 40 letters, digits, dots and dashes`);
  // Everything is checked before anything is written.
  const hosts = nodes.split(',').map((node) => node.split('+').map(hostOf));
  refuseAuthority(dir);
  const authority = createAuthority(authorityName(cluster), AUTHORITY_DAYS);
  for (const [i, names] of hosts.entries()) writeForNode(dir, { cluster, authority }, i + 1, names, days);
  writeAuthority(dir, authority);
  printLine(`${path.join(dir, 'ca')}: the authority of cluster ${cluster}. Keep ca.key away from the nodes.`);
  const first = path.join(dir, 'node1');
  printLine(
    `Next: copy ${first} to node 1 and so on, and start each node with --certs and the path there. ` +
      `Clients trust the nodes with ${path.join(dir, 'ca', 'ca.crt')}.`,
  );
}

/** `cordwood cert node` */
export function issueForNode(dir: string, id: number, hosts: readonly string[], days: number): void {
  const place = writeForNode(dir, openAuthority(dir), id, hosts.map(hostOf), days);
  printLine(
    `Next: copy ${place} to node ${id}. A node that has --certs picks up the new files automatically.`,
  );
}

/** `cordwood cert client` */
export function issueForClient(dir: string, name: string, days: number): void {
  if (!isUserName(name))
    throw new UsageError(`${JSON.stringify(name)}: the name of a client ${USER_NAME_FORM}`);
  const own = openAuthority(dir);
  const place = path.join(dir, `client-${name}`);
  write(place, own, { commonName: name, uris: [userUri(own.cluster, name)], usages: ['client'], days });
  printLine(`Next: give ${place} to the client, and name ${name} in the nodes' --auth file with its rights.`);
}

/** `cordwood cert renew` */
export function renewAll(dir: string, days: number): void {
  const own = openAuthority(dir);
  for (const place of certificateDirectories(dir)) {
    const { hosts, nodeId, user } = certificateNames(certificateAt(place).subjectAltName);
    if (nodeId !== null) write(place, own, nodeRequest(own.cluster, nodeId, hosts, days));
    else if (user !== null)
      write(place, own, { commonName: user, uris: [userUri(own.cluster, user)], usages: ['client'], days });
  }
  printLine(
    'Next: copy the directories to their nodes and clients. Nodes pick up the new files automatically.',
  );
}

function writeForNode(
  dir: string,
  own: AuthorityDirectory,
  id: number,
  hosts: readonly string[],
  days: number,
): string {
  const place = path.join(dir, `node${id}`);
  write(place, own, nodeRequest(own.cluster, id, [...new Set([...hosts, ...LOCAL])], days));
  return place;
}

function nodeRequest(
  cluster: string,
  id: number,
  hosts: readonly string[],
  days: number,
): CertificateRequest {
  return {
    commonName: `node ${id}`,
    hosts,
    uris: [nodeUri(cluster, id)],
    usages: ['server', 'client'],
    days,
  };
}

function write(place: string, { authority }: AuthorityDirectory, request: CertificateRequest): void {
  const { validTo } = new X509Certificate(authority.certificate);
  const daysLeft = Math.floor((Date.parse(validTo) - Date.now()) / DAY_MS);
  if (request.days > daysLeft)
    throw new UsageError(
      `--days ${request.days}: the authority itself is valid for ${counted(daysLeft, 'more day')}. Choose at most that, or replace it first: cordwood cert replace-ca ${path.dirname(place)}`,
    );
  const issued = issueCertificate(authority, request);
  writeCertificate(place, issued, authority.certificate);
  const names = request.hosts === undefined ? '' : `, reached as ${request.hosts.join(', ')}`;
  const until = new Date(new X509Certificate(issued.certificate).validTo).toISOString().slice(0, 10);
  printLine(`${place}: ${request.commonName}${names}, valid until ${until}`);
}

/** Returns a host without the port that it has in `--cluster`. */
function hostOf(given: string): string {
  const text = given.trim();
  const host =
    isIP(text) === 0 && text !== '' ? parseAddress(oneAddress(text, 'a host', { port: 1 })).host : text;
  if (isIP(host) !== 0 || HOST_NAME.test(host)) return host;
  throw new UsageError(`${JSON.stringify(given)} is neither a host name nor an IP address`);
}
