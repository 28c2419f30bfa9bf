import type { X509Certificate } from 'node:crypto';
import { isIP, type Socket } from 'node:net';
import { connect, createSecureContext, type SecureContext, type TLSSocket } from 'node:tls';
import { comparableHost, isLoopback, parseAddress } from '../../../protocol/address.ts';
import type { PeerRefusal } from '../../../protocol/peer/peer-handshake.ts';
import { certificateNames, type CertificateNames } from '../certificates/certificate-names.ts';
import type { CertificateStore } from '../certificates/certificate-store.ts';
import { timeText } from '../certificates/read-certificates.ts';
import { acceptedChain, dialledChain } from '../certificates/trust-path.ts';
import { TrustedAuthorities } from '../certificates/trusted-authorities.ts';
import { skipChainConversion } from './tls-socket.ts';
import { connectionsBelow, type HandshakeListener, TlsAcceptor } from './tls-acceptor.ts';

export interface PeerTlsOptions {
  readonly certificates: Pick<CertificateStore, 'current' | 'onReload' | 'secureOptions'>;
  /**
   * `allow`: encrypt connections if the other side supports it, and accept plain ones. `require`: never make or accept
   * a plain connection.
   */
  readonly mode: 'allow' | 'require';
  /**
   * Whether to encrypt connections between two loopback addresses, which never leave the host. Default false.
   */
  readonly loopback?: boolean;
}

/**
 * How this node encrypts its connections with other nodes, and which certificates it accepts.
 *
 * Neither side refuses a certificate during the handshake, because in TLS 1.3 the other side would only see a
 * connection that opens and closes. Callers must call `judge` after the handshake, and send the reason if they refuse.
 */
export class PeerTls {
  readonly isRequired: boolean;
  readonly #options: PeerTlsOptions;
  readonly #id: number;
  readonly #isLocal: boolean;
  readonly #acceptor: TlsAcceptor;
  readonly #authorities: TrustedAuthorities;
  #context: SecureContext;
  /**
   * The certificates of the other sides. A socket whose other side has closed no longer returns the
   * certificate, although it may still deliver bytes. Without this map, a node that answers a request and
   * then closes the connection would seem to have no certificate.
   */
  readonly #shown = new WeakMap<TLSSocket, X509Certificate | undefined>();
  /** The connections whose CA was removed during their handshake. */
  readonly #retired = new WeakSet<TLSSocket>();
  #used: PeerTlsOptions['certificates']['current'];

  /** @param ownAddress the address at which peers reach this node */
  constructor(options: PeerTlsOptions, id: number, ownAddress: string) {
    this.isRequired = options.mode === 'require';
    this.#options = options;
    this.#id = id;
    this.#isLocal = options.loopback !== true && isLoopback(parseAddress(ownAddress).host);
    this.#used = options.certificates.current;
    const { secureOptions } = options.certificates;
    this.#authorities = new TrustedAuthorities(options.certificates);
    this.#acceptor = new TlsAcceptor(secureOptions, true);
    this.#context = createSecureContext(secureOptions);
  }

  /** Whether connections with a node at `host` stay plain, because neither node can be reached from another host. */
  isExempt(host: string): boolean {
    return this.#isLocal && isLoopback(host);
  }

  /**
   * Whether an accepted connection may be plain. `host`: where peers reach the sender; null: it has not introduced
   * itself yet. Only processes on this host can connect from a loopback address.
   */
  mayBePlain(socket: Socket, host: string | null): boolean {
    return !this.isRequired || (isLoopback(socket.remoteAddress ?? '') && this.isExempt(host ?? 'localhost'));
  }

