import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import type { Right } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { errorReply, failureReply, type Reply } from '../routes/http-reply.ts';
import { sessionSecret } from './browser-sessions.ts';
import type { Caller } from './caller.ts';
import { type AuthContext, NO_TOKENS, recordFailedLogin, refusalOf, UNKNOWN_TOKEN } from './auth-context.ts';
import { isToken } from './identities.ts';
import type { RateLimits } from './rate-limits.ts';
import { type Route, titleOf } from '../routes/http-routes.ts';

/**
 * Identifies the caller of one HTTP request and decides whether it may make the request. Returns the reply that refuses
 * it; null if the request may proceed.
 *
 * @param request the request as it appears in the audit log: `GET /v1/status`
 */
export async function refuseRequest(
  auth: AuthContext,
  headers: IncomingHttpHeaders,
  right: Right | null,
  request: string,
): Promise<Reply | null> {
  if (auth.isOpen) return null;
  if (right === null) {
    identifyIfPossible(auth, headers);
    return null;
  }
  const { authorization } = headers;
  const isKnown = isIdentified(auth, headers);
  if (!isKnown) auth.logOut();
  if (authorization !== undefined && !isKnown) return refuseLogin(auth, tokenOf(authorization));
  auth.countAnonymous(right, 1);
  return refuseWithout(auth, right, request);
}

/**
 * Returns the reply to a caller that may not make a request; null if it may. This is called again when the body has
 * arrived: that can take minutes, and the caller may have lost the permission.
 */
export function refuseWithout(auth: AuthContext, right: Right | null, request: string): Reply | null {
  if (auth.may(right)) return null;
  const { code, message } = refusalOf(auth.caller, right);
  auth.audit?.count({ actor: auth.actor, action: request, outcome: 'refused', code }, 1);
  return code === 'UNAUTHORIZED' ? errorReply(403, code, message) : unauthenticated(message);
}

/**
 * Returns the reply to a request whose token has not identified its caller, because the node has no auth file. Other
 * credentials, such as those for a proxy, are ignored: no node would accept them, so they confine nobody.
 */
export function refuseToken({ authorization }: IncomingHttpHeaders): Reply | null {
  return authorization !== undefined && isToken(tokenOf(authorization))
    ? unauthenticated(NO_TOKENS.message)
    : null;
}

/** Returns the reply to a confined caller that asks for more than its data; null if it may. */
export function refuseConfined(auth: AuthContext, route: Omit<Route, 'handle'>): Reply | null {
  const { right, reaches } = route;
  const { name, namespace, only } = auth.caller;
  if (namespace === undefined || right === null || reaches === 'data') return null;
  if (reaches === 'members' && only === undefined) return null;
  auth.audit?.count(
    { actor: auth.actor, action: titleOf(route), outcome: 'refused', code: 'UNAUTHORIZED' },
    1,
  );
  return errorReply(
    403,
    'UNAUTHORIZED',
    `${name} is confined to its data in the namespace ${namespace}, but this ` +
      'request concerns the whole cluster: use a token that is not confined',
  );
}

/** Health checks are answered even if they come with a wrong identity. */
function identifyIfPossible(auth: AuthContext, headers: IncomingHttpHeaders): void {
  auth.logOut();
  try {
    isIdentified(auth, headers);
  } catch (error) {
    if (!CordwoodError.is(error)) throw error;
  }
}

/** Sets the caller to the holder of the request's token or, without a token, of its browser's session. */
function isIdentified(auth: AuthContext, headers: IncomingHttpHeaders): boolean {
  if (headers.authorization !== undefined) return auth.logIn(tokenOf(headers.authorization));
  const secret = sessionSecret(headers, auth.origin.isEncrypted);
  return secret !== null && auth.resume(secret);
}

/** Records a login with a wrong token, and returns its answer after the delay for this address. */
export async function refuseLogin(auth: AuthContext, token: string): Promise<Reply> {
  recordFailedLogin(auth, token);
  const delayMs = auth.failureDelayMs();
  if (delayMs === null)
    return failureReply(
      new CordwoodError('BUSY', 'too many logins from this address have failed: try again later'),
    );
  if (delayMs > 0) await delay(delayMs, undefined, { ref: false });
  return unauthenticated(UNKNOWN_TOKEN.message);
}

function unauthenticated(message: string): Reply {
  // If this offered Basic, browsers would show a password dialog.
  return errorReply(401, 'UNAUTHENTICATED', message, {
    'www-authenticate': 'Bearer realm="cordwood"',
  });
}

/** Returns the token of an `Authorization` header: `Bearer TOKEN`, or `Basic` with the token as the password. */
function tokenOf(authorization: string): string {
  const [, scheme = '', credentials = ''] = /^(\S+) +(\S+) *$/.exec(authorization) ?? [];
  if (scheme.toLowerCase() === 'bearer') return credentials;
  if (scheme.toLowerCase() !== 'basic') return '';
  const text = Buffer.from(credentials, 'base64').toString('utf8');
  return text.slice(text.indexOf(':') + 1);
}

/** How much of each connection's input has been charged. */
const chargedBytes = new WeakMap<Socket, number>();

/**
 * Charges an HTTP request to its caller. Returns the reply that refuses the request if the caller exceeds its rate;
 * null if the request may proceed.
 */
export function refuseFast(
  rates: RateLimits,
  caller: Caller | null,
  address: string,
  { incoming, outgoing }: { readonly incoming: IncomingMessage; readonly outgoing: ServerResponse },
  isRenewal = false,
): Reply | null {
  const usual = rates.bucketOf(caller, address);
  if (usual === null) return null;
  const bucket = isRenewal ? usual.ofRenewals : usual;
  const { socket } = incoming;
  const waitMs = bucket.refusalMs;
  if (waitMs > 0) {
    outgoing.once('close', () => uncharged(socket));
    rates.count(caller);
    return tooFast(Math.ceil(waitMs / 1_000));
  }
  bucket.pay(1, uncharged(socket));
  // The rest of the body has arrived by then.
  outgoing.once('close', () => bucket.pay(0, uncharged(socket)));
  return null;
}

/** Returns the number of bytes that have arrived since the last call. */
function uncharged(socket: Socket): number {
  const bytes = socket.bytesRead;
  const charged = chargedBytes.get(socket) ?? 0;
  chargedBytes.set(socket, bytes);
  return bytes - charged;
}

function tooFast(seconds: number): Reply {
  const message = `this client has exceeded its rate limit: try again in ${seconds} s`;
  return errorReply(429, 'BUSY', message, { 'retry-after': String(seconds) });
}
