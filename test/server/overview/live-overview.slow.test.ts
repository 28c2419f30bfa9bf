// @shares-process
// The overview as a stream: /v1/live?show=overview.
import { once } from 'node:events';
import t from '../../support/tap.ts';
import { WebSocket } from 'ws';
import { startServer, type Server } from '../../../lib/server.ts';
import type { OverviewMessage } from '../../../lib/server/overview/overview.ts';
import { until } from '../../support/until.ts';
import { FAST_ELECTIONS, NodeCluster } from '../../support/cluster/node-cluster.ts';
import { ask } from '../support/http.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

/** Reads messages until one is as `isSo` wants it, and returns its text. */
async function told(socket: WebSocket, isSo: (message: OverviewMessage) => boolean): Promise<string> {
  for (;;) {
    const [data] = (await once(socket, 'message')) as [Buffer];
    if (isSo(JSON.parse(data.toString()) as OverviewMessage)) return data.toString();
  }
}

async function refusal(server: Server, query: string): Promise<number> {
  const socket = new WebSocket(`ws://${server.address}/v1/live?${query}`);
  socket.on('error', () => undefined);
  const [, response] = (await once(socket, 'unexpected-response')) as [unknown, { statusCode: number }];
  socket.terminate();
  return response.statusCode;
}

t.test('all watchers get the same bytes, and learn of the next leader', async (t) => {
  const cluster = await NodeCluster.start(t, 3);
  const leader = await cluster.leader();
  const node = cluster.nodes.find((each) => each !== leader)!;
  const server = await startServer({ node, listen: { port: 0 } });
  t.teardown(() => server.close());
  const open = (): WebSocket => new WebSocket(`ws://${server.address}/v1/live?show=overview`);
  const watchers = [open(), open(), open()];
  t.teardown(() => watchers.forEach((watcher) => watcher.terminate()));
  await Promise.all(watchers.map((watcher) => told(watcher, ({ overview }) => overview.node === node.id)));
  const later = ({ overview }: OverviewMessage): boolean => overview.clients.plain === watchers.length;
  const texts = await Promise.all(watchers.map((watcher) => told(watcher, later)));
  t.equal(new Set(texts).size, 1);
  t.ok('writes' in (JSON.parse(texts[0]!) as OverviewMessage).newest.figures);

  await cluster.stop(leader.id);
  const next = ({ overview }: OverviewMessage): boolean =>
    overview.cluster.leader !== null && overview.cluster.leader !== leader.id;
  t.ok(await told(watchers[0]!, next));
  t.equal(await refusal(server, 'show=everything'), 400);
});

t.test('the overview does not wake an idle cluster', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { ...FAST_ELECTIONS, restMs: 200 });
  const leader = await cluster.settled();
  const server = await startServer({ node: leader, listen: { port: 0 } });
  t.teardown(() => server.close());
  /** Who has woken the leader. A node does so automatically, too, when its disk or process stands still. */
  const wakes: string[] = [];
  const wakeLeader = leader[INTERNALS].core.wakeLeader.bind(leader[INTERNALS].core);
  leader[INTERNALS].core.wakeLeader = () => {
    wakes.push(new Error('woken').stack!);
    wakeLeader();
  };
  const look = async (...paths: string[]): Promise<void> => {
    await until('the leader to be silent', () => leader[INTERNALS].core.quiescent);
    for (const path of paths) t.equal((await ask(server.port, path)).status, 200);
  };
  await look('/v1/overview', '/v1/overview/history', '/v1/overview');
  t.strictSame(
    wakes.filter((stack) => /overview-?feed|make-?overview/i.test(stack)),
    [],
  );
  await look('/v1/members');
  t.ok(
    wakes.some((stack) => /admin/i.test(stack)),
    'other queries do',
  );
});