  /**
   * Begins the handshake on an open connection that this node dialled. The returned socket emits `secureConnect`
   * afterwards.
   */
  dialled(raw: Socket): TLSSocket {
    this.#followFiles();
    const socket = connect({
      socket: raw,
      secureContext: this.#context,
      rejectUnauthorized: false,
      checkServerIdentity: () => undefined,
    });
    connectionsBelow.set(socket, raw);
    skipChainConversion(socket);
    // Added before all other listeners, so that they can call `judge`.
    socket.once('secureConnect', () => this.#secured(socket, dialledChain(socket)));
    return socket;
  }

  /** Begins the handshake on an accepted connection. Bytes that were already read must have been put back. */
  accepted(raw: Socket, { secured, failed }: HandshakeListener): void {
    this.#followFiles();
    this.#acceptor.accept(raw, {
      failed,
      secured: (socket) => {
        this.#secured(socket, acceptedChain(socket));
        secured(socket);
      },
    });
  }

  /** Returns why the other end of an encrypted connection is not accepted; null if it is. */
  judge(socket: TLSSocket, expected: ExpectedNode): PeerRefusal | null {
    const leaf = this.#shown.get(socket);
    const error = socket.authorizationError as unknown;
    // Node sets an error or its code, depending on the side.
    const rejection = error === null || error === undefined ? null : codeOf(error);
    const fault = rejection ?? (this.#retired.has(socket) ? 'CERT_UNTRUSTED' : null);
    const { names } = this.#options.certificates.current;
    const message = certificateFault({ leaf, fault }, expected, { id: this.#id, names });
    return message === null ? null : { code: 'BAD_CERTIFICATE', message };
  }

  /** The id of the node that the other side's certificate names; 0 if it names none. */
  nodeOf(socket: TLSSocket): number {
    return certificateNames(this.#shown.get(socket)?.subjectAltName).nodeId ?? 0;
  }

  /** The refusal that is sent on a plain connection. */
  get plainRefusal(): PeerRefusal {
    return {
      code: 'TLS_REQUIRED',
      message: `node ${this.#id} accepts encrypted connections only: start the other node with --certs, too`,
    };
  }

  /**
   * A connection that is closed because its CA was removed is dialled again, and the new handshake reports
   * the reason.
   */
  #secured(socket: TLSSocket, chain: readonly X509Certificate[]): void {
    this.#shown.set(socket, chain[0]);
    if (!socket.authorized) return;
    if (this.#authorities.isRetired(chain)) this.#retired.add(socket);
    else this.#authorities.watch(socket, chain, () => socket.destroy());
  }

  /** Uses new certificates from the next connection on. */
  #followFiles(): void {
    const { current, secureOptions } = this.#options.certificates;
    if (current === this.#used) return;
    this.#used = current;
    this.#acceptor.renew(secureOptions);
    this.#context = createSecureContext(secureOptions);
  }
}

function codeOf(error: unknown): string {
  return typeof error === 'string' ? error : ((error as NodeJS.ErrnoException).code ?? String(error));
}

/** The certificate that a node presented in a handshake. */
interface ShownCertificate {
  /** Undefined if there was none. */
  readonly leaf: X509Certificate | undefined;
  /** OpenSSL's code for why the certificate is not valid here; null if it is. */
  readonly fault: string | null;
}

/** The node to which a certificate must belong, as far as it is known. */
interface ExpectedNode {
  /** Null until the node has sent its id. */
  readonly id: number | null;
  /** The host at which peers reach the node; null if that is unknown. */
  readonly host: string | null;
  /** Set if the id is only that of the dialled address, at which another node may answer. */
  readonly isDialled?: boolean;
}

/** The node that checks the certificate: its id, and the names in its own certificate. */
interface Judge {
  readonly id: number;
  readonly names: CertificateNames;
}

const DATE_FAULTS: ReadonlySet<string> = new Set(['CERT_HAS_EXPIRED', 'CERT_NOT_YET_VALID']);

/**
 * Returns why `judge` does not accept a certificate, with the remedy; null if it does. The text goes into the logs of
 * both nodes.
 *
 * If the certificate contains a name `cordwood://CLUSTER/node/N`, only that name matters, because it stays the same
 * when the node moves to another address. Otherwise the certificate must be valid for the address at which peers reach
 * the node. Host names are never resolved to identify a peer, because a name server could then decide who is accepted.
 */
function certificateFault(
  { leaf, fault }: ShownCertificate,
  expected: ExpectedNode,
  judge: Judge,
  now: number = Date.now(),
): string | null {
  const whose = expected.id === null ? 'the node' : `node ${expected.id}`;
  if (leaf === undefined)
    return `${whose} presented no certificate: start that node with --certs and its own node certificate`;
  const names = certificateNames(leaf.subjectAltName);
  if (names.user !== null)
    return `${whose} presented a client certificate (${names.user}): give that node its own node certificate (cordwood cert host)`;
  if (fault !== null) return `the certificate of ${whose} ${invalidText(leaf, fault, judge, now)}`;
  if (names.nodeId !== null) {
    if (judge.names.cluster !== null && names.cluster !== judge.names.cluster)
      return (
        `the certificate of ${whose} is for the cluster ${names.cluster}, but the certificate of node ` +
        `${judge.id} is for ${judge.names.cluster}: give both nodes certificates for the same cluster`
      );
    if (expected.id === null || names.nodeId === expected.id) return null;
    const presented = `presented the certificate of node ${names.nodeId}`;
    // A restore renumbers the nodes.
    const remedy = 'give each node its own certificate, for its current ID';
    return expected.isDialled === true
      ? `the node at the address of ${whose} ${presented}: if node ${names.nodeId} has replaced ${whose}, remove ${whose}; otherwise ${remedy}`
      : `${whose} ${presented}: ${remedy}`;
  }
  if (expected.host === null || isFor(leaf, expected.host)) return null;
  return (
    `the certificate of ${whose} is not valid for its address ${expected.host} (it covers ${names.hosts.join(', ') || 'no address'}): ` +
    'issue a certificate that includes the address'
  );
}

function invalidText(leaf: X509Certificate, fault: string, judge: Judge, now: number): string {
  if (DATE_FAULTS.has(fault)) {
    const clock = `the clock of node ${judge.id} says ${timeText(now)}`;
    const [from, to] = [Date.parse(leaf.validFrom), Date.parse(leaf.validTo)];
    if (now >= to) return `expired on ${timeText(to)}, and ${clock}: renew it (cordwood cert renew)`;
    if (now < from) return `is valid only from ${timeText(from)}, and ${clock}: correct the clocks`;
    return `comes from a CA that is not valid now (${clock}): renew the CA, or correct the clocks`;
  }
  if (fault === 'INVALID_PURPOSE')
    return (
      'may not be used for connections between nodes (serverAuth and clientAuth), which public CAs no longer ' +
      'allow: use a private CA (cordwood cert new)'
    );
  return (
    `does not come from a CA that node ${judge.id} trusts (${fault}): use certificates of one CA on ` +
    "all nodes, or add the CA to that node's ca.crt"
  );
}

/**
 * Whether the certificate is valid for the host. Wildcards are not accepted between nodes, because one node could then
 * impersonate another.
 */
export function isFor(leaf: X509Certificate, host: string, wildcards = false): boolean {
  const found =
    isIP(host) === 0
      ? leaf.checkHost(comparableHost(host), { subject: 'never', wildcards })
      : leaf.checkIP(host.split('%')[0]!);
  return found !== undefined;
}
