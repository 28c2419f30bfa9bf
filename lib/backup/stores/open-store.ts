import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { CordwoodError } from '../../../protocol/errors.ts';
import { warnOnce } from '../../util/warn-once.ts';
import type { BackupStore } from './backup-store.ts';
import { DirectoryStore } from './directory-store.ts';
import { s3AddressOf } from './s3-address.ts';
import { type S3Credentials, S3Store } from './s3-store.ts';
import { awsCredentials, credentialWarnings } from './aws-credentials.ts';
import type { Variables } from './aws-profile.ts';

export interface OpenStore {
  readonly store: BackupStore;
  /** Its name in messages. It holds no secret. */
  readonly shown: string;
  /** Set for a bucket: its URL with all settings, as a command needs it. It holds no secret either. */
  readonly url?: string;
  /** Set for a directory. */
  readonly directory?: string;
}

/** Whether `text` is a URL rather than a path. */
export function isUrl(text: string): boolean {
  return text.includes('://');
}

/**
 * Returns the store for an `s3://` URL, a `file://` URL or a path. Without `credentials`, see `awsCredentials`.
 *
 * @throws CordwoodError `BAD_OPTION`
 */
export function openStore(
  url: string,
  credentials?: () => S3Credentials | Promise<S3Credentials>,
  variables: Variables = process.env,
): OpenStore {
  if (/^s3:/i.test(url)) {
    const address = s3AddressOf(url, variables);
    for (const message of [...address.warnings, ...(credentials ? [] : credentialWarnings(variables))])
      warnOnce('CORDWOOD_S3_SETTING', message, message);
    return {
      store: new S3Store(address, credentials ?? awsCredentials(variables)),
      shown: address.shown,
      url,
    };
  }
  const isFile = /^file:\/\/\//i.test(url);
  if (isUrl(url) && !isFile)
    throw new CordwoodError('BAD_OPTION', 'the backup URL must be s3://bucket/path or a directory');
  if (credentials !== undefined)
    throw new CordwoodError(
      'BAD_OPTION',
      'credentials can be used only with an s3:// URL, but the backup is in a directory',
    );
  const directory = path.resolve(isFile ? fileURLToPath(url) : url);
  return { store: new DirectoryStore(directory), shown: directory, directory };
}

/** Whether a path has the remains of a URL, a host name, or a variable that nothing has replaced. */
export function looksLikeAddress(directory: string): boolean {
  return /(^|[\\/])(s3|https?|undefined|null|~)([\\/]|$)|\w\w:|[$"?]|\.amazonaws\.com/i.test(directory);
}
