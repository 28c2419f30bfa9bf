import { X509Certificate } from 'node:crypto';
import { readdirSync, readFileSync, realpathSync, statSync } from 'node:fs';
import path from 'node:path';
import { textOf } from '../../bytes/marked-text.ts';
import { certificatesIn } from './read-certificates.ts';

/** A file with the certificate of a node or client. */
export interface FoundCertificate {
  readonly file: string;
  /** Null if the file cannot be read. */
  readonly certificate: X509Certificate | null;
}

const CERTIFICATE_FILE = /\.(crt|cer|pem)$/i;

/**
 * Returns the certificates below the directory of a CA, sorted by path: all that `authorities` have issued, and the
 * `tls.crt` of each direct subdirectory, whoever has issued it. Links are followed, and each file is returned once.
 */
export function findCertificates(dir: string, authorities: readonly X509Certificate[]): FoundCertificate[] {
  const found: FoundCertificate[] = [];
  const seen = new Set<string>();
  // The loop appends to this list. So it goes breadth first, and finds a file by its shortest path.
  const places = [{ place: dir, depth: 0 }];
  for (const { place, depth } of places) {
    // A file comes before the links to it.
    const entries = readdirSync(place, { withFileTypes: true }).sort(
      (a, b) => Number(a.isSymbolicLink()) - Number(b.isSymbolicLink()),
    );
    for (const { name } of entries) {
      const file = path.join(place, name);
      const stats = statSync(file, { throwIfNoEntry: false });
      if (stats === undefined || !(stats.isDirectory() || CERTIFICATE_FILE.test(name))) continue;
      const real = realpathSync(file);
      if (seen.has(real) || real === realpathSync(dir)) continue;
      seen.add(real);
      if (stats.isDirectory()) {
        // The first is there if the directory is the root of a volume, and only root may read it.
        if (name !== 'lost+found' && name !== '.git') places.push({ place: file, depth: depth + 1 });
        continue;
      }
      const certificate = readable(file);
      const isIssued = certificate !== null && !certificate.ca && isIssuedBy(certificate, authorities);
      if (isIssued || (depth === 1 && name === 'tls.crt')) found.push({ file, certificate });
    }
  }
  return found.sort((a, b) => a.file.localeCompare(b.file, 'en', { numeric: true }));
}

export function isIssuedBy(certificate: X509Certificate, authorities: readonly X509Certificate[]): boolean {
  return authorities.some(({ publicKey }) => certificate.verify(publicKey));
}

/** Returns the first certificate of a file, which may also be in the binary format of `.cer` files. */
export function certificateIn(file: string): X509Certificate {
  const bytes = readFileSync(file);
  const text = textOf(bytes);
  return text.includes('-----BEGIN ') ? certificatesIn({ name: file, text })[0]! : new X509Certificate(bytes);
}

function readable(file: string): X509Certificate | null {
  try {
    return certificateIn(file);
  } catch {
    return null;
  }
}
