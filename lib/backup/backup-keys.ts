import { createHmac } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { CordwoodError } from '../../protocol/errors.ts';
import { textOf } from '../bytes/marked-text.ts';

export interface BackupKey {
  /** Objects name their key by this: 16 hex digits, which say nothing of the secret. */
  readonly id: string;
  readonly secret: Uint8Array;
}

const HOW = '32 random bytes in hex or base64, such as the output of "openssl rand -hex 32"';

/**
 * Reads keys, one a line. The first encrypts, and all decrypt. `source` names the text in errors.
 *
 * @throws CordwoodError `BAD_OPTION`
 */
export function parseKeys(text: string, source: string): BackupKey[] {
  const lines = text.split('\n').map((line) => line.trim());
  const keys = lines
    .filter((line) => line !== '' && !line.startsWith('#'))
    .map((line) => {
      const isHex = /^[0-9a-f]{64}$/i.test(line);
      if (!isHex && !/^[\w+/-]{43}=?$/.test(line))
        throw new CordwoodError('BAD_OPTION', `line ${lines.indexOf(line) + 1} of ${source} must be ${HOW}`);
      const secret = Buffer.from(line, isHex ? 'hex' : 'base64');
      return {
        id: createHmac('sha256', secret).update('cordwood key id').digest('hex').slice(0, 16),
        secret,
      };
    });
  // An empty file must not turn encryption off.
  if (keys.length === 0) throw new CordwoodError('BAD_OPTION', `${source} must hold a key: ${HOW}`);
  return keys;
}

/** @throws CordwoodError `BAD_OPTION` */
export function readKeyFile(file: string): BackupKey[] {
  let text: string;
  try {
    text = textOf(readFileSync(file));
  } catch (error) {
    // Without the path or the cause, because somebody may have given the key itself.
    const { code } = error as NodeJS.ErrnoException;
    throw new CordwoodError('BAD_OPTION', `the backup key file cannot be read (${code}): check its path`);
  }
  return parseKeys(text, file);
}
