import { readSetting, Type } from './setting-types.ts';

/** The variables that commands read, with their types. Those of `cordwood start` follow from its flags. */
export const VARIABLES = {
  CORDWOOD_ADDR: 'list',
  CORDWOOD_BACKUP_KEY_FILE: 'optionalPath',
  CORDWOOD_CA: 'path',
  CORDWOOD_CERTS: 'path',
  CORDWOOD_HISTORY: 'optionalPath',
  CORDWOOD_NAMESPACE: 'text',
  CORDWOOD_TLS_SERVER_NAME: 'text',
  CORDWOOD_TOKEN: 'secret',
  CORDWOOD_TOKEN_FILE: 'path',
  CORDWOOD_TRUSTED_NETWORK: 'text',
  REDISCLI_AUTH: 'secret',
} as const;

/**
 * Returns the value of a variable; undefined if it is not set.
 *
 * @throws UsageError
 */
export function variable(name: keyof typeof VARIABLES): string | undefined {
  const text = process.env[name];
  return text === undefined ? undefined : readSetting(Type[VARIABLES[name]], text, name);
}
