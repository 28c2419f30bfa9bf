import { clearInterval, setInterval } from 'node:timers';
import { formatAddress, isLoopback, parseAddress } from '../../../../protocol/address.ts';
import type { CertificateStore } from '../../../transport/certificates/certificate-store.ts';
import {
  type Certificates,
  dateFault,
  type Expiry,
  timeText,
} from '../../../transport/certificates/read-certificates.ts';
import { isFor } from '../../../transport/tls/peer-tls.ts';
import { type Finding, info, problem, warning } from '../../../util/finding.ts';
import type { Logger } from '../../../util/logger.ts';
import { shellCommand } from '../../../util/text.ts';

const DAY_MS = 86_400_000;
/** An overdue certificate is a warning, and a problem for this last part of the time until it ends: 7 of 30 days. */
const PROBLEM_SHARE = 7 / 30;

/** The part of a certificate store that findings are based on. */
type ExplainedCertificates = Pick<CertificateStore, 'current' | 'filesFault'>;

/** Reports certificates that end soon, and files that cannot be used. */
export function aboutCertificates(
  port: 'peer' | 'client',
  { current, filesFault }: ExplainedCertificates,
  now: number = Date.now(),
): Finding[] {
  const topic = port === 'peer' ? 'node' : 'clients';
  const whose = port === 'peer' ? 'for peer connections' : 'for clients';
  const findings: Finding[] = [];
  if (filesFault !== null)
    findings.push(
      warning(topic, 'CERT_FILES', `the certificate ${whose} was not reloaded: ${filesFault}`, {
        data: { port },
      }),
    );
  for (const message of current.warnings) findings.push(warning(topic, 'SETUP', message, { data: { port } }));
  if (now < current.validFrom)
    findings.push(
      problem(
        topic,
        'CERT_EXPIRES',
        `the certificate ${whose} (${current.origin}) ${dateFault(current, now)}`,
        { data: { port, validFrom: timeText(current.validFrom) } },
      ),
    );
  for (const expiry of current.expiries) {
    const { name, isAuthority, overdueAt, validTo } = expiry;
    if (now <= overdueAt) continue;
    const daysLeft = Math.floor((validTo - now) / DAY_MS);
    const isUrgent = validTo - now < PROBLEM_SHARE * (validTo - overdueAt);
    const what = isAuthority ? `the CA ${name}, which is trusted` : `the certificate`;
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
    ? `expired on ${timeText(validTo)}, and this host's clock says ${timeText(now)}`
    : `expires on ${timeText(validTo)}, ${left}`;
  if (!isAuthority) return `${when}: renew it (cordwood cert renew)`;
  if (isOver && !isNeeded) return `${when}: remove it from ca.crt`;
  return `${when}: add a new CA to ca.crt on all nodes, then issue new certificates from it`;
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

export type Named = Pick<Certificates, 'leaf' | 'names' | 'origin'>;

/** Reports a certificate that the other nodes do not accept from node `id`, or that lacks the address that they use. */
export function aboutNodeName({ leaf, names, origin }: Named, id: number, peerAddress: string): Finding[] {
  const { host } = parseAddress(peerAddress);
  const remedy = newCertificate(names, id, host);
  if (names.nodeId !== null && names.nodeId !== id) {
    const text = `${origin} is the certificate of node ${names.nodeId}, and this is node ${id}: the other nodes refuse it`;
    return [
      misfit(
        'peer',
        'warning',
        `${text}. Give each node its own certificate, or create one: ${remedy}`,
        host,
      ),
    ];
  }
  if (isFor(leaf, host)) return [];
  const text = `${origin} does not name ${host}, the host at which the other nodes reach this node`;
  return names.nodeId === id
    ? [
        misfit(
          'peer',
          'info',
          `${text}; they accept the certificate because it has the correct node ID. To add the host: ${remedy}`,
          host,
        ),
      ]
    : [
        misfit(
          'peer',
          'warning',
          `${text}: they refuse the certificate. Create one that names the host: ${remedy}`,
          host,
        ),
      ];
}

/** Returns the finding about a certificate that lacks a name. */
export function misfit(
  port: 'peer' | 'client',
  severity: Finding['severity'],
  message: string,
  host: string,
): Finding {
  const topic = port === 'peer' ? 'node' : 'clients';
  return { topic, code: 'CERT_NAME', severity, message, data: { port, host } };
}

/** Returns the command for a certificate that also names `host`. The command itself adds the loopback addresses. */
export function newCertificate({ hosts, nodeId }: Named['names'], id: number, host: string): string {
  const others = hosts.filter((known) => !isLoopback(known) && !known.includes('*'));
  const command = nodeId === null ? ['host', 'DIR'] : ['node', 'DIR', id];
  return shellCommand('cordwood', 'cert', ...command, ...new Set([...others, host]));
}

/** The address on which a port listens. */
export interface ListeningPort {
  readonly host: string;
  readonly port: number;
}

/** Reports a peer port that other hosts can reach, for a node whose TLS mode is `allow`. */
export function aboutOptionalPeerTls({ host, port }: ListeningPort): Finding[] {
  if (isLoopback(host)) return [];
  const text =
    'also accepts nodes without a certificate. Once all nodes have --certs, remove --peer-tls allow (tls.peers)';
  return [openPort('node', `the peer port, ${formatAddress(host, port)}, ${text}`, 'peer')];
}

/** The operator has chosen these settings, and the node is no less available, so this finding only informs. */
export function openPort(
  topic: Finding['topic'],
  message: string,
  port: 'peer' | 'client' = 'client',
): Finding {
  return info(topic, 'OPEN_TO_NETWORK', message, { data: { port } });
}
