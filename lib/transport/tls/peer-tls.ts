import type { X509Certificate } from 'node:crypto';
import type { Socket } from 'node:net';
import { connect, createSecureContext, type SecureContext, type TLSSocket } from 'node:tls';

import { parseAddress } from '../../../protocol/address.ts';
import type { Refusal } from '../../../protocol/peer/peer-handshake.ts';
import { certificateNames } from '../certificates/certificate-names.ts';
import type { CertificateStore } from '../certificates/certificate-store.ts';
import { isLoopback } from '../../../protocol/loopback.ts';
import { certificateFault, type ExpectedNode } from './peer-certificate.ts';
import { spareChain } from './spare-chain.ts';
import { type HandshakeListener, TlsAcceptor } from './tls-acceptor.ts';

export interface PeerTlsOptions {
  readonly certificates: Pick<CertificateStore, 'current' | 'secureOptions'>;
  /**
   * `allow`: encrypt connections if the other side supports it, and accept plain ones. `require`: never make or accept
   * a plain connection.
   */
  readonly mode: 'allow' | 'require';
  /**
   * Whether to encrypt connections between two loopback addresses, which never leave the machine. Default false.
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
  #context: SecureContext;
  /**
   * The certificates of the other sides. A socket whose other side has closed no longer returns the certificate,
   * although it may still deliver bytes. Without this map, a node that had answered a question and then closed the
   * connection seemed to have no certificate.
   */
  readonly #shown = new WeakMap<TLSSocket, X509Certificate | undefined>();
  #used: PeerTlsOptions['certificates']['current'];

  /** @param ownAddress the address at which peers reach this node */
  constructor(options: PeerTlsOptions, id: number, ownAddress: string) {
    this.isRequired = options.mode === 'require';
    this.#options = options;
    this.#id = id;
    this.#isLocal = options.loopback !== true && isLoopback(parseAddress(ownAddress).host);
    this.#used = options.certificates.current;
    const { secureOptions } = options.certificates;
    this.#acceptor = new TlsAcceptor(secureOptions, true);
    this.#context = createSecureContext(secureOptions);
  }

  /** Whether connections with a node at `host` stay plain, because neither node can be reached from another machine. */
  isExempt(host: string): boolean {
    return this.#isLocal && isLoopback(host);
  }

  /**
   * Whether an accepted connection may be plain. `host`: where peers reach the sender; null: it has not introduced
   * itself yet. Only processes on this machine can connect from a loopback address.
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
    spareChain(socket);
    // Added before all other listeners, so that they can call `judge`.
    socket.once('secureConnect', () => this.#shown.set(socket, socket.getPeerX509Certificate()));
    return socket;
  }

  /** Begins the handshake on an accepted connection. Bytes that were already read must have been put back. */
  accepted(raw: Socket, { secured, failed }: HandshakeListener): void {
    this.#followFiles();
    this.#acceptor.accept(raw, {
      failed,
      secured: (socket) => {
        this.#shown.set(socket, socket.getPeerX509Certificate());
        secured(socket);
      },
    });
  }

  /** Returns why the other end of an encrypted connection is not accepted; null if it is. */
  judge(socket: TLSSocket, expected: ExpectedNode): Refusal | null {
    const leaf = this.#shown.get(socket);
    const error = socket.authorizationError as unknown;
    // Node sets an error or its code, depending on the side.
    const fault = error === null || error === undefined ? null : codeOf(error);
    const { names } = this.#options.certificates.current;
    const message = certificateFault({ leaf, fault }, expected, { id: this.#id, names });
    return message === null ? null : { code: 'BAD_CERTIFICATE', message };
  }

  /** The number of the node that the other side's certificate names; 0 if it names none. */
  nodeOf(socket: TLSSocket): number {
    return certificateNames(this.#shown.get(socket)?.subjectAltName).nodeId ?? 0;
  }

  /** The refusal that is sent on a plain connection. */
  get plainRefusal(): Refusal {
    return {
      code: 'TLS_REQUIRED',
      message: `node ${this.#id} accepts encrypted connections only: start the other node with --certs, too`,
    };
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
