import { X509Certificate } from 'node:crypto';
import type { Socket } from 'node:net';
import { performance } from 'node:perf_hooks';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { CertificateStore } from './certificate-store.ts';
import { trustPath } from './trust-path.ts';

/** How many removed CAs are remembered. */
const MAX_RETIRED = 32;
/** Each connection takes a signature check, and there may be thousands. Heartbeats are sent between these slices. */
const SLICE_MS = 10;

type Chain = readonly X509Certificate[];

interface Watched {
  readonly chain: Chain;
  readonly onRetired: () => void;
}

/**
 * The CAs of one port, and the open connections that depend on them. TLS checks a certificate only in the handshake, so
 * without this class a connection would outlive the removal of its CA from `ca.crt`.
 */
export class TrustedAuthorities {
  readonly #watched = new Set<Watched>();
  #current: Chain;
  /** The CAs that have been removed since the start, the latest first. */
  #retired: Chain = [];

  constructor(store: Pick<CertificateStore, 'current' | 'onReload'>) {
    const read = (): Chain => store.current.ca.map((pem) => new X509Certificate(pem));
    this.#current = read();
    store.onReload(() => this.#replace(read()));
  }

  /** Returns the path from a certificate to a current or a retired CA; null if neither has issued it. */
  pathOf(chain: Chain): Chain | null {
    return trustPath(chain, [...this.#current, ...this.#retired]);
  }

  /** Whether a certificate that has been trusted is no longer. Its handshake may have begun before the reload. */
  isRetired(chain: Chain): boolean {
    return this.#retired.length > 0 && trustPath(chain, this.#current) === null;
  }

  /** Calls `onRetired` if the CA of a certificate that is trusted now is removed while its connection is open. */
  watch(socket: Socket, chain: Chain, onRetired: () => void): void {
    if (socket.destroyed) return;
    const watched = { chain, onRetired };
    this.#watched.add(watched);
    socket.once('close', () => this.#watched.delete(watched));
  }

  #replace(next: Chain): void {
    const isGone = (old: X509Certificate): boolean => !next.some(({ raw }) => raw.equals(old.raw));
    const removed = this.#current.filter(isGone);
    this.#current = next;
    this.#retired = [...removed, ...this.#retired.filter(isGone)].slice(0, MAX_RETIRED);
    if (removed.length > 0) void this.#endRetired();
  }

  async #endRetired(): Promise<void> {
    let sinceMs = performance.now();
    for (const watched of [...this.#watched]) {
      if (this.isRetired(watched.chain) && this.#watched.delete(watched)) watched.onRetired();
      if (performance.now() - sinceMs < SLICE_MS) continue;
      await nextTurn();
      sinceMs = performance.now();
    }
  }
}
