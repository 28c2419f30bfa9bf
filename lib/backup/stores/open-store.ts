import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { BackupStore } from './backup-store.ts';
import { DirectoryStore } from './directory-store.ts';
import { s3AddressOf, type Variables } from './s3-address.ts';
import { type S3Credentials, S3Store } from './s3-store.ts';

export interface OpenStore {
  readonly store: BackupStore;
  /** Its name in messages. It holds no secret. */
  readonly shown: string;
  /** Set for a directory. */
  readonly directory?: string;
}

/** Whether `text` is a URL rather than a path. */
export function isUrl(text: string): boolean {
  return /^[a-z][a-z0-9+.-]+:\/\//i.test(text);
}

/**
 * Returns the store for an `s3://` URL, a `file://` URL or a path. Without `credentials`, S3's come from `variables` and
 * from nowhere else.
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
    return { store: new S3Store(address, credentials ?? credentialsIn(variables)), shown: address.shown };
  }
  const isFile = /^file:\/\/\//i.test(url);
  if (isUrl(url) && !isFile)
    throw new CordwoodError('BAD_OPTION', 'the URL of the backup must be s3://bucket/path or a directory');
  if (credentials !== undefined)
    throw new CordwoodError('BAD_OPTION', 'credentials are for s3:// only, and the backup is in a directory');
  const directory = path.resolve(isFile ? fileURLToPath(url) : url);
  return { store: new DirectoryStore(directory), shown: directory, directory };
}

function credentialsIn(variables: Variables): () => S3Credentials {
  const [accessKeyId, secretAccessKey, sessionToken] = [
    'ACCESS_KEY_ID',
    'SECRET_ACCESS_KEY',
    'SESSION_TOKEN',
  ].map((name) => variables[`AWS_${name}`]?.trim());
  if (accessKeyId && secretAccessKey) return () => ({ accessKeyId, secretAccessKey, sessionToken });
  throw new CordwoodError('BAD_OPTION', 'a backup in S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY');
}
