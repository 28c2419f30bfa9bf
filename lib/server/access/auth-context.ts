import { timingSafeEqual } from 'node:crypto';
import { setTimeout } from 'node:timers';
import type { ErrorBody } from '../../../protocol/client/client-codec.ts';
import { type Right, Rights } from '../../../protocol/constants.ts';
import { CordwoodError, type ErrorCode } from '../../../protocol/errors.ts';
import { forgetAbort, listenForAbort } from '../../client/calls/abort-signals.ts';
import type { AuditActor, AuditLog } from '../audit/audit-log.ts';
import type { BrowserSessions } from './browser-sessions.ts';
import { type Caller, mayDo, reachesAllOf } from './caller.ts';
import type { FailedLogins } from './failed-logins.ts';
import { type Identities, isToken } from './identities.ts';

/**
 * How long a caller that has lost a permission can still receive the answers to its changes: a value that it has popped
 * exists nowhere else. The file is read every 5 s, and a change of permissions must take effect within 10 s.
 */
export const LAST_ANSWERS_MS = 4_000;

/**
 * A dummy listener that keeps the signal's shared event listener registered between requests, because adding
 * it for each request costs several microseconds.
 */
const BETWEEN_REQUESTS = { onAbort: () => undefined };

const FEW_CONNECTIONS = 32;

/** Tells the requests of a connection that its caller has lost a permission. */
export interface Loss {
  /** Aborts at once, for requests that wait and have changed nothing. */
  readonly now: AbortSignal;
  /** Aborts after `LAST_ANSWERS_MS`, when answers that were due have had time to arrive. */
  readonly late: AbortSignal;
}

/** What is known about a connection before its client has logged in. */
export interface Origin {
  /** It changes with each HTTP request of a proxy, which sends those of many clients on one connection. */
  address: string;
  readonly isEncrypted: boolean;
  /** `NAME` in `cordwood://CLUSTER/user/NAME` of the client's certificate, if it was issued for this cluster. */
  readonly certificateUser: string | null;
  /** Why that certificate is not valid, with the remedy. Null or absent if it is valid. */
  certificateFault?: string | null | undefined;
}

/**
 * The last token that was valid on a connection. HTTP clients send their token with each request, and hashing it each time
 * was a large part of the cost of a login.
 */
interface Proof {
  readonly token: Buffer;
  readonly identities: Identities;
  readonly caller: Caller;
}

/** Compares in constant time, because a proxy may send the requests of several clients on one connection. */
function isSame(known: Buffer, given: Buffer): boolean {
  return known.length === given.length && timingSafeEqual(known, given);
}

/** Called when a change of the `--auth` file affects the caller of a connection. */
export interface AuthEvents {
  /** The caller's permissions may have changed. `hasShrunk`: it is confined to less than before, or to something else. */
  onChange(hasShrunk: boolean): void;
  /** The holder's token or name is no longer in the file. */
  onRevoked(): void;
  /**
   * Called instead when the holder's certificate has lost its CA. The client may have a new
   * certificate already, so its requests should be repeated on a new connection.
   */
  onRetired?(): void;
}

/** The part of `Access` that a context uses. It is declared here because `Access` imports this file. */
export interface AuthContextDeps {
  readonly identities: Identities;
  readonly failures: FailedLogins;
  readonly anonymousUse: Record<Right, number>;
  readonly audit: AuditLog | null;
  readonly sessions: BrowserSessions;
  /** Ends a browser's session, and all its requests that are still in progress. */
  endSession(secret: string): void;
  /**
   * Counts a connection for `to` and no longer for `from`. Null if the connection is opened or closed. Returns false if
   * `to` has too many.
   */
  count(from: Caller | null, to: Caller | null): boolean;
  connectionsOf(caller: Caller): number;
  left(auth: AuthContext): void;
}

/**
 * The identity of one connection. Without a login or a certificate, its caller is `anonymous`.
 *
 * @example
 * const auth = access.admit(origin);
 * if (auth.logIn(token) && auth.may('write')) …
 */
export class AuthContext {
  readonly origin: Origin;
  events: AuthEvents | null = null;
  /** For the audit log: what the connection, or its current HTTP request, has asked for. */
  chosenNamespace: string | undefined;
  readonly #access: AuthContextDeps;
  #caller: Caller;
  /** See `lossOf`. */
  readonly #losses = new Map<Right, Loss & { readonly abort: () => void }>();
  #proof: Proof | null = null;
  /** The browser's session that identified the caller; null if something else did. */
  #session: string | null = null;
  /** Whether a user's certificate could not be used, so that the connection can do nothing but log in. */
  #isLockedOut = false;
  #isClosed = false;

