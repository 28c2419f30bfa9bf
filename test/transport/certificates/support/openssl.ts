import { execFileSync, spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import type { KeyPair } from '../../../../lib/transport/certificates/issue-certificate.ts';

/** The reason to skip a test that needs `issueWithOpenssl`; false if it can run. */
export const lacksOpenssl: string | false =
  spawnSync('openssl', ['version']).status !== 0 && 'this needs openssl';

export const AUTHORITY: readonly string[] = ['basicConstraints=critical,CA:TRUE', 'keyUsage=keyCertSign'];

/** Issues a certificate that `cordwood cert` cannot make. Without an issuer, it is self-signed. `dir` is for scratch files. */
export function issueWithOpenssl(
  dir: string,
  name: string,
  issuer: KeyPair | null,
  extensions: readonly string[],
  curve = 'P-256',
): KeyPair {
  const files = { extensions: extensions.join('\n'), issuer: `${issuer?.certificate}${issuer?.key}` };
  for (const [file, text] of Object.entries(files)) writeFileSync(path.join(dir, file), text);
  const openssl = (...args: string[]): string =>
    execFileSync('openssl', args, { cwd: dir, encoding: 'utf8', stdio: 'pipe' });
  const newKey = ['-newkey', 'ec', '-pkeyopt', `ec_paramgen_curve:${curve}`, '-nodes', '-keyout', 'key'];
  openssl('req', '-new', ...newKey, '-subj', `/CN=${name}`, '-out', 'request');
  const signer =
    issuer === null ? ['-signkey', 'key'] : ['-CA', 'issuer', '-CAkey', 'issuer', '-CAcreateserial'];
  const certificate = openssl(
    'x509',
    '-req',
    '-in',
    'request',
    ...signer,
    '-days',
    '900',
    '-extfile',
    'extensions',
  );
  return { certificate, key: readFileSync(path.join(dir, 'key'), 'utf8') };
}
