import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import { type ClusterLabel, compareLabels } from '../../../protocol/cluster-label.ts';
import { errorReply, type Reply } from '../routes/http-reply.ts';
import type { Request } from '../routes/http-request.ts';
import type { Route } from '../routes/http-routes.ts';
import type { PageFile } from './page-files.ts';
import type { LocalNode } from '../../node/8-api/requests/requests.ts';
import { labelOfNode } from '../node-label.ts';

/** The path of the dashboard. */
const PAGE_PATH = '/ui/';
/** Metrics are labelled with the paths of routes, so these paths must not change. */
const FILE_PATHS = ['/ui/:file', '/ui/:folder/:file'];
/** The paths of `pageFileRoutes`. */
export const PAGE_FILE_PATHS: ReadonlySet<string> = new Set(['/ui', PAGE_PATH, ...FILE_PATHS]);

/**
 * The page may not load anything from other sites, send anything to them, or be part of another page. Inline scripts
 * and event handlers do not run, so text that is taken for HTML by mistake stays harmless.
 */
const POLICY = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self'",
  "connect-src 'self'",
  "form-action 'self'",
  "base-uri 'none'",
  "frame-ancestors 'none'",
].join('; ');

const HEADERS = {
  'content-security-policy': POLICY,
  'referrer-policy': 'no-referrer',
  // Browsers keep the files but always check whether they are still current. So after an upgrade, all files are of the
  // same version.
  'cache-control': 'no-cache',
  vary: 'accept-encoding',
};

/** The files of the dashboard. They are open to everybody, because they contain nothing about the cluster. */
export function pageFileRoutes(files: ReadonlyMap<string, PageFile>, node: LocalNode): Route[] {
  const get = (path: string, handle: Route['handle']): Route => ({
    method: 'GET',
    path,
    right: null,
    handle,
  });
  const file: Route['handle'] = (request) =>
    fileReply(files.get(request.segments.slice(1).join('/')), request);
  return [
    get('/ui', () => toPage('ui/')),
    get(
      PAGE_PATH,
      (request) => otherCluster(labelOfNode(node), request) ?? fileReply(files.get('index.html'), request),
    ),
    ...FILE_PATHS.map((path) => get(path, file)),
  ];
}

/** A link to another node's page names the cluster that is meant, because the address may lead elsewhere from the browser. */
function otherCluster(node: ClusterLabel, { query }: Request): Reply | null {
  const { clusterId } = node;
  const meant = { clusterId, clusterIdentity: query.get('cluster') ?? undefined };
  if (meant.clusterIdentity === undefined || compareLabels(meant, node) === 'same') return null;
  return errorReply(
    409,
    'WRONG_CLUSTER',
    "the node at this address is not known to belong to the link's cluster. To open its dashboard anyway, remove ?cluster=… from the address",
  );
}

/** Redirects a browser to the page. The location is relative, because a proxy may have added a path before it. */
export function toPage(location: string): Reply {
  return { status: 302, headers: { location } };
}

/**
 * People type an address without `https:`. Returns the reply that redirects their browser; null if the client is not a
 * browser.
 */
export function leadToTls({ headers }: IncomingMessage, path: string): Reply | null {
  const isPage = path === '/' || path === PAGE_PATH;
  return isPage && headers.host !== undefined && wantsPage(headers)
    ? toPage(`https://${headers.host}${PAGE_PATH}`)
    : null;
}

function fileReply(file: PageFile | undefined, { incoming }: Request): Reply {
  if (file === undefined) return errorReply(404, 'NOT_FOUND', 'the dashboard has no such file');
  const headers = { ...HEADERS, etag: file.etag };
  // A proxy that compresses or decompresses the file turns its tag into a weak one.
  if (incoming.headers['if-none-match']?.includes(file.etag)) return { status: 304, headers };
  if (!/\bgzip\b/i.test(incoming.headers['accept-encoding'] ?? ''))
    return { status: 200, type: file.type, body: file.body, headers };
  return {
    status: 200,
    type: file.type,
    body: file.gzipped,
    headers: { ...headers, 'content-encoding': 'gzip' },
  };
}

/**
 * Whether a person reads the answer in a browser. Some programs also accept `text/html`, and plain text is better for
 * text browsers.
 */
export function wantsPage({ accept = '', 'user-agent': agent = '' }: IncomingHttpHeaders): boolean {
  return /(^|,)\s*text\/html\b/i.test(accept) && agent.startsWith('Mozilla/');
}
