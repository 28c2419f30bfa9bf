import type { Right } from '../../../protocol/constants.ts';
import { exactTextOf } from '../../bytes/marked-text.ts';
import type { Requests } from '../../node/8-api/requests/requests.ts';
import {
  type FileReading,
  PolledFiles,
  type PollOutcome,
} from '../../transport/certificates/polled-files.ts';
import { givenOf } from '../../util/check-options.ts';
import type { Finding, FindingCode } from '../../util/finding.ts';
import type { Logger } from '../../util/logger.ts';
import { counted } from '../../util/text.ts';
import { AuditLog } from '../audit/audit-log.ts';
import { BrowserSessions } from './browser-sessions.ts';
import type { Caller } from './caller.ts';
import { FailedLogins } from './failed-logins.ts';
import { everybody, type Identities, readAuthFile } from './identities.ts';
import { type Origin, AuthContext, type AuthContextDeps } from './auth-context.ts';
import { INTERNALS } from '../../node/8-api/requests/internals.ts';

/** Settings of the audit log. */
export interface AuditSettings {
  /** The file for the lines. When it is full, it is renamed to `FILE.1`. */
  readonly file: string;
  /** Also record commands: how many for each stack, client and second. */
  readonly writes?: boolean | undefined;
  /** Refuse admin requests and backups while they cannot be recorded. */
  readonly strict?: boolean | undefined;
}

export interface AccessOptions {
  /** @internal The node that reports events and compares the identities with its peers. Absent if a file is only checked. */
  readonly node?: Pick<Requests, 'id' | typeof INTERNALS>;
  readonly logger?: Logger | undefined;
  readonly audit?: string | AuditSettings | undefined;
  /** @internal The identities if there is no file. */
  readonly fixed?: Identities;
  /** See `PolledFilesOptions.settleMs`. */
  readonly settleMs?: number;
}

const IS_PUBLIC = 'every user of this host can read the names and permissions of the clients: chmod o-r';

/**
 * The identities and permissions of clients on the client port, from the `--auth` file, whose changes it follows. Every
 * connection has an `AuthContext`.
 */
export class Access implements AuthContextDeps {
  readonly failures: FailedLogins = new FailedLogins();
  /** Requests without a login since the start, by the permission that they need. */
  readonly anonymousUse: Record<Right, number> = { metrics: 0, read: 0, write: 0, backup: 0, admin: 0 };
  readonly sessions: BrowserSessions = new BrowserSessions();
  audit: AuditLog | null = null;
  /** Called with a changed file before it is in force. If it throws, the previous file stays. */
  check: (identities: Identities) => void = () => undefined;
  /** Called when a changed file is in force. */
  onReload: () => void = () => undefined;
  readonly #path: string | undefined;
  readonly #options: AccessOptions;
  readonly #contexts = new Set<AuthContext>();
  readonly #connections = new Map<string, number>();
  #file!: PolledFiles<'auth', Identities>;
  #isPublic = false;

  private constructor(path: string | undefined, options: AccessOptions) {
    this.#path = path;
    this.#options = options;
    this.failures.onFailure = (address) => this.#addEvent('login', `refused a login from ${address}`);
  }

