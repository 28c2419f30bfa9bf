import type { Test } from 'tap';
import type { RaftNode } from '../../../lib/built-in/node.ts';
import { startServer, type Server } from '../../../lib/server.ts';
import type { Overview } from '../../../lib/server/overview/overview.ts';
import { until } from '../../support/until.ts';
import { ask } from './http.ts';

export async function open(t: Test, node: RaftNode): Promise<Server> {
  const server = await startServer({ node, listen: { port: 0 } });
  t.teardown(() => server.close());
  return server;
}

/** Waits until the overview of a server is as `isSo` wants it. */
export async function untilOverview(
  { port }: Server,
  what: string,
  isSo: (overview: Overview) => boolean,
): Promise<Overview> {
  return until(what, async () => {
    const overview = JSON.parse((await ask(port, '/v1/overview')).text) as Overview;
    return isSo(overview) ? overview : null;
  });
}
