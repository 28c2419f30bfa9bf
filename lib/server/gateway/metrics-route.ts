import { createRequire } from 'node:module';
import { setImmediate } from 'node:timers/promises';
import type { Requests } from '../../node/api/requests.ts';
import { loadOnce } from '../load-once.ts';
import { describeDoor, describeMachine, describeNode } from '../metrics/describe-metrics.ts';
import { errorReply } from '../http/http-reply.ts';
import type { Route } from '../http/http-routes.ts';
import type { DoorCounts } from '../metrics/door-counts.ts';

export const loadPrometheus: () => Promise<typeof import('../metrics/prometheus-text.ts')> = loadOnce(
  async () => {
    loadHalfOfPromClient();
    await setImmediate();
    return import('../metrics/prometheus-text.ts');
  },
);

/**
 * `prom-client` has fifty files, which are loaded in one step. The half of them that is a separate package can be
 * loaded before.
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
export function metricsRoute(node: Requests, door: DoorCounts, warn: (message: string) => void): Route {
  const warned = new Set<string>();
  return {
    method: 'GET',
    path: '/metrics',
    right: 'metrics',
    handle: async () => {
      if (node.metrics === undefined) return errorReply(400, 'UNSUPPORTED', 'this node has no metrics');
      const { PrometheusText: Text } = await loadPrometheus();
      const text = new Text();
      const metrics = node.metrics();
      describeNode(text, metrics);
      const news = describeMachine(text, metrics).filter((each) => !warned.has(each));
      for (const each of news) if (warned.size < MAX_WARNED) warned.add(each);
      if (news.length > 0 && warned.size < MAX_WARNED)
        warn(`/metrics omits some metrics of the state machine: ${news.join('; ')}`);
      describeDoor(text, door);
      return { status: 200, type: text.contentType, body: await text.render() };
    },
  };
}

/** Limits the warnings: a machine that keeps inventing names would otherwise fill the log, and memory. */
const MAX_WARNED = 100;
