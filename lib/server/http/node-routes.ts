import { createRequire } from 'node:module';
import { setImmediate } from 'node:timers/promises';
import type { Requests } from '../../node/8-api/requests/requests.ts';
import { type Unready, unreadyByStatus } from '../../node/8-api/status/readiness.ts';
import { TEXT } from '../routes/content-types.ts';
import { errorReply, jsonReply, lineReply, type Reply, RETRY } from '../routes/http-reply.ts';
import { type Route, shownPath } from '../routes/http-routes.ts';
import { toPage, wantsPage } from '../ui/page-routes.ts';
import { loadOnce, requireAhead } from '../load-once.ts';
import { describeServer, describeMachine, describeNode } from '../metrics/describe-metrics.ts';
import type { ServerCounts } from '../metrics/server-counts.ts';
import type { DataType } from '../../operations/data-type.ts';
import { describeWork } from '../metrics/describe-work.ts';
import { workMonitorOf } from '../../work-health/work-monitor.ts';
import { INTERNALS } from '../../node/8-api/requests/internals.ts';

interface HelpForData {
  readonly routes: readonly Route[];
  readonly types: readonly DataType[];
}

/**
 * Pages about the node itself: help, health, status.
 *
 * @param data what the help lists
 * @param hasDashboard whether browsers that request the help page are redirected to the dashboard
 */
export function nodeRoutes(
  node: Requests,
  data: HelpForData = { routes: [], types: [] },
  hasDashboard = false,
): Route[] {
  return [
    {
      method: 'GET',
      path: '/',
      right: null,
      handle: ({ incoming: { headers } }) =>
        hasDashboard && wantsPage(headers)
          ? toPage('ui/')
          : {
              status: 200,
              type: TEXT,
              body: help(data, headers.host ?? node.status().clientAddress),
            },
    },
    {
      method: 'GET',
      path: '/healthz',
      right: null,
      handle: (request) => lineReply(200, request.form('text'), 'ok', { alive: true }),
    },
    {
      method: 'GET',
      path: '/readyz',
      right: null,
      handle: async (request) => {
        const isForMerged = request.query.get('for') === 'merged';
        const fault = isForMerged ? mergedFaultOf(node) : await faultOf(node);
        if (fault !== null) return request.mayRead ? fault : NOT_READY;
        const leader = isForMerged || !request.mayRead ? undefined : node.leader!.id;
        return lineReply(200, request.form('text'), 'ready', { ready: true, leader });
      },
    },
    {
      method: 'GET',
      path: '/v1/status',
      right: 'read',
      reaches: 'members',
      handle: () => jsonReply(200, node.status()),
    },
  ];
}

const notYet = (code: string, why: string): Reply => errorReply(503, code, why, RETRY);
const NOT_READY = notYet('NOT_READY', 'this node is not ready');

/** Returns the reply that says why the node is not ready; null if it is ready. */
async function faultOf(node: Requests): Promise<Reply | null> {
  const byStatus = (): Unready | null => unreadyByStatus(node.status(), node.leader?.id ?? null);
  const isBehind = byStatus() === null && !(await node.isCaughtUp());
  // Look again, because the leader may have been lost meanwhile.
  const unready = byStatus() ?? (isBehind ? node[INTERNALS].whyNotReady() : null);
  if (unready === null) return null;
  const { code, message } = unready;
  return code === 'NOT_READY' || code === 'NO_LEADER'
    ? notYet(code, message)
    : errorReply(503, code, message);
}

/**
 * Returns the reply that says why the node accepts no changes of CRDTs; null if it does, with or without a
 * leader.
 */
function mergedFaultOf(node: Requests): Reply | null {
  const merged = node[INTERNALS].serviceStatus('merged');
  const why = merged === null ? 'this node runs without CRDTs' : merged.refusal;
  return why === null ? null : notYet('NOT_READY', why);
}

const PATHS = [
  'GET /v1/status',
  'GET /v1/members',
  'GET /v1/explain',
  'GET /v1/overview[/history]',
  'GET /healthz',
  'GET /readyz',
  'GET /v1/admin/backup',
  'GET /v1/admin/log',
  'GET /metrics',
  'GET /v1/live (WebSocket)',
];
const LINE_LENGTH = 110;

