import type { Finding } from '../../../util/finding.ts';
import type { Logger } from '../../../util/logger.ts';

/** The first release of each line of Node.js that checks the host names of certificates correctly. */
const REPAIRED: Readonly<Record<number, number>> = { 22: 23, 24: 17 };
const NEWEST_REPAIRED = 24;

let hasWarned = false;

/** Returns why TLS is not as safe as it should be in this version of Node.js; null if it is. */
export function oldTlsText(version: string): string | null {
  const [major = 0, minor = 0] = version.replace(/^v/, '').split('.').map(Number);
  if (major > NEWEST_REPAIRED || minor >= (REPAIRED[major] ?? Infinity)) return null;
  return `Node.js ${version} lacks security updates for TLS: run this node with 22.23, 24.17 or later`;
}

/** That text as a finding. It is only information, because such a node is no less available. */
export function aboutOldTls(): Finding[] {
  const message = oldTlsText(process.version);
  return message === null ? [] : [{ topic: 'node', code: 'SETUP', severity: 'info', message }];
}

/** Logs that text, once in a process: all its nodes and servers have the same Node.js. */
export function warnOfOldTls(logger: Pick<Logger, 'warn'>): void {
  const text = oldTlsText(process.version);
  if (text === null || hasWarned) return;
  hasWarned = true;
  logger.warn({}, text);
}
