import { CordwoodError } from '../../../protocol/errors.ts';
import { AwsEndpoint } from './aws-endpoint.ts';
import { readProfile, variableOf, type Variables } from './aws-profile.ts';

/** Where the objects of `s3://bucket/path` are. */
export interface S3Address {
  /** The URL of the bucket, without a slash at its end. */
  readonly bucketUrl: string;
  /** What all keys begin with: nothing, or a path that ends with a slash. */
  readonly keyPrefix: string;
  readonly region: string;
  /**
   * Set if the region comes from a profile: the address in the default region. A backup that was begun without
   * regard to the profile is there.
   */
  readonly fallback?: S3Address;
  /** What each upload says about encryption by the server. A bucket's policy may demand it. */
  readonly uploadHeaders: Readonly<Record<string, string>>;
  /** For messages. */
  readonly shown: string;
  /** A message for each setting of the AWS SDK that this address does not follow. */
  readonly warnings: readonly string[];
}

const DEFAULT_REGION = 'us-east-1';
const SETTINGS = ['endpoint', 'region', 'style', 'sse', 'sse-kms-key-id'];
const FORM = /^s3:\/\/([^/?#]*)([^?#]*)(?:\?([^#]*))?$/i;

/**
 * Reads `s3://bucket/path?endpoint=URL&region=NAME&style=path|host&sse=KIND&sse-kms-key-id=ID`. Its errors repeat nothing of `url`, in which somebody
 * may have put a secret.
 *
 * @throws CordwoodError `BAD_OPTION`
 */
export function s3AddressOf(url: string, variables: Variables): S3Address {
  if (url.includes('@'))
    throw bad('must contain no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY instead');
  const [, bucket = '', path = '', query = ''] = FORM.exec(url) ?? [];
  const folders = path.split('/').filter((folder) => folder !== '');
  if (!/^[a-z0-9][\w.-]*$/i.test(bucket) || folders.some((folder) => /^\.\.?$/.test(folder)))
    throw bad('must have the form s3://bucket/path');
  const settings = new URLSearchParams(query);
  if ([...settings.keys()].some((name) => !SETTINGS.includes(name)))
    throw bad(`has a query parameter other than ${SETTINGS.join(', ')}`);
  const given = (setting: string, ...names: string[]): string | undefined =>
    [settings.get(setting), ...names.map((name) => variableOf(variables, name))].find((value) => value) ??
    undefined;

  const explicitRegion = given('region', 'AWS_REGION', 'AWS_DEFAULT_REGION');
  const profile = readProfile(variables);
  const region = explicitRegion ?? profile.region ?? DEFAULT_REGION;
  if (!/^[\w-]+$/.test(region)) throw bad('needs a region such as eu-west-1');
  const service = new AwsEndpoint(given('endpoint'), region, variables, profile);
  // A certificate for *.s3.… does not cover a bucket with a dot.
  const style =
    given('style') ?? (service.custom === undefined && /^[a-z0-9-]+$/.test(bucket) ? 'host' : 'path');
  if (style !== 'host' && style !== 'path') throw bad('needs style=path or style=host');
  const addressIn = (name: string): S3Address => {
    const endpoint = endpointOf(service.urlIn(name, style === 'path'));
    const base = endpoint.pathname.replace(/\/$/, '');
    return {
      bucketUrl:
        style === 'host'
          ? `${endpoint.protocol}//${bucket}.${endpoint.host}${base}`
          : `${endpoint.origin}${base}/${bucket}`,
      keyPrefix: folders.map((folder) => `${folder}/`).join(''),
      region: name,
      uploadHeaders: encryptionHeaders(given('sse'), given('sse-kms-key-id')),
      shown: ['s3:/', bucket, ...folders].join('/'),
      warnings: [...service.warnings],
    };
  };
  return {
    ...addressIn(region),
    ...(region !== (explicitRegion ?? DEFAULT_REGION) && { fallback: addressIn(DEFAULT_REGION) }),
  };
}

function encryptionHeaders(given: string | undefined, keyId: string | undefined): Record<string, string> {
  const kind = given ?? (keyId && 'aws:kms');
  if (kind === undefined) return {};
  if (!['AES256', 'aws:kms', 'aws:kms:dsse'].includes(kind))
    throw bad('needs sse=AES256, sse=aws:kms or sse=aws:kms:dsse');
  const header = 'x-amz-server-side-encryption';
  if (keyId === undefined) return { [header]: kind };
  if (kind === 'AES256' || !/^[!-~]+$/.test(keyId))
    throw bad('needs a KMS key ID or ARN in sse-kms-key-id, together with sse=aws:kms');
  return { [header]: kind, [`${header}-aws-kms-key-id`]: keyId };
}

function endpointOf(text: string): URL {
  const url = URL.canParse(text) ? new URL(text) : null;
  if (url === null || !/^https?:$/.test(url.protocol) || url.username + url.password + url.search !== '')
    throw bad('needs an endpoint of the form https://host:port');
  return url;
}

function bad(fault: string): CordwoodError {
  return new CordwoodError('BAD_OPTION', `the backup URL ${fault}`);
}
