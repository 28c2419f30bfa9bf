import type { IncomingMessage, ServerResponse } from 'node:http';
import { pipeline } from 'node:stream';
import { CordwoodError } from '../../protocol/errors.ts';
import { newToken } from '../server/access/identities.ts';
import type { ServerOptions } from '../server/server-options.ts';
import { checkOptions, filledText, flag, object, required, type Rules } from '../util/check-options.ts';
import { startServer } from './server.ts';

/** Options of `createDashboard`. */
export interface DashboardOptions {
  readonly node: ServerOptions['node'];
  /** The mount path, such as `/admin/cordwood`. Not needed with Express or NestJS. */
  readonly path?: string | undefined;
  /**
   * What users may do: `read` only views, `write` also retries or cancels jobs and deletes data, and `admin` also
   * changes the membership. No level can add data, push or pop. Default `write`.
   */
  readonly access?: 'read' | 'write' | 'admin' | undefined;
  /**
   * Confines its users to the data of this namespace, such as `default`. They do not see the nodes then. Keep login
   * sessions in a different namespace.
   */
  readonly namespace?: string | undefined;
  /**
   * Adds the Raft page, which shows the recent commands of all namespaces, including values that have since been deleted.
   * Requires `access: 'admin'` and no `namespace`. Default false.
   */
  readonly raftLog?: boolean | undefined;
}

/**
 * Handles requests under the dashboard's path. It performs no authentication, so the application must do that
 * first.
 */
export interface Dashboard extends AsyncDisposable {
  (request: IncomingMessage, response: ServerResponse): void;
  /** Closes the dashboard. This happens automatically when its node closes. */
  close(): Promise<void>;
}

const RIGHTS = ['read', 'write', 'admin'];
const RULES: Rules<DashboardOptions> = {
  node: required(object),
  path: {
    form: 'a path that begins with a slash',
    fits: (path) => typeof path === 'string' && path.startsWith('/'),
  },
  access: { form: 'read, write or admin', fits: (access) => RIGHTS.includes(access as string) },
  namespace: filledText,
  raftLog: flag,
};
/** The headers that say what a request means. The app's cookies and credentials are not among them. */
const PASSED_ON =
  /^(accept(-encoding)?|content-type|cordwood-.+|idempotency-key|if-.+|last-event-id|request-timeout|x-timeout-ms)$/;