  /**
   * @param path undefined: everybody may do everything
   * @throws CordwoodError `BAD_OPTION`: if a node started with a missing or broken file, it would be open to everybody
   */
  static async open(path: string | undefined, options: AccessOptions = {}): Promise<Access> {
    const { node, logger, audit, settleMs } = options;
    const access = new Access(path, options);
    access.#file = await PolledFiles.open({
      files: path === undefined ? {} : { auth: path },
      parse: ({ auth }) => (auth === undefined ? (options.fixed ?? everybody) : access.#parse(auth)),
      onChange: () => access.#onChange(),
      onFault: (fault) => access.#onFault(fault),
      ...givenOf({ settleMs }),
    });
    if (audit !== undefined) access.audit = openAudit(node!.id, logger, audit);
    access.#tellPeers();
    return access;
  }

  get identities(): Identities {
    return this.#file.value;
  }

  /** Why the file on the disk is not in force; null if it is. */
  get fault(): string | null {
    return this.#file.fault;
  }

  /** What `cordwood explain` says about the file and the audit log. */
  get findings(): Finding[] {
    const { fault, audit } = this;
    const findings: Finding[] = [];
    const add = (code: FindingCode, message: string, severity: Finding['severity'] = 'warning'): void => {
      findings.push({ topic: 'clients', code, severity, message });
    };
    if (this.#isPublic) add('SETUP', `${IS_PUBLIC} ${this.#path}`, 'info');
    if (fault !== null)
      add(
        'AUTH_FILE',
        `the --auth file was not reloaded, so the previous users and permissions remain in effect: ${fault}`,
      );
    if (audit === null) return findings;
    if (audit.fault !== null) add('AUDIT_FAILED', `the audit log cannot be written: ${audit.fault}`);
    if (audit.lost > 0)
      add('AUDIT_LOST', `the audit log has lost ${counted(audit.lost, 'line')} since the node started`);
    return findings;
  }

  /** Checks the file now. */
  reload(): Promise<PollOutcome> {
    return this.#file.poll();
  }

  /** Creates the context of a new connection, which must close it. */
  admit(origin: Origin): AuthContext {
    const auth = new AuthContext(this, origin);
    this.#contexts.add(auth);
    return auth;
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

  connectionsOf({ name }: Caller): number {
    return this.#connections.get(name) ?? 0;
  }

  endSession(secret: string): void {
    this.sessions.close(secret);
    for (const auth of this.#contexts) auth.leaveSession(secret);
  }

  left(auth: AuthContext): void {
    this.#contexts.delete(auth);
  }

  #parse({ path, bytes, isPublic }: FileReading): Identities {
    const identities = readAuthFile(path, exactTextOf(bytes, path));
    this.check(identities);
    this.#isPublic = isPublic;
    if (isPublic) this.#options.logger?.warn({ file: path }, IS_PUBLIC);
    return identities;
  }

  #onChange(): void {
    for (const auth of this.#contexts) auth.renew();
    this.#tellPeers();
    this.#options.logger?.info({ file: this.#path }, 'the --auth file has changed and was reloaded');
    this.#recordReload('ok', 'reloaded its --auth file');
    this.onReload();
  }

  #onFault(fault: string | null): void {
    const { logger } = this.#options;
    if (fault === null) logger?.info({ file: this.#path }, 'the --auth file can be used again');
    else {
      logger?.warn(
        { file: this.#path, fault },
        'the --auth file cannot be used: the previous users and permissions remain in effect',
      );
      this.#recordReload('failed', 'cannot use its new --auth file');
    }
  }

  #recordReload(outcome: 'ok' | 'failed', text: string): void {
    this.audit?.record({ actor: null, action: 'reload.auth', target: this.#path, outcome });
    this.#addEvent('reload', text);
  }

  #addEvent(kind: 'login' | 'reload', text: string): void {
    const { node } = this.#options;
    node?.[INTERNALS].telemetry.events.add(kind, `node ${node.id} ${text}`);
  }

  #tellPeers(): void {
    const { digest, isOpen } = this.identities;
    // 0 means that a node checks no identities.
    if (!isOpen) this.#options.node?.[INTERNALS].tellIdentities(parseInt(digest.slice(0, 8), 16) || 1);
  }
}

function openAudit(node: number, logger: Logger | undefined, audit: string | AuditSettings): AuditLog {
  const { file, writes = false, strict = false } = typeof audit === 'string' ? { file: audit } : audit;
  return new AuditLog({
    path: file,
    node,
    writes,
    strict,
    onFault: (fault) => {
      if (fault === null) logger?.info({ file }, 'the audit log is writable again');
      else logger?.warn({ file, fault }, 'the audit log cannot be written: records are buffered in memory');
    },
  });
}
