import { nodeUri, userUri } from '../../../lib/transport/certificates/certificate-names.ts';
import type { ReloadListener } from '../../../lib/transport/certificates/certificate-store.ts';
import {
  createAuthority,
  issueCertificate,
  type KeyPair,
} from '../../../lib/transport/certificates/issue-certificate.ts';
import {
  type Certificates,
  readCertificates,
  secureOptions,
} from '../../../lib/transport/certificates/read-certificates.ts';
import type { PeerTlsOptions } from '../../../lib/transport/tls/peer-tls.ts';

/** The certificates of one node, which a test can replace as new files would. */
export class PeerCertificates {
  current: Certificates;
  readonly #listeners = new Set<ReloadListener>();

  constructor(authority: KeyPair, own: KeyPair) {
    this.current = read(authority, own);
  }

  replace(authority: KeyPair, own: KeyPair): void {
    this.current = read(authority, own);
    for (const listener of this.#listeners) listener('ok');
  }

  onReload(listener: ReloadListener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  get secureOptions(): ReturnType<typeof secureOptions> {
    return secureOptions('peer', this.current);
  }
}

function read(authority: KeyPair, own: KeyPair): Certificates {
  return readCertificates({
    cert: { name: 'tls.crt', text: own.certificate },
    key: { name: 'tls.key', text: own.key },
    ca: { name: 'ca.crt', text: authority.certificate },
  });
}

export const DAY_MS = 86_400_000;

interface NodeRequest {
  readonly days?: number;
  readonly now?: Date;
  readonly cluster?: string;
}

/** An authority and the certificates that it issues for the nodes of one cluster. */
export class TestAuthority {
  readonly pair: KeyPair;
  readonly cluster: string;

  constructor(cluster = 'wood', now?: Date) {
    this.cluster = cluster;
    this.pair = createAuthority(cluster, 30, now);
  }

  node(id: number, { days = 1, now = new Date(), cluster = this.cluster }: NodeRequest = {}): KeyPair {
    const request = { commonName: `node ${id}`, uris: [nodeUri(cluster, id)], days };
    return issueCertificate(this.pair, { ...request, usages: ['server', 'client'] }, now);
  }

  /** A certificate without a name of ours, as other tools issue them. */
  host(host: string, usages: readonly ('server' | 'client')[] = ['server', 'client']): KeyPair {
    return issueCertificate(this.pair, { commonName: host, hosts: [host], usages, days: 1 });
  }

  user(name: string): KeyPair {
    const uris = [userUri(this.cluster, name)];
    return issueCertificate(this.pair, { commonName: name, uris, usages: ['client'], days: 1 });
  }

  /** Options that encrypt connections of a test, although they are all between loopback addresses. */
  options(
    own: KeyPair,
    mode: PeerTlsOptions['mode'] = 'require',
  ): PeerTlsOptions & { certificates: PeerCertificates } {
    return { certificates: new PeerCertificates(this.pair, own), mode, loopback: true };
  }
}
