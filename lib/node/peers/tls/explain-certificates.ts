import { clearInterval, setInterval } from 'node:timers';
import type { CertificateStore } from '../../../transport/certificates/certificate-store.ts';
import { dateFault, type Expiry, timeText } from '../../../transport/certificates/read-certificates.ts';
import type { Logger } from '../../../util/logger.ts';
import type { Finding } from '../../../util/finding.ts';

const DAY_MS = 86_400_000;
/** An overdue certificate is a warning, and a problem for this last part of the time until it ends: 7 of 30 days. */
const PROBLEM_SHARE = 7 / 30;

/** The part of a certificate store that findings are based on. */
export type ExplainedCertificates = Pick<CertificateStore, 'current' | 'filesFault'>;

/** Reports certificates that end soon, and files that cannot be used. */
export function aboutCertificates(
  port: 'peer' | 'client',
  { current, filesFault }: ExplainedCertificates,
  now: number = Date.now(),
): Finding[] {
  const topic = port === 'peer' ? 'node' : 'clients';
  const whose = port === 'peer' ? 'for other nodes' : 'for clients';
  const findings: Finding[] = [];
  if (filesFault !== null)
    findings.push({
      topic,
      code: 'CERT_FILES',
      severity: 'warning',
      message: `the certificate ${whose} stays as it was: ${filesFault}`,
      data: { port },
    });
  for (const message of current.warnings)
    findings.push({ topic, code: 'SETUP', severity: 'warning', message, data: { port } });
  if (now < current.validFrom)
    findings.push({
      topic,
      code: 'CERT_EXPIRES',
      severity: 'problem',
      message: `the certificate ${whose} (${current.origin}) ${dateFault(current, now)}`,
      data: { port, validFrom: timeText(current.validFrom) },
    });
  for (const expiry of current.expiries) {
    const { name, isAuthority, overdueAt, validTo } = expiry;
    if (now <= overdueAt) continue;
    const daysLeft = Math.floor((validTo - now) / DAY_MS);
    const isUrgent = validTo - now < PROBLEM_SHARE * (validTo - overdueAt);
    const what = isAuthority ? `the authority ${name}, which is trusted` : `the certificate`;
    findings.push({
      topic,
      code: 'CERT_EXPIRES',
      severity: expiry.isNeeded && isUrgent ? 'problem' : 'warning',
      message: `${what} ${whose}${isAuthority ? ',' : ` (${name})`} ${endText(expiry, daysLeft, now)}`,
      data: { port, certificate: name, validTo: timeText(validTo), daysLeft },
    });
  }
  return findings;
}

function endText({ isAuthority, isNeeded, validTo }: Expiry, daysLeft: number, now: number): string {
  const isOver = now >= validTo;
  const left = daysLeft === 0 ? 'in less than a day' : `in ${daysLeft} day${daysLeft === 1 ? '' : 's'}`;
  const when = isOver
    ? `expired on ${timeText(validTo)}, and this machine's clock says ${timeText(now)}`
    : `expires on ${timeText(validTo)}, ${left}`;
  if (!isAuthority) return `${when}: renew it (cordwood cert renew)`;
  if (isOver && !isNeeded) return `${when}: remove it from ca.crt`;
  return `${when}: add a new authority to ca.crt on all nodes, then issue new certificates from it`;
}

/**
 * Logs findings now and once a day, for people who read the log but never ask a node for its state. The returned
 * function stops this.
 */
export function logDaily(
  findings: () => readonly Finding[],
  log: (level: keyof Pick<Logger, 'info' | 'warn'>, finding: Finding) => void,
  everyMs: number = DAY_MS,
): () => void {
  const tell = (): void => {
    for (const finding of findings()) log(finding.severity === 'info' ? 'info' : 'warn', finding);
  };
  tell();
  const timer = setInterval(tell, everyMs).unref();
  return () => clearInterval(timer);
}
