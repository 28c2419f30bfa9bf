import { createRequire } from 'node:module';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Variables } from './s3-address.ts';
import type { S3Credentials } from './s3-store.ts';

const PROVIDER = '@aws-sdk/credential-provider-node';

type Provide = () => S3Credentials | Promise<S3Credentials>;

/**
 * Returns the keys in `variables`, or else AWS's own provider, which finds roles and profiles and renews their keys.
 *
 * @throws CordwoodError `BAD_OPTION` if there are no keys, and the provider is not installed
 */
export function awsCredentials(variables: Variables): Provide {
  const [accessKeyId, secretAccessKey, sessionToken] = [
    'ACCESS_KEY_ID',
    'SECRET_ACCESS_KEY',
    'SESSION_TOKEN',
  ].map((name) => variables[`AWS_${name}`]?.trim());
  if (accessKeyId && secretAccessKey) return () => ({ accessKeyId, secretAccessKey, sessionToken });
  const needs = 'a backup in S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY';
  // Half a pair is a mistake, and the provider can read no variables but those of the process.
  if (accessKeyId || secretAccessKey || variables !== process.env)
    throw new CordwoodError('BAD_OPTION', needs);
  try {
    // Bundlers follow a plain `require`, and would fail where the optional package is missing.
    const load = Reflect.apply(createRequire, undefined, [import.meta.url]);
    return (load(PROVIDER) as { defaultProvider(): Provide }).defaultProvider();
  } catch (cause) {
    throw new CordwoodError('BAD_OPTION', `${needs}, or for a role or a profile: npm install ${PROVIDER}`, {
      cause,
    });
  }
}
