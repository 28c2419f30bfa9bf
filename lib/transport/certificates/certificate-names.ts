import { isIP, isIPv6 } from 'node:net';

/** The names in a certificate. */
export interface CertificateNames {
  /** Host names and IP addresses, as the certificate writes them. */
  readonly hosts: readonly string[];
  /** The cluster in `cordwood://CLUSTER/node/N` or `cordwood://CLUSTER/user/NAME`. */
  readonly cluster: string | null;
  readonly nodeId: number | null;
  readonly user: string | null;
}

const NODE = /^cordwood:\/\/([^/]+)\/node\/([1-9]\d{0,15})$/;
/**
 * Matches one complete entry, beginning where the last one ended, so that a part of another name cannot pass for a
 * separate name.
 */
const ENTRY = /([\w ]+):("(?:[^"\\]|\\.)*"|[^,]*)(?:, |$)/gy;
const USER = /^cordwood:\/\/([^/]+)\/user\/([^/]+)$/;

const AUTHORITY_NAME = 'Cordwood cluster ';

/** Returns the common name of a CA that serves only this cluster. */
export function authorityName(cluster: string): string {
  return AUTHORITY_NAME + cluster;
}

/** Returns the cluster in the subject of such a CA; null for any other CA, which may serve several. */
export function clusterOfAuthority(subject = ''): string | null {
  const start = `CN=${AUTHORITY_NAME}`;
  return subject.startsWith(start) ? subject.slice(start.length) : null;
}

/** Whether a certificate has names that `certificateNames` leaves out. */
export function hasOtherNames(alternativeNames = ''): boolean {
  const { hosts, cluster } = certificateNames(alternativeNames);
  return [...alternativeNames.matchAll(ENTRY)].length > hosts.length + (cluster === null ? 0 : 1);
}

/** Returns the name that identifies a node in its certificate. */
export function nodeUri(cluster: string, nodeId: number): string {
  return `cordwood://${cluster}/node/${nodeId}`;
}

/** Returns the name that identifies a client in its certificate. */
export function userUri(cluster: string, user: string): string {
  return `cordwood://${cluster}/user/${user}`;
}

/**
 * Reads the names of a certificate.
 *
 * @param alternativeNames as `X509Certificate.subjectAltName` or `getPeerCertificate().subjectaltname` gives them. Node
 *   puts a name in quotes if it contains a character that could be taken for the beginning of another name.
 * @example
 * certificateNames('DNS:db1.example, IP Address:10.0.0.1, URI:cordwood://shop/node/1');
 */
export function certificateNames(alternativeNames: string | undefined): CertificateNames {
  const hosts: string[] = [];
  let [cluster, nodeId, user]: [string | null, number | null, string | null] = [null, null, null];
  for (const [, kind, text] of (alternativeNames ?? '').matchAll(ENTRY)) {
    const name = text!.startsWith('"') ? (JSON.parse(text!) as string) : text!;
    if (kind === 'DNS') hosts.push(name);
    // An address of the wrong length is written as `<invalid length=8>`, and one of IPv6 with all its zeros.
    if (kind === 'IP Address' && isIP(name) !== 0)
      hosts.push(isIPv6(name) ? new URL(`http://[${name}]`).hostname.slice(1, -1) : name);
    if (kind !== 'URI') continue;
    const [node, person] = [NODE.exec(name), USER.exec(name)];
    if (node !== null) [cluster, nodeId] = [node[1]!, Number(node[2])];
    else if (person !== null) [cluster, user] = [person[1]!, person[2]!];
  }
  return { hosts, cluster, nodeId, user };
}
