import { randomBytes, X509Certificate } from 'node:crypto';
import {
  existsSync,
  lstatSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { isIP } from 'node:net';
import path from 'node:path';
import { type Command, Option } from 'commander';
import { whenUnshared } from '../../lib/log/disk/sharing.ts';
import { textOf } from '../../lib/bytes/marked-text.ts';
import { isUserName, USER_NAME_FORM } from '../../lib/server/access/identities.ts';
import {
  authorityName,
  certificateNames,
  clusterOfAuthority,
  hasOtherNames,
  nodeUri,
  userUri,
} from '../../lib/transport/certificates/certificate-names.ts';
import {
  certificateIn,
  findCertificates,
  type FoundCertificate,
  isIssuedBy,
} from '../../lib/transport/certificates/find-certificates.ts';
import {
  type CertificateRequest,
  createAuthority,
  issueCertificate,
  type KeyPair,
} from '../../lib/transport/certificates/issue-certificate.ts';
import {
  type Certificates,
  certificatesIn,
  dateFault,
  type PemSource,
  readCertificates,
  timeText,
  usagesOf,
} from '../../lib/transport/certificates/read-certificates.ts';
import { counted, oneLine } from '../../lib/util/text.ts';
import { comparableHost, isHostName, parseAddress } from '../../protocol/address.ts';
import { oneAddress } from '../../lib/command-line/addresses.ts';
import { ExitCode, UsageError } from '../../lib/command-line/exit-codes.ts';
import { integer } from '../../lib/command-line/numbers.ts';
import { printLine } from '../../lib/command-line/print.ts';

const MADE_DIRECTORY = 'directory created by "cordwood cert new"';

export function register(program: Command): void {
  const cert = program
    .command('cert')
    .summary('create and renew TLS certificates')
    .description(
      'Creates a private certificate authority (CA) and the certificates that nodes and clients ' +
        'need. Keep the directory on a host that runs no node, because anyone who has ca/ca.key ' +
        'can issue certificates. Nodes reload changed certificate files automatically.',
    );
  const days = (): Option =>
    new Option('--days <n>', 'number of days for which the certificates are valid')
      .argParser(integer('--days', 1, 3_650))
      .default(365);
  cert
    .command('new')
    .summary('create a CA, and a certificate for each host')
    .description(
      'Creates a CA, and a certificate for each host. It stays valid when the node on that host gets another ID.',
    )
    .argument('<dir>', 'output directory; it must not already contain a CA')
    .option(
      '--hosts <list>',
      'names or IP addresses of the hosts, as in --cluster; join several names of one host with +',
    )
    .addOption(
      new Option(
        '--nodes <list>',
        'like --hosts, but the certificates are only for the node IDs 1, 2, …',
      ).conflicts('hosts'),
    )
    .option('--name <name>', 'name of the cluster in the certificates (default: a random one)')
    .addOption(days())
    .action(newCluster);
  cert
    .command('host')
    .summary('issue a certificate for one host')
    .description(
      'Issues a certificate for a new host, or for one whose names have changed, in <dir>/host-<first name>.',
    )
    .argument('<dir>', MADE_DIRECTORY)
    .argument('<name...>', 'names and IP addresses of the host, including the one in --cluster')
    .addOption(days())
    .action(issueForHost);
  cert
    .command('node')
    .summary('issue a certificate for one node ID')
    .description('Issues a certificate that is valid for one node ID, at any address.')
    .argument('<dir>', MADE_DIRECTORY)
    .argument('<id>', 'node ID', integer('a node id', 1, Number.MAX_SAFE_INTEGER))
    .argument('<host...>', 'names and IP addresses at which the node is reached')
    .addOption(days())
    .action(issueForNode);
  cert
    .command('client')
    .summary('issue a certificate for a client')
    .description(
      'Issues a certificate with which a client authenticates. The --auth file defines the permissions of that client name.',
    )
    .argument('<dir>', MADE_DIRECTORY)
    .argument('<name>', 'name of the client')
    .addOption(days())
    .action(issueForClient);
  cert
    .command('renew')
    .summary('renew all certificates')
    .description(
      'Renews all certificates in the directory, for the same names and with new keys. ' +
        'If it cannot renew one, it names that one, and exits with status 1.',
    )
    .argument('<dir>', MADE_DIRECTORY)
    .addOption(days())
    .action(renewAll);
  cert
    .command('replace-ca')
    .summary('start a CA rotation: create a new CA and keep the old one')
    .description(
      'Creates a new CA and keeps the old one. Nodes and clients must trust both until all certificates are renewed.',
    )
    .argument('<dir>', MADE_DIRECTORY)
    .action(beginReplacement);
  cert
    .command('retire-ca')
    .summary('finish a CA rotation: remove the old CA')
    .description('Removes the old CA. All certificates must first be renewed with the new CA.')
    .argument('<dir>', MADE_DIRECTORY)
    .action(endReplacement);
  cert
    .command('show')
    .summary("print a certificate's subject and expiry date")
    .description(
      "Prints a certificate's subject and expiry date. For a directory, also checks " +
        'the key and the CA. Exits with status 1 if any of these cannot be used.',
    )
    .argument('<file>', 'a certificate, or a directory with tls.crt, tls.key and ca.crt')
    .action(showCertificate);
}

/** With these names, programs on the node's own host can also verify the certificate. */
const LOCAL = ['localhost', '127.0.0.1', '::1'];
const DAY_MS = 86_400_000;
/** The limit of X.509. */
const MAX_COMMON_NAME = 64;
const CLUSTER_NAME = /^[a-z\d][a-z\d.-]{0,39}$/i;

interface CertOptions {
  readonly days: number;
}

/** `cordwood cert new` */
function newCluster(
  dir: string,
  { hosts, nodes, name, days }: CertOptions & { hosts?: string; nodes?: string; name?: string },
): void {
  const cluster = name ?? `c-${randomBytes(4).toString('hex')}`;
  if (!CLUSTER_NAME.test(cluster))
    throw new UsageError(`--name ${cluster}: use up to 40 letters, digits, dots and dashes`);
  // Everything is checked before anything is written.
  const list = (hosts ?? nodes)?.split(',').map((one) => one.split('+').map(hostOf));
  if (list === undefined)
    throw new UsageError('name the hosts, as in --hosts db1.example,db2.example,db3.example');
  const firstNames = list.map(([first]) => first!);
  const repeated = firstNames.find((first, i) => firstNames.indexOf(first) < i);
  if (hosts !== undefined && repeated !== undefined)
    throw new UsageError(
      `--hosts has ${repeated} twice: list it once, because the nodes of a host share its certificate`,
    );
  refuseAuthority(dir);
  const own = { dir, cluster, authority: newAuthority(cluster) };
  const [first] = list.map((names, i) =>
    hosts === undefined ? writeForNode(own, i + 1, names, days) : writeForHost(own, names, days),
  );
  writeAuthority(dir, own.authority);
  printLine(`${path.join(dir, 'ca')}: the CA of cluster ${cluster}. Keep ca.key away from the nodes.`);
  printLine(
    `Next: copy ${first!} to ${hosts === undefined ? 'node 1' : firstNames[0]!} and so on, and start each node with --certs set to its ` +
      `copy. Clients verify the nodes' certificates with ${path.join(dir, 'ca', 'ca.crt')}.`,
  );
}

/** `cordwood cert host` */
function issueForHost(dir: string, given: readonly string[], { days }: CertOptions): void {
  const names = given.flatMap((one) => one.split('+')).map(hostOf);
  const place = writeForHost(openAuthority(dir), names, days);
  printLine(
    `Next: copy ${place} to ${names[0]!}. A node that has --certs picks up the new files automatically.`,
  );
}

/** `cordwood cert node` */
function issueForNode(dir: string, id: number, hosts: readonly string[], { days }: CertOptions): void {
  const place = writeForNode(openAuthority(dir), id, hosts.map(hostOf), days);
  printLine(
    `Next: copy ${place} to node ${id}. A node that has --certs picks up the new files automatically.`,
  );
}

/** `cordwood cert client` */
function issueForClient(dir: string, name: string, { days }: CertOptions): void {
  if (!isUserName(name))
    throw new UsageError(`${JSON.stringify(name)}: the name of a client ${USER_NAME_FORM}`);
  const own = openAuthority(dir);
  const place = path.join(dir, `client-${name}`);
  write(place, own, clientRequest(own.cluster, name, days));
  printLine(
    `Next: give ${place} to the client, and add ${name} and its permissions to the nodes' --auth file.`,
  );
}

/** `cordwood cert renew` */
function renewAll(dir: string, { days }: CertOptions): void {
  const own = openAuthority(dir);
  const found = certificatesOf(own);
  if (found.length === 0)
    throw new UsageError(`${dir} has no certificate to renew: issue one with "cordwood cert host"`);
  const skipped: string[] = [];
  for (const one of found) {
    const renewal = renewalOf(one, own, days);
    if (typeof renewal === 'string') skipped.push(`${one.file} was not renewed, because it ${renewal}`);
    else write(path.dirname(one.file), own, renewal);
  }
  if (skipped.length < found.length)
    printLine(
      'Next: copy the directories to their nodes and clients. Nodes pick up the new files automatically.',
    );
  for (const line of skipped)
    process.stderr.write(
      `cordwood: ${oneLine(line)}: replace it with "cordwood cert host" or "cordwood cert client", or move it out of ${dir}\n`,
    );
  if (skipped.length > 0) process.exitCode = ExitCode.negative;
}

/** Returns the request for a certificate that can take the place of this one, or why there is none. */
function renewalOf(
  { file, certificate }: FoundCertificate,
  { authority, cluster }: AuthorityDirectory,
  days: number,
): CertificateRequest | string {
  if (certificate === null) return 'cannot be read';
  if (!isIssuedBy(certificate, authoritiesIn(authority))) return 'comes from another CA';
  if (!isOfDirectory(file)) return 'is not the tls.crt of a directory';
  if (lstatSync(file).isSymbolicLink()) return 'is a link';
  if (hasOtherNames(certificate.subjectAltName)) return 'has names that this command cannot issue';
  const { hosts, nodeId, user } = certificateNames(certificate.subjectAltName);
  if (nodeId !== null) return nodeRequest(cluster, nodeId, hosts, days);
  if (user !== null) return clientRequest(cluster, user, days);
  if (hosts.length === 0) return 'names no host, node or client';
  // A certificate that was only for the client port must not become one that other nodes accept.
  const allowed = usagesOf(certificate);
  const request = hostRequest(hosts, days);
  return { ...request, usages: request.usages.filter((usage) => allowed[usage]) };
}

function writeForNode(own: AuthorityDirectory, id: number, hosts: readonly string[], days: number): string {
  const place = path.join(own.dir, `node${id}`);
  write(place, own, nodeRequest(own.cluster, id, [...new Set([...hosts, ...LOCAL])], days));
  return place;
}

function writeForHost(own: AuthorityDirectory, names: readonly string[], days: number): string {
  // Windows allows no colon in a path.
  const place = path.join(own.dir, `host-${names[0]!.replaceAll(':', '_')}`);
  write(place, own, hostRequest([...new Set([...names, ...LOCAL])], days));
  return place;
}

function hostRequest(hosts: readonly string[], days: number): CertificateRequest {
  return {
    commonName: `host ${hosts[0]!}`.slice(0, MAX_COMMON_NAME),
    hosts,
    usages: ['server', 'client'],
    days,
  };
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

function clientRequest(cluster: string, name: string, days: number): CertificateRequest {
  return { commonName: name, uris: [userUri(cluster, name)], usages: ['client'], days };
}

function write(place: string, { dir, authority }: AuthorityDirectory, request: CertificateRequest): void {
  const { validTo } = new X509Certificate(authority.certificate);
  const daysLeft = Math.floor((Date.parse(validTo) - Date.now()) / DAY_MS);
  if (request.days > daysLeft)
    throw new UsageError(
      `--days ${request.days}: the CA itself is valid for ${counted(daysLeft, 'more day')}. Choose ` +
        `a shorter period, or replace the CA first: cordwood cert replace-ca ${dir}`,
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
  const name = comparableHost(host);
  if (isIP(name) !== 0 || isHostName(name)) return name;
  throw new UsageError(`${JSON.stringify(given)} is neither a host name nor an IP address`);
}

const COPY = 'copy the directories to their nodes, and ca/ca.crt to the clients';

/**
 * `cordwood cert replace-ca`. The old CA stays in `ca.crt`, after the new one: nodes and clients must trust the
 * new one before they meet the first certificate from it.
 */
function beginReplacement(dir: string): void {
  const own = openAuthority(dir);
  const [current, older] = authoritiesIn(own.authority);
  if (older !== undefined)
    throw new UsageError(
      `${dir} has two CAs already: finish the current CA rotation with "cordwood cert renew ${dir}" and "cordwood cert retire-ca ${dir}"`,
    );
  const next = newAuthority(own.cluster);
  trust(own, next.certificate + String(current!), next.key);
  printLine(
    `Next: ${COPY}. Nodes and clients then trust both CAs. After that, run "cordwood cert renew ${dir}".`,
  );
}

/** `cordwood cert retire-ca` */
function endReplacement(dir: string): void {
  const own = openAuthority(dir);
  const [current, older] = authoritiesIn(own.authority);
  if (older === undefined) throw new UsageError(`${dir} has only one CA: there is none to remove`);
  const outdated = certificatesOf(own).find(
    ({ certificate }) => certificate?.verify(older.publicKey) ?? true,
  );
  if (outdated !== undefined)
    throw new UsageError(
      `the certificate in ${shownPath(outdated)} is from the old CA: run "cordwood cert renew ${dir}", and copy the directories first`,
    );
  trust(own, String(current!));
  printLine(`Next: ${COPY}. Nodes and clients then no longer trust the old CA.`);
}

function trust(own: AuthorityDirectory, authorities: string, key?: string): void {
  const { dir } = own;
  const places = certificatesOf(own).flatMap(({ file }) => (isOfDirectory(file) ? [path.dirname(file)] : []));
  if (key !== undefined) replaceFile(path.join(dir, 'ca', 'ca.key'), key, 0o600);
  for (const place of [path.join(dir, 'ca'), ...places])
    replaceFile(path.join(place, 'ca.crt'), authorities, 0o644);
}

/** `cordwood cert show` */
function showCertificate(given: string): void {
  const isDirectory = statSync(given).isDirectory();
  const file = isDirectory ? path.join(given, 'tls.crt') : given;
  const certificate = certificateIn(file);
  const { hosts, cluster, nodeId, user } = certificateNames(certificate.subjectAltName);
  const [from, to] = [Date.parse(certificate.validFrom), Date.parse(certificate.validTo)];
  const left = Math.floor((to - Date.now()) / DAY_MS);
  const lines: [string, string][] = [
    ['name', certificate.subject.replaceAll('\n', ', ')],
    ['issued by', certificate.issuer.replaceAll('\n', ', ')],
    [
      'valid',
      `${timeText(from)} to ${timeText(to)} (${left < 0 ? 'expired' : `${counted(left, 'day')} left`})`,
    ],
  ];
  if (nodeId !== null) lines.push(['for', `node ${nodeId} of cluster ${cluster}`]);
  if (user !== null) lines.push(['for', `client ${user} of cluster ${cluster}`]);
  if (certificate.ca) lines.push(['for', 'issuing other certificates']);
  if (hosts.length > 0) lines.push(['reached as', hosts.join(', ')]);
  for (const [label, text] of lines) printLine(`${`${label}:`.padEnd(12)}${oneLine(text)}`);
  const fault = isDirectory ? faultIn(given) : dateFault({ validFrom: from, validTo: to });
  if (fault === null) return;
  printLine(`problem:    ${oneLine(fault)}`);
  process.exitCode = ExitCode.negative;
}

/** Returns why a node could not use the directory. */
function faultIn(dir: string): string | null {
  const source = (name: string): PemSource => pemFile(path.join(dir, name));
  try {
    const all = readCertificates({
      cert: source('tls.crt'),
      key: source('tls.key'),
      ca: source('ca.crt'),
    });
    if (!all.hasAuthority) return 'tls.crt was not issued by a CA in ca.crt';
    if (all.rootFault !== null) return `tls.crt ${all.rootFault}`;
    return dateFault(all) ?? usageFault(all);
  } catch (error) {
    return (error as Error).message;
  }
}

/** A node both accepts and makes connections. A client only makes them. */
function usageFault({ usages, names }: Certificates): string | null {
  const isNode = names.user === null && (names.nodeId !== null || names.hosts.length > 0);
  const missing = !usages.client ? 'clientAuth' : isNode && !usages.server ? 'serverAuth' : null;
  const needed = isNode ? 'a node needs serverAuth and clientAuth' : 'a client needs clientAuth';
  return missing && `tls.crt lacks ${missing}: issue it again, because ${needed} as extended key usage`;
}

/** Twice the longest `--days`: a CA has to outlive the certificates that replace the first ones. */
const AUTHORITY_DAYS = 7_300;

function newAuthority(cluster: string): KeyPair {
  return createAuthority(authorityName(cluster), AUTHORITY_DAYS);
}

/** A directory with a CA in `ca`, and a directory next to it for each certificate. */
interface AuthorityDirectory {
  readonly dir: string;
  readonly cluster: string;
  readonly authority: KeyPair;
}

/** @throws UsageError if there is no CA that `cordwood cert new` made */
function openAuthority(dir: string): AuthorityDirectory {
  const [ca, caKey] = ['ca.crt', 'ca.key'].map((name) => {
    const file = path.join(dir, 'ca', name);
    if (!existsSync(file))
      throw new UsageError(`${file} does not exist: begin with "cordwood cert new ${dir}"`);
    return pemFile(file);
  }) as [PemSource, PemSource];
  const { leaf, cert: certificate, key } = readCertificates({ cert: ca, key: caKey });
  const cluster = clusterOfAuthority(leaf.subject);
  if (cluster === null) throw new UsageError(`${ca.name} was not made by "cordwood cert new"`);
  return { dir, cluster, authority: { certificate, key } };
}

/** The CAs in `ca.crt`, the current one first. While one replaces another, there are two. */
function authoritiesIn({ certificate }: KeyPair): X509Certificate[] {
  return certificatesIn({ name: 'ca.crt', text: certificate });
}

/** Returns the text of a certificate or key, in whichever encoding it was saved. */
function pemFile(file: string): PemSource {
  return { name: file, text: textOf(readFileSync(file)) };
}

/** @throws UsageError if there already is a CA, because its certificates may be in use */
function refuseAuthority(dir: string): void {
  const place = path.join(dir, 'ca');
  if (existsSync(place))
    throw new UsageError(
      `${place} exists already: add certificates with "cordwood cert host" and "cordwood cert client", or choose another directory`,
    );
}

/** Writes a new CA. Until this has succeeded, the directory has none, and `cordwood cert new` can be repeated. */
function writeAuthority(dir: string, { certificate, key }: KeyPair): void {
  const place = path.join(dir, 'ca');
  rmSync(`${place}.new`, { recursive: true, force: true });
  mkdirSync(`${place}.new`, { recursive: true, mode: 0o700 });
  writeFileSync(path.join(`${place}.new`, 'ca.key'), key, { mode: 0o600, flag: 'wx' });
  writeFileSync(path.join(`${place}.new`, 'ca.crt'), certificate);
  whenUnshared(() => renameSync(`${place}.new`, place));
}

/**
 * Writes the files that one node or client needs. Each file is replaced as a whole, because a node may be reading it.
 */
function writeCertificate(place: string, { certificate, key }: KeyPair, authority: string): void {
  mkdirSync(place, { recursive: true, mode: 0o700 });
  replaceFile(path.join(place, 'ca.crt'), authority, 0o644);
  replaceFile(path.join(place, 'tls.key'), key, 0o600);
  replaceFile(path.join(place, 'tls.crt'), certificate, 0o644);
}

function replaceFile(file: string, text: string, mode: number): void {
  rmSync(`${file}.new`, { force: true });
  writeFileSync(`${file}.new`, text, { mode, flag: 'wx' });
  whenUnshared(() => renameSync(`${file}.new`, file));
}

function certificatesOf({ dir, authority }: AuthorityDirectory): FoundCertificate[] {
  return findCertificates(dir, authoritiesIn(authority));
}

/** Whether a certificate has the name that `--certs` reads, so that its key and CA are next to it. */
function isOfDirectory(file: string): boolean {
  return path.basename(file) === 'tls.crt';
}

function shownPath({ file }: FoundCertificate): string {
  return isOfDirectory(file) ? path.dirname(file) : file;
}
