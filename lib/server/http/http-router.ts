import type { IncomingMessage } from 'node:http';
import { TrieRouter } from 'hono/router/trie-router';
import { errorReply, type Reply } from '../routes/http-reply.ts';
import { toOriginForm } from '../routes/http-request.ts';
import { METHODS, type Route, shownPath } from '../routes/http-routes.ts';

/** Stands for every method that a path has no route for. */
const ALL = 'ALL';

/**
 * Finds the route of a request. Without one, replies 404, 405 with the allowed methods, or the answer to OPTIONS.
 *
 * Only Hono's router is used. Its adapter for Node would also load `fetch`: 9 MB in every node, for request and
 * response objects that nothing uses.
 */
export function createRouter(routes: readonly Route[]): (incoming: IncomingMessage) => Route | Reply {
  const router = new TrieRouter<Route | Reply>();
  const methods = new Map<string, string[]>();
  for (const route of routes) {
    router.add(route.method, route.path, route);
    const known = methods.get(route.path) ?? [];
    known.push(...(route.method === 'GET' ? ['GET', 'HEAD'] : [route.method]));
    methods.set(route.path, known);
  }
  for (const [path, known] of methods) {
    const headers = { allow: [...known, 'OPTIONS'].join(', ') };
    router.add('OPTIONS', path, { status: 204, headers });
    const message = `${shownPath(path)} takes ${known.join(', ')}`;
    router.add(ALL, path, errorReply(405, 'UNSUPPORTED', message, headers));
  }
  const search = (method: string, path: string): Route | Reply | undefined => {
    const [found] = router.match(method, path)[0];
    return found?.[0];
  };
  // Where no part of a path is a name, a look into a map is enough.
  const plain = new Map<string, Map<string, Route | Reply | undefined>>();
  for (const { method, path } of routes) {
    if (!plain.has(method)) plain.set(method, new Map());
    if (!/[:*]/.test(path)) plain.get(method)!.set(path, search(method, path));
  }
  return ({ method = '', url = '' }: IncomingMessage): Route | Reply => {
    // This request is about the whole server (RFC 9110, 9.3.7).
    if (method === 'OPTIONS' && url === '*') return { status: 204, headers: { allow: METHODS.join(', ') } };
    const mark = url.indexOf('?');
    const path = mark === -1 ? url : url.slice(0, mark);
    if (!path.startsWith('/') || path.includes('\\')) return errorReply(400, 'MALFORMED', 'invalid URL');
    const asked = method === 'HEAD' ? 'GET' : method;
    const found = plain.get(asked)?.get(path) ?? search(asked, path);
    return found ?? errorReply(404, 'NOT_FOUND', 'no such path; GET / lists all paths');
  };
}

/** Brings the target and the host of a request into their usual forms. */
export function normalize(incoming: IncomingMessage): void {
  toOriginForm(incoming);
  const { headers } = incoming;
  if (headers.host !== undefined) headers.host = plainHost(headers.host);
}

/** Returns the host in its normal form, the one that browsers use in `Origin`. */
const plainHost = rememberLast((host: string): string => {
  // The port may be empty (RFC 3986, 3.2.3).
  const plain = host.endsWith(':') ? host.slice(0, -1) : host;
  // An IPv6 address can be written in many forms. An invalid one is refused later.
  const [address, port = ''] = plain.split(/(?<=\])/, 2);
  if (!/^\[[\da-f:.]+\]$/i.test(address!) || !URL.canParse(`http://${address}`)) return plain;
  return new URL(`http://${address}`).hostname + port;
});

/** Whether a `Host` header is valid: a name or an address, and perhaps a port, which may be empty (RFC 3986, 3.2). */
export const isHost: (host: string) => boolean = rememberLast(
  (host) =>
    /^([\w.~!$&'()*+,;=-]+|\[[\da-f:.]+\])?(:\d*)?$/i.test(host) && URL.canParse(`http://${host || 'x'}`),
);

/**
 * Returns `look` with a memory for its last result: most requests name the same host as the one before. Not for secrets,
 * because the time that a call takes tells whether its argument was the last one.
 */
export function rememberLast<Result>(look: (text: string) => Result): (text: string) => Result {
  let last: { readonly text: string; readonly result: Result } | null = null;
  return (text) => {
    if (last?.text !== text) last = { text, result: look(text) };
    return last.result;
  };
}