function help({ routes, types }: HelpForData, host: string): string {
  // The host comes from the caller, so it is returned only as text, and only if it looks like a host.
  const at = /^[\w.:[\]-]{1,255}$/.test(host) ? host : 'HOST:PORT';
  const shown = types.filter(({ examples }) => examples !== undefined);
  const examples = shown.map((type) =>
    type.examples!(`http://${at}`)
      .map((line) => `  ${line}\n`)
      .join(''),
  );
  return `Cordwood: replicated, fault-tolerant ${shown.map(({ name }) => name).join(', ')}. Every node accepts these requests:

${examples.join('\n')}
  -H 'Accept: application/json'            replies as JSON
  -H 'Accept: application/octet-stream'    exactly the value's bytes
  -H 'Idempotency-Key: ANYTHING'           a repeated request runs once
  -H 'Cordwood-Namespace: NAME'            the data of one app
  -H 'X-Timeout-Ms: 2000'                  time limit (default 5000)

${filled([...pathsOf(routes), ...PATHS])
  .map((line) => `  ${line}\n`)
  .join('')}
The binary protocol is spoken on the same port: see PROTOCOL.md.
`;
}

/** Returns each path under `/v1/` with its methods: `GET PUT DELETE /v1/stacks/NAME`. */
function pathsOf(routes: readonly Route[]): string[] {
  const methods = new Map<string, string[]>();
  for (const { method, path } of routes)
    if (path.startsWith('/v1/')) methods.set(path, [...(methods.get(path) ?? []), method]);
  return [...methods].map(([path, all]) => `${all.join(' ')} ${shownPath(path)}`);
}

/** Distributes `items` over lines, as many on each as fit. */
function filled(items: readonly string[]): string[] {
  const lines: string[] = [];
  for (const item of items) {
    const longer = `${lines.at(-1)}   ${item}`;
    if (lines.length > 0 && longer.length <= LINE_LENGTH) lines[lines.length - 1] = longer;
    else lines.push(item);
  }
  return lines;
}

export const loadPrometheus: () => Promise<typeof import('../metrics/prometheus-text.ts')> = loadOnce(
  async () => {
    loadHalfOfPromClient();
    await setImmediate();
    requireAhead('prom-client');
    return import('../metrics/prometheus-text.ts');
  },
);

/**
 * Loads the `@opentelemetry/api` dependency of `prom-client` first, which halves the fifty files that would
 * otherwise be loaded in one blocking step.
 */
function loadHalfOfPromClient(): void {
  try {
    const ours = createRequire(import.meta.url);
    createRequire(ours.resolve('prom-client'))('@opentelemetry/api');
  } catch {
    // If this fails, `prom-client` loads the package itself or reports what is missing.
  }
}

/** `GET /metrics`: this node, its server and its process, in Prometheus text format. */
export function metricsRoute(node: Requests, server: ServerCounts, warn: (message: string) => void): Route {
  const warned = new Set<string>();
  const render = async (): Promise<Reply> => {
    const { PrometheusText: Text } = await loadPrometheus();
    await workMonitorOf(node)?.refresh();
    const text = new Text();
    const metrics = node.metrics();
    describeNode(text, metrics, server);
    describeWork(text, workMonitorOf(node)?.survey());
    const news = describeMachine(text, metrics).filter((each) => !warned.has(each));
    for (const each of news) if (warned.size < MAX_WARNED) warned.add(each);
    if (news.length > 0 && warned.size < MAX_WARNED)
      warn(`/metrics omits some metrics of the state machine: ${news.join('; ')}`);
    describeServer(text, server);
    // Each socket would make its own copy of a string.
    return { status: 200, type: text.contentType, body: Buffer.from(await text.render()) };
  };
  // A scrape joins the rendering that has not begun yet, so it never gets figures from before its own arrival.
  let next: Promise<Reply> | null = null;
  let current: Promise<unknown> = Promise.resolve();
  const renderNext = async (): Promise<Reply> => {
    await current;
    await setImmediate();
    next = null;
    const reply = render();
    current = reply.then(ignore, ignore);
    return reply;
  };
  return {
    method: 'GET',
    path: '/metrics',
    right: 'metrics',
    handle: () => (next ??= renderNext()),
  };
}

const ignore = (): void => undefined;

/** Limits the warnings: a machine that keeps inventing names would otherwise fill the log, and memory. */
const MAX_WARNED = 100;
