import { X509Certificate } from 'node:crypto';
import type { DetailedPeerCertificate, TLSSocket } from 'node:tls';

/** The work of `trustPath` grows with the square of this, and the other side chooses what it sends. */
const MAX_CHAIN = 10;

/**
 * Returns the certificate of the other side of an accepted connection, followed by its issuers. `getPeerX509Certificate` would
 * be cheaper, but Node never frees the further certificates that it returns, and anyone can send those.
 */
export function acceptedChain(socket: TLSSocket): X509Certificate[] {
  const chain: X509Certificate[] = [];
  // Without a certificate, Node returns an empty object. A root is its own issuer.
  let next = socket.getPeerCertificate(true) as Partial<DetailedPeerCertificate> | null | undefined;
  while (next?.raw !== undefined && chain.length < MAX_CHAIN) {
    chain.push(new X509Certificate(next.raw));
    next = next.issuerCertificate === next ? null : next.issuerCertificate;
  }
  return chain;
}

/**
 * The same for a dialled connection (see `skipChainConversion`). Call this only once for a socket, because Node takes the
 * certificates out of the connection.
 */
export function dialledChain(socket: TLSSocket): X509Certificate[] {
  const chain: X509Certificate[] = [];
  for (
    let next = socket.getPeerX509Certificate();
    next && chain.length < MAX_CHAIN;
    next = next.issuerCertificate
  )
    chain.push(next);
  return chain;
}

/** Whether a certificate is self-signed. OpenSSL trusts a chain only if it ends at such a certificate. */
export function isRoot(certificate: X509Certificate): boolean {
  return certificate.subject === certificate.issuer && certificate.verify(certificate.publicKey);
}

/**
 * Returns the certificates from the first one of `chain` to a root in `trusted`; null if there is no such path. Only
 * signatures are checked, not dates or purposes.
 *
 * @param chain a certificate, and the intermediate certificates that came with it, in any order
 */
export function trustPath(
  chain: readonly X509Certificate[],
  trusted: readonly X509Certificate[],
): X509Certificate[] | null {
  const [leaf, ...others] = chain;
  // A CA may have renewed its certificate with the same key. The other side accepts any of them that is valid.
  const newestFirst = trusted.toSorted((a, b) => Date.parse(b.validTo) - Date.parse(a.validTo));
  // The holder of any certificate can sign another one, so the sender's own certificates count only if they are CAs.
  const unused = new Set([...newestFirst, ...others.filter(({ ca }) => ca)]);
  const pathFrom = (certificate: X509Certificate): X509Certificate[] | null => {
    const isTrusted = trusted.some(({ fingerprint256 }) => fingerprint256 === certificate.fingerprint256);
    if (isTrusted && isRoot(certificate)) return [certificate];
    for (const issuer of unused) {
      if (!certificate.checkIssued(issuer) || !certificate.verify(issuer.publicKey)) continue;
      unused.delete(issuer);
      const rest = pathFrom(issuer);
      if (rest !== null) return [certificate, ...rest];
    }
    return null;
  };
  return leaf === undefined ? null : pathFrom(leaf);
}
