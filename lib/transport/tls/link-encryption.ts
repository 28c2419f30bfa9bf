import { PeerFeature } from '../../../protocol/peer/peer-handshake.ts';
import type { PeerTls } from './peer-tls.ts';

/** After this many failures in a row, a node that is not required to encrypt connects without TLS. */
const MAX_FAILURES = 3;

/**
 * Decides for one peer whether the next connection to it is encrypted.
 *
 * A node that may use plain connections (`allow`) encrypts as soon as the peer announces support. If that fails several
 * times, the node connects without TLS: an expired certificate must not stop a cluster, and it must be possible to turn
 * TLS off again. So only `require` protects against an attacker who can modify the traffic between nodes.
 */
export class LinkEncryption {
  readonly #tls: PeerTls | undefined;
  readonly #onGivenUp: () => void;
  /** Whether the peer has announced that it accepts encrypted connections. */
  #isOffered = false;
  /** Whether the peer has refused a plain connection. */
  #isDemanded = false;
  #failures = 0;

  /** @param onGivenUp called when encrypted connections have failed, and plain ones are used from now on */
  constructor(tls: PeerTls | undefined, onGivenUp: () => void) {
    this.#tls = tls;
    this.#onGivenUp = onGivenUp;
  }

  /** Whether to encrypt the next connection to the peer, which is reached at `host`. */
  isWanted(host: string): boolean {
    const tls = this.#tls;
    if (tls === undefined) return false;
    if (this.#isDemanded) return true;
    if (tls.isExempt(host)) return false;
    return tls.isRequired || (this.#isOffered && this.#failures < MAX_FAILURES);
  }

  /** Whether an encrypted connection may work, because the peer has announced support. */
  get isOffered(): boolean {
    return this.#tls !== undefined && this.#isOffered;
  }

  /** Called with the features in the peer's introduction. */
  heard(features: readonly string[]): void {
    this.#isOffered = features.includes(PeerFeature.tls);
    if (!this.#isOffered) this.resetFailures();
  }

  /**
   * Called when the peer has refused a connection because it must be encrypted. Returns whether this node can now
   * encrypt it.
   */
  demanded(wasEncrypted: boolean): boolean {
    if (this.#tls === undefined || wasEncrypted) return false;
    this.#isDemanded = true;
    return true;
  }

  /**
   * Called when an encrypted connection is up, or when the peer's process has ended and the next one may have other
   * settings.
   */
  resetFailures(): void {
    this.#failures = 0;
  }

  /** Called when the peer was reached, but an encrypted connection could not be made. */
  failed(): void {
    this.#isDemanded = false;
    if (this.#tls?.isRequired === true || this.#failures >= MAX_FAILURES) return;
    if (++this.#failures === MAX_FAILURES) this.#onGivenUp();
  }

  /**
   * Called when one of the two nodes has refused the other's certificate. Returns whether the next connection may work.
   */
  certificateRefused(): boolean {
    if (this.#isDemanded || this.#tls?.isRequired === true) return false;
    this.failed();
    return true;
  }
}
