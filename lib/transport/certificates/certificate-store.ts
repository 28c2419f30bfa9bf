import { X509Certificate } from 'node:crypto';
import path from 'node:path';
import { createSecureContext, type SecureContextOptions } from 'node:tls';
import { CordwoodError } from '../../../protocol/errors.ts';
import { textOf } from '../../bytes/marked-text.ts';
import { PolledFiles, type PollOutcome, type Readings } from './polled-files.ts';
import {
  type Certificates,
  dateFault,
  type PemSource,
  readCertificates,
  secureOptions,
} from './read-certificates.ts';
import { isRoot } from './trust-path.ts';
import { badOption } from '../../util/check-options.ts';
import { tell } from '../../util/listeners.ts';

/**
 * The sources of certificates. `cert`, `key` and `ca` are paths, or contents in PEM. Only files are read again when
 * they change.
 */
export interface CertificateOptions {
  /** A directory with `ca.crt`, `tls.crt` and `tls.key`, as `cordwood cert new` and Kubernetes write them. */
  readonly certs?: string | undefined;
  /** The holder's certificate, followed by the intermediate ones. Replaces `tls.crt`. */
  readonly cert?: string | Buffer | undefined;
  readonly key?: string | Buffer | undefined;
  /** Certificates of the CAs that may have issued the other side's certificate. */
  readonly ca?: string | Buffer | undefined;
}

export interface StoreOptions {
  /**
   * The port that uses the certificate. A peer's certificate must be issued by a CA in `ca`, and be valid for
   * both ends of a connection.
   */
  readonly port: 'peer' | 'client';
  /** Whether the cluster has other members. A single node may have files that only its clients can verify. */
  readonly hasPeers?: () => boolean;
  readonly onChange?: (certificates: Certificates) => void;
  /**
   * Called when new files cannot be used, with the problem and its remedy. Called with null once the problem is solved.
   */
  readonly onFault?: (fault: string | null) => void;
  readonly everyMs?: number;
  readonly settleMs?: number;
}

/** Called after changed files have been loaded, or could not be. */
export type ReloadListener = (outcome: 'ok' | 'failed') => void;

type FileName = 'cert' | 'key' | 'ca' | 'own';
const NAMES = ['cert', 'key', 'ca'] as const;
const IN_DIRECTORY = { cert: 'tls.crt', key: 'tls.key', ca: 'ca.crt' } as const;

/**
 * The certificate, key and CAs of one port. Changed files are loaded without a restart, but only if they can be
 * used.
 *
 * @example
 * const store = await CertificateStore.open({ certs: 'certs/node1' }, { port: 'peer', onChange: () => renew() });
 * tls.connect({ socket, ...store.secureOptions });
 */
export class CertificateStore {
  readonly #port: StoreOptions['port'];
  readonly #listeners = new Set<ReloadListener>();
  /** Set before `open` resolves. */
  #files!: PolledFiles<FileName, Certificates>;

  private constructor(port: StoreOptions['port']) {
    this.#port = port;
  }

  /**
   * Reads the certificates and begins to watch their files. An expired certificate is accepted: if the node did not
   * start because of it, it could not load a new one either.
   *
   * @throws CordwoodError `BAD_OPTION`
   */
  static async open(options: CertificateOptions, given: StoreOptions): Promise<CertificateStore> {
    const { port, hasPeers, onChange, onFault, ...polling } = given;
    const { files, contents } = sourcesOf(options);
    const parse = (readings: Readings<FileName>, current: Certificates | null): Certificates => {
      // Otherwise clients of every cluster with the same CA would be admitted.
      if (files.own !== undefined && readings.own === undefined && typeof current?.cluster === 'string')
        throw badOption(files.own, "does not exist: restore this node's certificate to that path");
      const next = certificatesOf(port, contents, readings);
      if (current !== null) checkReplacement(current, next);
      if (current !== null && hasPeers?.() === true) checkRoot(port, current, next);
      return next;
    };
    const optional: FileName[] = options.ca === undefined ? ['ca', 'own'] : ['own'];
    const store = new CertificateStore(port);
    store.#files = await PolledFiles.open({
      ...{ files, optional, parse, ...polling },
      onChange: (certificates) => {
        onChange?.(certificates);
        tell(store.#listeners, 'ok');
      },
      onFault: (fault) => {
        onFault?.(fault);
        if (fault !== null) tell(store.#listeners, 'failed');
      },
    });
    return store;
  }

  /** The certificates in use. */
  get current(): Certificates {
    return this.#files.value;
  }