/** What the page does. It stores no value, so its users can forge neither a session nor a job. */
const OFFERED = [
  /^(GET|HEAD) /,
  /^DELETE \/v1\//,
  /^POST \/v1\/(queues|bullmq)\/[^/]+\/(pause|resume|cancel|failed\/retry|delayed\/promote)$/,
  /^POST \/v1\/workflows\/[^/]+\/runs\/[^/]+\/(resume|fail|retry|cancel)$/,
  /^POST \/v1\/admin\/(transfer|promote|remove|add)$/,
];
/** With these, the node could read another path than the one that was checked. */
const AMBIGUOUS = /[\\#]|\/(\.|%2e){1,2}(\/|$)/i;

/** What frameworks add to a request. */
type AppRequest = IncomingMessage & { readonly originalUrl?: string; readonly body?: unknown };

/**
 * Returns the dashboard as a handler for the app's own HTTP server. It passes requests to a port of the node on 127.0.0.1,
 * which takes only a token that never leaves this process.
 *
 * @example
 * app.use('/admin/cordwood', requireAdmin, await createDashboard({ node }));
 */
export async function createDashboard(options: DashboardOptions): Promise<Dashboard> {
  checkOptions(options, RULES);
  const rights = RIGHTS.slice(0, RIGHTS.indexOf(options.access ?? 'write') + 1);
  const { namespace, raftLog = false } = options;
  if (raftLog && (options.access !== 'admin' || namespace !== undefined))
    throw new CordwoodError(
      'BAD_OPTION',
      "raftLog shows the data of all namespaces, so it requires access: 'admin' and no namespace",
    );
  const { token, digest } = newToken('dashboard');
  const privateAuth = JSON.stringify({ users: { dashboard: { tokens: [digest], rights, namespace } } });
  const server = await startServer({
    node: options.node,
    listen: { port: 0 },
    privateAuth,
    hidesLog: !raftLog,
  });
  // A program without a dashboard does not load this module.
  const { Agent, request: send } = process.getBuiltinModule('node:http');
  // Without keep-alive, no request meets a connection that the node is just closing.
  const agent = new Agent({ keepAlive: false });
  let isClosed = false;
  void options.node.closed.then(() => (isClosed = true));
  const base = options.path?.replace(/\/$/, '');

  const forward = (request: AppRequest, response: ServerResponse, path: string): void => {
    const given = Object.entries(request.headers).filter(
      ([name]) => PASSED_ON.test(name) || (name === 'content-encoding' && !request.readableEnded),
    );
    const headers = { ...Object.fromEntries(given), authorization: `Bearer ${token}` };
    const sent = send(
      { agent, host: server.host, port: server.port, method: request.method, path, headers },
      (answer) => {
        const { connection: _, 'transfer-encoding': __, ...passed } = answer.headers;
        pipeline(answer, response.writeHead(answer.statusCode!, passed), () => undefined);
      },
    );
    sent.on('error', () => {
      if (response.headersSent) response.destroy();
      else refuse(response, 502, 'CONNECTION_LOST', 'the node does not answer', 'unknown');
    });
    response.once('close', () => sent.destroy());
    if (!hasBody(request)) sent.end();
    else if (request.readableEnded) sent.setHeader('transfer-encoding', 'chunked').end(bytesOf(request.body));
    else request.pipe(sent.setHeader('transfer-encoding', 'chunked'));
  };

  const handle = (request: AppRequest, response: ServerResponse): void => {
    const whole = request.originalUrl ?? request.url!;
    const below =
      base === undefined ? request.url! : whole.startsWith(base) ? whole.slice(base.length) : null;
    const path = below?.split('?')[0];
    if (path === '' || path === '/') {
      // The location is relative, because a proxy may have added a path before it.
      const last = whole.split('?')[0]!.split('/').at(-1)!;
      response.writeHead(302, { location: last === '' ? 'ui/' : `./${last}/ui/` }).end();
    } else if (below === null || !/^\/(ui|v1)(\/[!-~]*)?$/.test(below) || AMBIGUOUS.test(path!))
      refuse(
        response,
        404,
        'NOT_FOUND',
        'the dashboard has no such page: check the path that createDashboard was given',
      );
    else if (below.startsWith('/v1') && isForeign(request))
      refuse(response, 403, 'UNAUTHORIZED', 'cross-origin requests are refused');
    else if (!OFFERED.some((route) => route.test(`${request.method!} ${path!}`)))
      refuse(
        response,
        403,
        'UNAUTHORIZED',
        'the embedded dashboard does not support this change: use a client, or the HTTP API of startServer',
      );
    else if (!rights.includes(rightFor(request.method!, path!)))
      refuse(
        response,
        403,
        'UNAUTHORIZED',
        `this change needs access: '${rightFor(request.method!, path!)}' in createDashboard`,
      );
    else if (hasBody(request) && request.readableEnded && request.body === undefined)
      refuse(
        response,
        500,
        'BAD_OPTION',
        'the application has already read the body of this request: mount the dashboard before any body parser',
      );
    else if (path === '/ui/session')
      answerJson(response, 200, {
        login: 'none',
        name: null,
        rights,
        namespace,
        isMounted: true,
        ...(raftLog && { raftLog }),
      });
    // Another program may have the port by now.
    else if (isClosed) refuse(response, 503, 'CLOSED', 'the dashboard or its node has been closed');
    else forward(request, response, below);
  };
  const close = (): Promise<void> => {
    isClosed = true;
    return server.close();
  };
  return Object.assign(handle, { close, [Symbol.asyncDispose]: close });
}

/** The node checks this too, but its refusal would name an `--auth` file. */
function rightFor(method: string, path: string): string {
  if (method === 'GET' || method === 'HEAD') return 'read';
  return path.startsWith('/v1/admin/') ? 'admin' : 'write';
}

/** A browser sends the app's cookie also with a request that a page of another site has made. */
function isForeign({ headers }: IncomingMessage): boolean {
  const { origin, 'sec-fetch-site': site } = headers;
  if (site !== undefined) return site !== 'same-origin' && site !== 'none';
  return origin !== undefined && origin.replace(/^https?:\/\//, '') !== headers.host;
}

function hasBody({ headers }: IncomingMessage): boolean {
  return Number(headers['content-length']) > 0 || headers['transfer-encoding'] !== undefined;
}

/** Returns a body that the app has parsed already. */
function bytesOf(body: unknown): string | Uint8Array {
  return typeof body === 'string' || ArrayBuffer.isView(body)
    ? (body as string | Uint8Array)
    : JSON.stringify(body);
}

function refuse(
  response: ServerResponse,
  status: number,
  code: string,
  message: string,
  outcome = 'not_applied',
): void {
  answerJson(response, status, { error: { code, message, outcome } });
}

function answerJson(response: ServerResponse, status: number, body: object): void {
  response
    .writeHead(status, { 'content-type': 'application/json', 'cache-control': 'no-store' })
    .end(JSON.stringify(body));
}
