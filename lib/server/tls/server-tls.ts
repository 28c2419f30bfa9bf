import type { Socket } from 'node:net';
import { isLoopback } from '../../../protocol/address.ts';
import { warnOfOldTls } from '../../node/peers/security-findings.ts';
import { certificateNames } from '../../transport/certificates/certificate-names.ts';
import { type CertificateOptions, CertificateStore } from '../../transport/certificates/certificate-store.ts';
import { isEncrypted } from '../../transport/tls/tls-acceptor.ts';
import { checkOptions, filledText, type Rule, type Rules } from '../../util/check-options.ts';
import type { ServerLog } from '../server-log.ts';
import { Handshakes } from './handshakes.ts';

/** Which clients must use TLS. */
export type ClientsWithTls = 'allow' | 'require' | 'require-all';

/** TLS on the client port. */
export interface ServerTlsOptions extends CertificateOptions {
  /**
   * `allow` (the default) accepts plaintext and TLS. `require` accepts plaintext only from this host, and
   * `require-all` rejects plaintext. `/healthz` and `/readyz` are always answered.
   */
  readonly clients?: ClientsWithTls | undefined;
  /**
   * The name of the cluster in the certificates of its clients, `cordwood://CLUSTER/user/NAME`. Default: the one in
   * this node's certificate. If neither names a cluster, clients cannot log in with a certificate.
   */
  readonly cluster?: string | undefined;
}

const MODES: readonly ClientsWithTls[] = ['allow', 'require', 'require-all'];
const pem: Rule = {
  form: 'a path, or the contents in PEM format',
  fits: (value) => (typeof value === 'string' && value !== '') || Buffer.isBuffer(value),
};
const RULES: Rules<ServerTlsOptions> = {
  certs: { form: 'the path of a directory', fits: (value) => typeof value === 'string' && value !== '' },
  cert: pem,
  key: pem,
  ca: pem,
  cluster: filledText,
  clients: { form: MODES.join(', '), fits: (value) => MODES.includes(value as ClientsWithTls) },
};

/** The encrypted side of a client port. */
export class ServerTls {
  readonly store: CertificateStore;
  readonly handshakes: Handshakes;
  readonly #clients: ClientsWithTls;
  readonly #cluster: string | undefined;
  readonly #log: ServerLog;

  private constructor(
    store: CertificateStore,
    { clients = 'allow', cluster }: ServerTlsOptions,
    handshakes: Handshakes,
    log: ServerLog,
  ) {
    this.store = store;
    this.#clients = clients;
    this.#cluster = cluster;
    this.handshakes = handshakes;
    this.#log = log;
  }

  /**
   * @param asksForCertificate whether clients may prove their identity with a certificate
   * @throws CordwoodError `BAD_OPTION`
   */
  static async open(
    options: ServerTlsOptions,
    asksForCertificate: boolean,
    log: ServerLog,
    hasPeers: () => boolean,
  ): Promise<ServerTls> {
    checkOptions(options, RULES, 'tls.');
    const { clients: _clients, cluster: _cluster, ...source } = options;
    const store = await CertificateStore.open(source, {
      port: 'client',
      hasPeers,
      onChange: ({ validTo }) => {
        handshakes.renew(store.secureOptions);
        log.info(
          { validTo: new Date(validTo).toISOString() },
          'the client port now uses the new certificate',
        );
      },
      onFault: (fault) => {
        if (fault === null) log.info({}, 'the certificate files for the client port are valid again');
        else
          log.warn('certificate', {}, `the client port continues to use the previous certificate: ${fault}`);
      },
    });
    warnOfOldTls({ warn: (fields, text) => log.warn('old TLS', fields, text) });
    const handshakes = new Handshakes(store.secureOptions, asksForCertificate, (remote, reason) =>
      log.warn('tls', { remote }, `a TLS handshake failed: ${reason}`),
    );
    return new ServerTls(store, options, handshakes, log);
  }

  /** Whether this connection is plain and comes from another host. */
  isExposed(socket: Socket): boolean {
    return !isEncrypted(socket) && !isLoopback(socket.remoteAddress ?? '');
  }

  /** Whether this connection is plain although it must be encrypted. */
  mustEncrypt(socket: Socket): boolean {
    if (this.#clients === 'require-all') return !isEncrypted(socket);
    return this.#clients === 'require' && this.isExposed(socket);
  }

  /**
   * Returns the name in a client's certificate, if it was issued for this cluster. One CA may serve several
   * clusters, so a node that does not know its own takes no name from a certificate.
   */
  certificateUser(socket: Socket): string | null {
    if (!isEncrypted(socket) || !socket.authorized) return null;
    const { cluster, user } = certificateNames(socket.getPeerCertificate().subjectaltname);
    const own = this.#cluster ?? this.store.current.cluster;
    if (own === null && user !== null)
      this.#log.warn(
        'cluster of a client',
        { cluster, user },
        'a client was not recognised by its certificate, because this node does not know the name of its cluster: ' +
          'use a certificate with the name cordwood://CLUSTER/node/N, or set tls.cluster',
      );
    return own === cluster ? user : null;
  }

  /** Ends handshakes in progress, and stops following the files. */
  close(): void {
    this.handshakes.destroyUnfinished();
    this.store.close();
  }
}