  /** Options for `tls.connect`, `tls.createServer` and `setSecureContext`. */
  get secureOptions(): SecureContextOptions {
    return secureOptions(this.#port, this.current);
  }

  /** Why the files on the disk are not in use; null if they are. */
  get filesFault(): string | null {
    return this.#files.fault;
  }

  /** Checks the files now instead of waiting for the next poll. */
  reload(): Promise<PollOutcome> {
    return this.#files.poll();
  }

  /** Calls `listener` after each reload, including automatic ones. Returns a function that removes the listener. */
  onReload(listener: ReloadListener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Stops watching the files. */
  close(): void {
    this.#files.close();
  }
}

type Files = { readonly [File in FileName]?: string };
type Sources = { readonly [File in FileName]?: PemSource };

/** Separates paths, which are polled, from contents. */
function sourcesOf(options: CertificateOptions): { files: Files; contents: Sources } {
  const { certs, cert, key } = options;
  if ((cert === undefined) !== (key === undefined))
    throw new CordwoodError('BAD_OPTION', 'a certificate and its key must be given together');
  if (certs === undefined && cert === undefined)
    throw new CordwoodError(
      'BAD_OPTION',
      'TLS needs a certificate: give a directory, or a certificate and its key',
    );
  const files: { [File in FileName]?: string } = {};
  const contents: { [File in FileName]?: PemSource } = {};
  for (const name of NAMES) {
    const given = options[name] ?? (certs === undefined ? undefined : path.join(certs, IN_DIRECTORY[name]));
    if (typeof given === 'string' && !given.includes('-----BEGIN ')) files[name] = given;
    else if (given !== undefined)
      contents[name] = {
        name: `the option ${name}`,
        text: typeof given === 'string' ? given : textOf(given),
      };
  }
  if (certs !== undefined && cert !== undefined) files.own = path.join(certs, IN_DIRECTORY.cert);
  return { files, contents };
}

function certificatesOf(
  port: StoreOptions['port'],
  contents: Sources,
  readings: Readings<FileName>,
): Certificates {
  const source = (name: FileName): PemSource | undefined => {
    const file = readings[name];
    if (file === undefined) return contents[name];
    return { name: file.path, text: file.text, isPublic: file.isPublic };
  };
  // Both files always exist: only the CAs may be missing.
  const certificates = readCertificates({
    cert: source('cert')!,
    key: source('key')!,
    ca: source('ca'),
    own: source('own'),
  });
  const fault = port === 'peer' ? peerFault(certificates) : clientPortFault(certificates);
  if (fault !== null) throw unusable(certificates, fault);
  try {
    createSecureContext(secureOptions(port, certificates));
  } catch (cause) {
    throw unusable(certificates, `cannot be used for TLS: ${(cause as Error).message}`, cause);
  }
  return certificates;
}

function peerFault({ ca, hasAuthority, usages }: Certificates): string | null {
  if (ca.length === 0)
    return (
      'has no CA certificate: connections between nodes need a private CA, with ' +
      'its certificate in ca.crt (cordwood cert new creates all the files)'
    );
  if (!hasAuthority)
    return (
      "does not come from a CA in ca.crt: add the issuer's certificate to ca.crt, " +
      'or append the intermediate certificates to the certificate file'
    );
  if (usages.server && usages.client) return null;
  return (
    'may not be used for both ends of a connection (serverAuth and clientAuth), which nodes require: ' +
    'public CAs no longer issue such certificates, so use a private CA (cordwood cert new)'
  );
}

function clientPortFault({ usages }: Certificates): string | null {
  return usages.server
    ? null
    : 'may not be used by a server (serverAuth): issue a server certificate for this node';
}

/** @throws CordwoodError if `next` lacks something that `current` has */
function checkReplacement(current: Certificates, next: Certificates): void {
  const dates = dateFault(next);
  if (dates !== null && dateFault(current) === null) throw unusable(next, dates);
  if (next.ca.length === 0 && current.ca.length > 0)
    throw unusable(next, 'no longer has a ca.crt file in its directory: restore ca.crt');
  if (current.hasIssuer && !next.hasIssuer)
    throw unusable(
      next,
      'has no intermediate certificates: add them to the file, after the certificate itself',
    );
}

/**
 * Open connections would hide a missing root until the next restart. The client port keeps its root in the same case,
 * because it usually shares `ca.crt`, and its clients' certificates need that root.
 *
 * @throws CordwoodError
 */
function checkRoot(port: StoreOptions['port'], current: Certificates, next: Certificates): void {
  if (next.rootFault !== null && (port === 'peer' || current.rootFault === null))
    throw unusable(next, next.rootFault);
  const hasRoot = ({ ca }: Certificates): boolean => ca.some((pem) => isRoot(new X509Certificate(pem)));
  if (hasRoot(current) && !hasRoot(next))
    throw unusable(next, 'no longer has a root CA in ca.crt: add the root certificate to ca.crt');
}

function unusable({ origin }: Certificates, fault: string, cause?: unknown): CordwoodError {
  return badOption(origin, fault, cause);
}
