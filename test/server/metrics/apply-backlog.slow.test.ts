// Where an operator sees a node's apply backlog. test/sim/backlog checks the estimate itself.
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import t from '../../support/tap.ts';
import { ApplyBacklog } from '../../../lib/node/3-apply-writes/apply/apply-backlog.ts';
import type { Overview } from '../../../lib/server/overview/overview.ts';
import { run } from '../../bin/support/run-command.ts';
import { root } from '../../support/root.ts';
import { ask } from '../support/http.ts';
import { untilOverview } from '../support/overview.ts';
import { serveOneNode } from '../support/serve-one-node.ts';

// The page builds its links from the browser's address.
Object.assign(globalThis, { location: new URL('http://127.0.0.1/') });
const { nodesView } = (await import(pathToFileURL(path.join(root, 'lib/server/ui/page/nodes.js')).href)) as {
  nodesView: (overview: Overview, change: null) => unknown;
};

t.test('the status command, the metrics and the dashboard show a backlog until it is gone', async (t) => {
  const { port, server } = await serveOneNode(t);
  const show = async (backlogMs: number): Promise<(string | undefined)[]> => {
    Object.defineProperty(ApplyBacklog.prototype, 'ms', { get: () => backlogMs });
    const overview = await untilOverview(
      server,
      'the backlog',
      ({ nodes }) => (nodes[0]?.backlogMs ?? 0) === backlogMs,
    );
    return [
      (await run(['status', '--addr', `127.0.0.1:${port}`])).stderr,
      /^cordwood_apply_backlog_seconds (.*)$/m.exec((await ask(port, '/metrics')).text)?.[1],
      /needs [^"]* to catch up/.exec(JSON.stringify(nodesView(overview, null)))?.[0],
    ];
  };
  t.strictSame(await show(23_000), [
    'cordwood: node 1 is behind: it needs about 23 s to apply the committed entries\n',
    '23',
    'needs 23 s to catch up',
  ]);
  t.strictSame(await show(0), ['', '0', undefined]);
});
