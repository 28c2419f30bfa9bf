import type { Finding } from '../../util/finding.ts';
import type { Requests } from '../../node/api/requests.ts';
import type { Logger } from '../../util/logger.ts';
import { AuditLog } from '../audit/audit-log.ts';
import { Access } from './access.ts';
import { counted } from '../../util/text.ts';

/** Settings of the audit log. */
export interface AuditSettings {
  /** The file for the lines. When it is full, it is renamed to `FILE.1`. */
  readonly file: string;
  /** Also record commands: how many for each stack, client and second. */
  readonly writes?: boolean | undefined;
  /** Refuse admin requests and backups while they cannot be recorded. */
  readonly strict?: boolean | undefined;
}

export interface AccessSettings {
  readonly node: Requests;
  readonly logger?: Logger | undefined;
  readonly auth?: string | undefined;
  readonly audit?: string | AuditSettings | undefined;
}

/** Opens the parts that identify clients and record their actions; null if neither is configured. */
export async function openAccess({ node, logger, auth, audit }: AccessSettings): Promise<Access | null> {
  if (auth === undefined && audit === undefined) return null;
  const log = audit === undefined ? null : openAudit(node, logger, audit);
  const tell = (fields: object, message: string, isFault = false): void =>
    logger?.[isFault ? 'warn' : 'info']({ file: auth, ...fields }, message);
  const reloaded = (outcome: 'ok' | 'failed'): void => {
    log?.record({ actor: null, action: 'reload.auth', target: auth, outcome });
    const text = outcome === 'ok' ? 'has new identities' : 'cannot use its new --auth file';
    node.telemetry?.events.add('reload', `node ${node.id} ${text}`);
  };
  const tellPeers = (): void => {
    const { digest, isOpen } = access.identities;
    // 0 means that a node checks no identities.
    if (!isOpen) node.tellIdentities?.(parseInt(digest.slice(0, 8), 16) || 1);
  };
  let setup: Finding[] = [];
  const access: Access = await Access.open(auth, {
    audit: log,
    onPublic: () => {
      const message = 'every user of this machine can read the names and rights of the clients: chmod o-r';
      tell({}, message, true);
      setup = [{ topic: 'clients', code: 'SETUP', severity: 'info', message: `${message} ${auth}` }];
    },
    onChange: () => {
      tellPeers();
      tell({}, 'the --auth file has changed and is in force');
      reloaded('ok');
    },
    onFault: (fault) => {
      if (fault === null) tell({}, 'the --auth file can be used again');
      else {
        tell({ fault }, 'the identities stay as they are: their file cannot be used', true);
        reloaded('failed');
      }
    },
  });
  access.failures.onFailure = (address) =>
    node.telemetry?.events.add('login', `node ${node.id} refused a login from ${address}`);
  tellPeers();
  node.addFindings?.(() => [...setup, ...findingsOf(access)]);
  return access;
}

function openAudit(node: Requests, logger: Logger | undefined, audit: string | AuditSettings): AuditLog {
  const { file, writes = false, strict = false } = typeof audit === 'string' ? { file: audit } : audit;
  return new AuditLog({
    path: file,
    node: node.id,
    writes,
    strict,
    onFault: (fault) => {
      if (fault === null) logger?.info({ file }, 'the audit log is written again');
      else logger?.warn({ file, fault }, 'the audit log cannot be written: its lines wait in memory');
    },
  });
}

function findingsOf({ fault, audit }: Access): Finding[] {
  const findings: Finding[] = [];
  const add = (code: Finding['code'], message: string): void => {
    findings.push({ topic: 'clients', code, severity: 'warning', message });
  };
  if (fault !== null) add('AUTH_FILE', `identities stay as they were: ${fault}`);
  if (audit === null) return findings;
  if (audit.fault !== null) add('AUDIT_FAILED', `the audit log cannot be written: ${audit.fault}`);
  if (audit.lost > 0)
    add('AUDIT_LOST', `the audit log has lost ${counted(audit.lost, 'line')} since the start`);
  return findings;
}
