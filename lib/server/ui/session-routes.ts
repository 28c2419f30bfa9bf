import type { IncomingMessage } from 'node:http';
import { Rights } from '../../../protocol/constants.ts';
import { isLoopback } from '../../../protocol/address.ts';
import { rightsOf } from '../access/caller.ts';
import { refuseLogin } from '../access/http-access.ts';
import type { AuthContext } from '../access/auth-context.ts';
import { sessionCookie, sessionSecret } from '../access/browser-sessions.ts';
import { JsonFields } from '../routes/http-json.ts';
import { errorReply, jsonReply, type Reply } from '../routes/http-reply.ts';
import type { Request } from '../routes/http-request.ts';
import type { Route } from '../routes/http-routes.ts';

type AuthOf = (incoming: IncomingMessage) => AuthContext | undefined;

/** Why later requests of the page will be refused. The page explains that before anybody enters a token. */
interface Obstacles {
  /** The page's host name, if `--allow-host` lacks it. */
  readonly unknownHost?: string | undefined;
  /** The request has an `Authorization` header without a valid token. That header overrides the cookie of a login. */
  readonly hasForeignAuthorization?: true | undefined;
}

const PATH = '/ui/session';

/**
 * The login of a dashboard:
 *
 * ```
 * GET    /ui/session             {"login":"none"|"possible"|"done","name","rights"}
 * POST   /ui/session {"token"}   the same, and a cookie that replaces the token
 * DELETE /ui/session             ends it
 * ```
 *
 * The answer to GET also has the fields of `Obstacles`.
 *
 * @param authOf returns the context of a request's connection; undefined if identities are not checked
 * @param unknownHostOf returns the host name of a request if pages may not use it
 */
export function sessionRoutes(
  authOf: AuthOf,
  unknownHostOf: (incoming: IncomingMessage) => string | null,
): Route[] {
  const route = (method: Route['method'], handle: Route['handle']): Route => ({
    method,
    path: PATH,
    right: null,
    handle,
  });
  return [
    route('GET', ({ incoming }) => {
      const auth = authOf(incoming);
      const isRefused = auth?.isOpen === false && auth.caller.via !== 'token';
      return describe(auth, undefined, {
        unknownHost: unknownHostOf(incoming) ?? undefined,
        hasForeignAuthorization: (isRefused && incoming.headers.authorization !== undefined) || undefined,
      });
    }),
    route('POST', (request) => logIn(authOf(request.incoming), request)),
    route('DELETE', ({ incoming }) => {
      const auth = authOf(incoming);
      const secret = sessionSecret(incoming.headers, auth?.origin.isEncrypted === true);
      if (secret !== null) auth?.endSession(secret);
      auth?.logOut();
      return describe(auth, sessionCookie(incoming.headers, isHttps(incoming)));
    }),
  ];
}

async function logIn(auth: AuthContext | undefined, { incoming, body }: Request): Promise<Reply> {
  const token = (await JsonFields.read(body, ['token'])).text('token').trim();
  if (auth === undefined || auth.isOpen) return describe(auth);
  if (isExposed(incoming))
    return errorReply(403, 'UNAUTHORIZED', 'tokens are accepted only over https, or from this host');
  if (!auth.logIn(token)) return refuseLogin(auth, token);
  return describe(auth, sessionCookie(incoming.headers, isHttps(incoming), auth.openSession()));
}

function describe(auth: AuthContext | undefined, cookie?: string, obstacles?: Obstacles): Reply {
  const headers = cookie === undefined ? undefined : { 'set-cookie': cookie };
  if (auth === undefined || auth.isOpen)
    return jsonReply(200, { login: 'none', name: null, rights: Rights, ...obstacles }, headers);
  const { caller } = auth;
  const isKnown = caller.via !== 'none';
  const session = {
    login: isKnown ? 'done' : 'possible',
    name: isKnown ? caller.name : null,
    rights: rightsOf(caller),
    namespace: caller.namespace,
    ...obstacles,
  };
  return jsonReply(200, session, headers);
}

/**
 * Whether others on the network could read a token that the browser sends. The browser knows how it has opened the
 * page. Behind a proxy or a tunnel, this node sees only the last part of the connection.
 */
function isExposed({ headers: { origin } }: IncomingMessage): boolean {
  return (
    origin?.startsWith('http:') === true && !isLoopback(new URL(origin).hostname.replace(/^\[|\]$/g, ''))
  );
}

/**
 * Whether the browser has opened the page over HTTPS, at this node or at a proxy. Browsers send `Origin` with all
 * requests except GET.
 */
function isHttps({ headers }: IncomingMessage): boolean {
  return headers.origin?.startsWith('https:') === true;
}
