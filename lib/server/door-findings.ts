import {
  aboutClientName,
  aboutCertificates,
  logDaily,
  aboutOpenClientPort,
  type ListeningPort,
} from '../node/peers/security-findings.ts';
import type { Finding } from '../util/finding.ts';
import type { Requests } from '../node/api/requests.ts';
import type { CertificateStore } from '../transport/certificates/certificate-store.ts';
import type { AuditLog } from './audit/audit-log.ts';
import type { DoorLog } from './door-log.ts';

export interface ReportedDoor {
  readonly node: Requests;
  readonly place: ListeningPort;
  readonly certificates: CertificateStore | undefined;
  readonly hasAuth: boolean;
  /** What has been found out, and logged, while the port was opened. */
  readonly known: readonly Finding[];
  readonly audit: AuditLog | null | undefined;
  /** The directory of the certificates for clients, as it appears in the audit log. */
  readonly certs: string | undefined;
  readonly log: DoorLog;
}

/**
 * Reports problems of the client port in the node's explanations, and once a day in the log: certificates, and a port
 * that is open to everybody. Records reloads of certificates. The returned function stops this.
 */
export function reportDoor(door: ReportedDoor): () => void {
  const { node, place, certificates, hasAuth, log } = door;
  const open = aboutOpenClientPort(place, { hasTls: certificates !== undefined, hasAuth });
  const ofCertificates = (): Finding[] =>
    certificates === undefined
      ? []
      : [
          ...aboutCertificates('client', certificates),
          ...aboutClientName(certificates.current, node.id, node.status().clientAddress),
        ];
  for (const { code, message } of open) log.warn(message, { code }, message);
  const stopLog = logDaily(ofCertificates, (level, { code, message }) => {
    if (level === 'info') log.info({ code }, message);
    else log.warn(message, { code }, message);
  });
  const stopFindings = node.addFindings?.(() => [...door.known, ...open, ...ofCertificates()]);
  const stopRecords = recordReloads(door);
  return () => {
    stopLog();
    stopFindings?.();
    stopRecords();
  };
}

function recordReloads({ node, certificates, audit, certs }: ReportedDoor): () => void {
  const recorder =
    (action: string, whose: string, target?: string) =>
    (outcome: 'ok' | 'failed'): void => {
      audit?.record({ actor: null, action, target, outcome });
      const text = outcome === 'ok' ? 'has new certificates' : 'cannot use the new certificates';
      node.telemetry?.events.add('reload', `node ${node.id} ${text} for ${whose}`);
    };
  const stops = [
    certificates?.onReload(recorder('reload.certificates', 'clients', certs)),
    node.onCertificates?.(recorder('reload.peerCertificates', 'the other nodes')),
  ];
  return () => stops.forEach((stop) => stop?.());
}
