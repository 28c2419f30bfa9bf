import type { Right } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Requests } from '../../node/api/requests.ts';
import { PolledFiles, type PollOutcome } from '../../transport/certificates/polled-files.ts';
import type { Finding } from '../../util/finding.ts';
import type { Logger } from '../../util/logger.ts';
import { counted } from '../../util/text.ts';
import { AuditLog } from '../audit/audit-log.ts';
import { BrowserSessions } from './browser-sessions.ts';
import type { Caller } from './caller.ts';
import { FailedLogins } from './failed-logins.ts';
import { everybody, type Identities, readIdentities } from './identities.ts';
import { type Origin, Pass, type PassHost } from './pass.ts';

export interface AccessOptions {
  readonly audit?: AuditLog | null;
  /** See `PolledFilesOptions.settleMs`. */
  readonly settleMs?: number;
  readonly onChange?: () => void;
  /** Called when the file that comes into force can be read by every user of this machine. */
  readonly onPublic?: () => void;
  /** See `PolledFilesOptions.onFault`. */
  readonly onFault?: (fault: string | null) => void;
}

/**
 * The identities and rights of clients on the client port, from the `--auth` file, whose changes it follows. Every
 * connection has a `Pass`.
 */
export class Access implements PassHost {
  readonly failures: FailedLogins = new FailedLogins();
  /** Requests without a login since the start, by the right that they need. */
  readonly anonymousUse: Record<Right, number> = { metrics: 0, read: 0, write: 0, backup: 0, admin: 0 };
  readonly audit: AuditLog | null;
  readonly sessions: BrowserSessions = new BrowserSessions();
  readonly #file: PolledFiles<'auth', Identities>;
  readonly #passes = new Set<Pass>();
  readonly #connections = new Map<string, number>();

  private constructor(file: PolledFiles<'auth', Identities>, audit: AuditLog | null) {
    this.#file = file;
    this.audit = audit;
  }

  /**
   * @param path undefined: everybody may do everything
   * @throws CordwoodError `BAD_OPTION`: if a node started with a missing or broken file, it would be open to everybody
   */
  static async open(path: string | undefined, options: AccessOptions = {}): Promise<Access> {
    const { audit = null, onPublic, onChange, ...polling } = options;
    const access: Access = new Access(
      await PolledFiles.open({
        files: path === undefined ? {} : { auth: path },
        parse: ({ auth }) => {
          if (auth === undefined) return everybody;
          const identities = parsed(auth.path, auth.text);
          if (auth.isPublic) onPublic?.();
          return identities;
        },
        onChange: () => {
          for (const pass of access.#passes) pass.renew();
          onChange?.();
        },
        ...polling,
      }),
      audit,
    );
    return access;
  }

  get identities(): Identities {
    return this.#file.value;
  }

  /** Why the file on the disk is not in force; null if it is. */
  get fault(): string | null {
    return this.#file.fault;
  }

  /** Checks the file now. */
  reload(): Promise<PollOutcome> {
    return this.#file.poll();
  }

  /** Creates the pass of a new connection, which must close it. */
  admit(origin: Origin): Pass {
    const pass = new Pass(this, origin);
    this.#passes.add(pass);
    return pass;
  }

  async close(): Promise<void> {
    this.#file.close();
    await this.audit?.close();
  }

  count(from: Caller | null, to: Caller | null): boolean {
    if (from?.name === to?.name) return true;
    if (to !== null) {
      const open = this.#connections.get(to.name) ?? 0;
      if (open >= to.connections) return false;
      this.#connections.set(to.name, open + 1);
    }
    if (from !== null) {
      const left = this.#connections.get(from.name)! - 1;
      if (left === 0) this.#connections.delete(from.name);
      else this.#connections.set(from.name, left);
    }
    return true;
  }

  endSession(secret: string): void {
    this.sessions.close(secret);
    for (const pass of this.#passes) pass.leaveSession(secret);
  }

  left(pass: Pass): void {
    this.#passes.delete(pass);
  }
}

function parsed(path: string, text: string): Identities {
  try {
    return readIdentities(text);
  } catch (error) {
    if (!CordwoodError.is(error)) throw error;
    throw new CordwoodError('BAD_OPTION', `${path} cannot be used: ${error.message}`, { cause: error });
  }
}

/** Settings of the audit log. */
export interface AuditSettings {
  /** The file for the lines. When it is full, it is renamed to `FILE.1`. */
  readonly file: string;
  /** Also record commands: how many for each stack, client and second. */
  readonly writes?: boolean | undefined;
  /** Refuse admin requests and backups while they cannot be recorded. */
  readonly strict?: boolean | undefined;
}

interface AccessSettings {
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
