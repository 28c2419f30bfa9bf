// @shares-process
import path from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import t from '../../support/tap.ts';
import { root } from '../../support/root.ts';

interface Report {
  readonly id: number;
  readonly lastIndex: number;
}

const file = pathToFileURL(path.join(root, 'lib/server/ui/page/raft/log-poller.js')).href;
const { LogPoller } = (await import(file)) as {
  LogPoller: new (load: (id: number) => Promise<Report>) => {
    poll(own: Report, members: number[]): Promise<Report[]>;
  };
};

/** A busy cluster: every report has a longer log than the report before it. */
class BusyCluster {
  leader = 1;
  term = 1;
  #lastIndex = 0;

  report(id: number): Report & { state: string; role: string; term: number } {
    const role = id === this.leader ? 'leader' : 'follower';
    return { id, state: 'up', role, term: this.term, lastIndex: ++this.#lastIndex };
  }
}

const longest = (reports: Report[]): number =>
  reports.reduce((a, b) => (b.lastIndex > a.lastIndex ? b : a)).id;

t.test('the Raft page shows no follower ahead of its leader', async (t) => {
  const cluster = new BusyCluster();
  const poller = new LogPoller(async (id) => cluster.report(id));
  for (const leader of [1, 1, 2, 2, 3, 2, 1]) {
    if (leader !== cluster.leader) cluster.term++;
    cluster.leader = leader;
    t.equal(longest(await poller.poll(cluster.report(1), [1, 2, 3])), leader);
  }
});

t.test("a follower's late reply is kept for the next poll", async (t) => {
  const cluster = new BusyCluster();
  let resume = (): void => undefined;
  const poller = new LogPoller(async (id) => {
    if (id === 2) await new Promise<void>((resolve) => (resume = resolve));
    const report = cluster.report(id);
    // The follower responds while the leader's reply is in transit.
    if (id === 1) resume();
    await setImmediate();
    await (id === 1 ? setImmediate() : undefined);
    return report;
  });
  t.match(await poller.poll(cluster.report(1), [1, 2]), [{ state: 'up' }, { state: 'silent' }]);
  const next = await poller.poll(cluster.report(1), [1, 2]);
  t.match(next, [{ state: 'up' }, { state: 'up' }]);
  t.equal(longest(next), 1);
});
