import { createRequire } from 'node:module';
import { CordwoodError } from '../../../protocol/errors.ts';
import { variableOf, type Variables } from './aws-profile.ts';
import type { CredentialSource, S3Credentials } from './s3-store.ts';

const PROVIDER = '@aws-sdk/credential-provider-node';

interface ProviderPackage {
  defaultProvider(init: { readonly ignoreCache: boolean }): () => Promise<S3Credentials>;
}

/**
 * Returns the keys in `variables`, or else AWS's own provider, which finds roles and profiles and renews their keys.
 *
 * @throws CordwoodError `BAD_OPTION` if there are no keys, and the provider is not installed
 */
export function awsCredentials(variables: Variables): CredentialSource {
  let current = loadCredentials(variables);
  return async (options) => {
    if (options?.forceRefresh !== true) return current();
    // The old source is kept until the new one works, because its keys may still be valid for other requests.
    const reloaded = loadCredentials(variables);
    const credentials = await reloaded();
    current = reloaded;
    return credentials;
  };
}

/** The SDK prefers `AWS_PROFILE` to the keys. Another identity might not reach an existing backup, so the keys stay in use. */
export function credentialWarnings(variables: Variables): string[] {
  if (!['PROFILE', 'ACCESS_KEY_ID', 'SECRET_ACCESS_KEY'].every((name) => variables[`AWS_${name}`]?.trim()))
    return [];
  return [
    'the backup uses AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, whereas the AWS SDK would use the credentials of AWS_PROFILE. ' +
      'Unset either the keys or AWS_PROFILE',
  ];
}

function loadCredentials(variables: Variables): CredentialSource {
  const [accessKeyId, secretAccessKey, sessionToken] = [
    'ACCESS_KEY_ID',
    'SECRET_ACCESS_KEY',
    'SESSION_TOKEN',
  ].map((name) => variableOf(variables, `AWS_${name}`));
  if (accessKeyId && secretAccessKey) return () => ({ accessKeyId, secretAccessKey, sessionToken });
  const needs = 'a backup in S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY';
  // Half a pair is a mistake, and the provider can read no variables but those of the process.
  if (accessKeyId || secretAccessKey || variables !== process.env)
    throw new CordwoodError('BAD_OPTION', needs);
  try {
    // Bundlers follow a plain `require`, and would fail where the optional package is missing.
    const load = Reflect.apply(createRequire, undefined, [import.meta.url]);
    // By default, the SDK reads each shared file only once per process.
    return (load(PROVIDER) as ProviderPackage).defaultProvider({ ignoreCache: true });
  } catch (cause) {
    throw new CordwoodError(
      'BAD_OPTION',
      `${needs}. To use an IAM role or an AWS profile instead, run: npm install ${PROVIDER}`,
      {
        cause,
      },
    );
  }
}