  constructor(access: AuthContextDeps, origin: Origin) {
    this.#access = access;
    this.origin = origin;
    this.#caller = access.identities.anonymous;
    access.count(null, this.#caller);
    this.#useCertificate();
  }

  get caller(): Caller {
    return this.#caller;
  }

  /** Whether identities are not checked, but requests may be recorded. */
  get isOpen(): boolean {
    return this.#access.identities.isOpen;
  }

  get audit(): AuditLog | null {
    return this.#access.audit;
  }

  /** The caller as it appears in the audit log. */
  get actor(): AuditActor {
    const { name, via, namespace = this.chosenNamespace } = this.#caller;
    return { name, address: this.origin.address, via, tls: this.origin.isEncrypted, namespace };
  }

  may(right: Right | null): boolean {
    return mayDo(this.#caller, right);
  }

  /**
   * Whether the caller has logged in, and has too few connections to be the one that has used up the node's
   * limit.
   */
  get hasFewConnections(): boolean {
    return this.#caller.via !== 'none' && this.#access.connectionsOf(this.#caller) <= FEW_CONNECTIONS;
  }

  /** Whether the connection can do nothing before a login. */
  get needsLogin(): boolean {
    return this.#caller.via === 'none' && !Rights.some((right) => this.may(right));
  }

  /**
   * Makes the holder of `token` the caller. Returns false if the token is unknown.
   *
   * @throws CordwoodError `BUSY` if that identity has too many connections
   */
  logIn(token: string): boolean {
    const { identities } = this.#access;
    const given = Buffer.from(token);
    if (this.#proof?.identities !== identities || !isSame(this.#proof.token, given)) {
      const caller = identities.ofToken(token);
      if (caller === null) return false;
      this.#proof = { token: given, identities, caller };
    }
    this.#become(this.#proof.caller);
    return true;
  }

  /**
   * Makes the holder of a browser's session the caller. Returns false if the session has ended, or its token is no
   * longer valid.
   *
   * @throws CordwoodError `BUSY`, like `logIn`
   */
  resume(secret: string): boolean {
    const { sessions, identities } = this.#access;
    const began = sessions.callerOf(secret);
    if (began === null) return false;
    const caller = identities.renew(began);
    if (caller === null) sessions.close(secret);
    else {
      this.#become(caller);
      this.#session = secret;
    }
    return caller !== null;
  }

  /** Begins a browser's session for the caller, which has just logged in, and returns its secret. */
  openSession(): string {
    return this.#access.sessions.open(this.#caller);
  }

  endSession(secret: string): void {
    this.#access.endSession(secret);
  }

  /** Forgets a login, because each HTTP request identifies its caller again. */
  logOut(): void {
    if (this.#caller.via !== 'token') return;
    this.#become(this.#access.identities.anonymous);
    this.#useCertificate();
  }

  /** Calls `cut` if the caller loses `right` before the returned function is called. */
  whileAllowed(right: Right, cut: () => void): () => void {
    const { now } = this.lossOf(right);
    now.addEventListener('abort', cut);
    return () => now.removeEventListener('abort', cut);
  }

  /** Returns the signals that abort if the caller loses `right`. They serve all HTTP requests of the connection. */
  lossOf(right: Right): Loss {
    let loss = this.#losses.get(right);
    if (loss === undefined) {
      const [now, late] = [new AbortController(), new AbortController()];
      const abort = (): void => {
        this.#losses.delete(right);
        forgetAbort(late.signal, BETWEEN_REQUESTS);
        now.abort(new CordwoodError('ABORTED', `the permission "${right}" was revoked`));
        setTimeout(() => late.abort(), LAST_ANSWERS_MS).unref();
      };
      loss = { now: now.signal, late: late.signal, abort };
      this.#losses.set(right, loss);
      // After the end of the connection, nothing would remove the listener.
      if (!this.#isClosed) listenForAbort(late.signal, BETWEEN_REQUESTS);
    }
    return loss;
  }

  /** Returns how long the answer to a failed login must wait; null if too many wait already. */
  failureDelayMs(): number | null {
    return this.#access.failures.delayMs(this.origin.address);
  }

  /** Counts requests that need `right`, if they come from clients without a login. */
  countAnonymous(right: Right, requests: number): void {
    if (this.#caller.via === 'none') this.#access.anonymousUse[right] += requests;
  }

  /** Called when the connection has ended. Requests that are still in progress may continue to use it. */
  close(): void {
    this.#access.count(this.#caller, null);
    this.#isClosed = true;
    this.#access.left(this);
    for (const { late } of this.#losses.values()) forgetAbort(late, BETWEEN_REQUESTS);
    this.#losses.clear();
  }

  /** @internal Called when the file has changed. */
  renew(): void {
    const isLockedOut = this.#caller.via === 'none' && this.#isLockedOut;
    this.#replaceCaller(isLockedOut ? null : this.#access.identities.renew(this.#caller));
  }

  /** Called when the connection's certificate has lost its CA. A caller that has logged in with a token is not affected. */
  rejectCertificate(fault: string): void {
    this.origin.certificateFault = fault;
    if (this.#caller.via === 'certificate') this.#replaceCaller(null, true);
  }

  /** @param caller null if the present one is no longer known */
  #replaceCaller(caller: Caller | null, isRetired = false): void {
    const { anonymous } = this.#access.identities;
    // The token may now belong to another name, which may already have its maximum number of connections.
    if (caller !== null && !this.#access.count(this.#caller, caller)) caller = null;
    if (caller === null) this.#access.count(this.#caller, anonymous);
    const before = this.#caller;
    this.#caller = caller ?? anonymous;
    if (caller === null && this.origin.certificateFault) this.#useCertificate();
    const hasShrunk = caller === null || !reachesAllOf(caller, before);
    for (const [right, { abort }] of this.#losses) if (hasShrunk || !this.may(right)) abort();
    const { events } = this;
    if (caller !== null) events?.onChange(hasShrunk);
    else if (isRetired && events?.onRetired !== undefined) events.onRetired();
    else events?.onRevoked();
  }

  /** @internal Called when a browser's session has ended. */
  leaveSession(secret: string): void {
    if (this.#session !== secret) return;
    const before = this.#caller;
    this.logOut();
    const hasShrunk = !reachesAllOf(this.#caller, before);
    for (const [right, { abort }] of this.#losses) if (hasShrunk || !this.may(right)) abort();
  }

  #useCertificate(): void {
    const { certificateUser, certificateFault } = this.origin;
    const caller = certificateUser === null ? null : this.#access.identities.ofCertificate(certificateUser);
    if (caller !== null && certificateFault) {
      const lockout = `the certificate of ${caller.name} ${certificateFault}`;
      this.#caller = { ...this.#caller, rights: 0, lockout };
      this.#isLockedOut = true;
    }
    // If that name already has its maximum number of connections, this one remains anonymous: it may still log in.
    else if (caller !== null && this.#countAs(caller)) this.#caller = caller;
    // A confined user at its connection limit is locked out instead, because as `anonymous` its requests
    // would reach the data of others.
    else if (caller?.namespace !== undefined) {
      this.#caller = { ...this.#caller, rights: 0 };
      this.#isLockedOut = true;
    }
  }

  /** Counts the connection for another caller. Returns false if that caller has too many. */
  #countAs(caller: Caller): boolean {
    return this.#isClosed || this.#access.count(this.#caller, caller);
  }

  #become(caller: Caller): void {
    if (!this.#countAs(caller))
      throw new CordwoodError(
        'BUSY',
        `${caller.name} has ${caller.connections} connections to this node, which ` +
          'is the limit: close some, or raise "connections" in the --auth file',
      );
    this.#caller = caller;
    this.#session = null;
  }
}

interface Denial extends ErrorBody {
  readonly code: ErrorCode;
}

/** The answer to a failed login. It does not reveal whether the name in the token exists. */
export const UNKNOWN_TOKEN: Denial = {
  code: 'UNAUTHENTICATED',
  message: "the token is not valid: ask the cluster's administrator for a new token",
};

/** The answer of a node without an auth file to a token, which may be meant to confine its client. */
export const NO_TOKENS: Denial = {
  code: 'UNAUTHENTICATED',
  message: 'this node checks no tokens: start it with --auth, or connect without a token',
};

/** Sent when the file has changed and no longer contains the client. */
export const REVOKED: Denial = {
  code: 'UNAUTHENTICATED',
  message: 'the token or certificate of this connection is no longer valid',
};

/** Sent when the CA of a connection's certificate has been removed. Clients retry after this code. */
export const RETIRED: Denial = {
  code: 'BUSY',
  message: "the CA of this connection's certificate has been removed: connect again with a new certificate",
};

/** The answer to a request that was under way when its caller was confined to less. */
export const SHRUNK: Denial = {
  code: 'UNAUTHORIZED',
  message: "the user's namespace or permissions changed while the request was in progress",
};

/**
 * Sent to a connection that had to log in and did not. Clients without support for logins report this code at once;
 * after any other code, they connect again.
 */
export const NO_LOGIN: Denial = {
  code: 'UNAUTHORIZED',
  message: 'this node serves only clients that log in: use a token',
};

/**
 * Records a failed login. Only the name in the token is written, and only if it has the form of a token: it may be a
 * password.
 */
export function recordFailedLogin(
  { audit, actor }: Pick<AuthContext, 'audit' | 'actor'>,
  token: string,
): void {
  const claimed = isToken(token) ? token.slice('cw_'.length, token.lastIndexOf('_')) : undefined;
  audit?.count({ actor, action: 'login', target: claimed, outcome: 'refused', code: 'UNAUTHENTICATED' }, 1);
}

/** Returns why `caller` may not do something that needs `right`. */
export function refusalOf({ name, via, lockout }: Caller, right: Right | null): Denial {
  if (lockout !== undefined) return { code: 'UNAUTHENTICATED', message: lockout };
  if (via === 'none')
    return {
      code: 'UNAUTHENTICATED',
      message: `this request needs the permission "${right}": log in with a token that has it`,
    };
  return {
    code: 'UNAUTHORIZED',
    message: `${name} does not have the permission "${right}": an administrator can grant it in the --auth file`,
  };
}
