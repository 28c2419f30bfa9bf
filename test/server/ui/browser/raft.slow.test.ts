// The Raft page and its terminal counterparts, through a partition, a pause and a crash.
import t from '../../../support/tap.ts';
import { TestCluster } from '../../../support/cluster/test-cluster.ts';
import { PROGRAM, type Running, start } from '../../../support/run-program.ts';
import { until } from '../../../support/until.ts';
import { TestBrowser } from '../support/browser.ts';
import { isolateLeader, push } from '../support/isolated-leader.ts';

const browser = await TestBrowser.start(t);

t.test('an uncommitted push is shown, and then overwritten', async (t) => {
  const cluster = await TestCluster.start(t, { proxied: true });
  const isolated = await isolateLeader(cluster);
  const other = cluster.nodes.find((node) => node !== isolated)!;
  const run = (...args: string[]): Running => {
    const running = start(process.execPath, [PROGRAM, ...args, '--addr', isolated.address]);
    t.teardown(() => running.child.kill());
    return running;
  };
  const prints = (running: Running, pattern: RegExp): Promise<boolean> =>
    until(
      () => `${pattern} in ${running.stdout()}${running.stderr()}`,
      () => pattern.test(running.stdout()),
    );
  // With this timeout, a request to the paused node stays pending for the rest of the test.
  const follow = run('log', '--follow', '--timeout', '1h');
  const watch = run('status', '--watch');
  const page = await browser?.open(`${isolated.url}/ui/`, { viewport: { width: 360, height: 700 } });
  const shows = async (selector: string, hasText: string | RegExp): Promise<void> =>
    page?.locator(selector, { hasText }).first().waitFor();
  await page?.getByRole('link', { name: 'Raft', exact: true }).click();

  for (const running of [follow, watch])
    for (const pattern of [/\dS .*push 1 30/, /push 1 40/, /voted for \d/]) await prints(running, pattern);
  await shows('.raft-entry.stored', /push 1 30.*stored.*will be overwritten/);
  await shows('.raft-entry.applied', 'push 1 40');

  cluster.heal();
  const truncation = new RegExp(`node ${isolated.id} truncated its log`);
  await prints(follow, truncation);
  await shows('#raft', truncation);

  other.freeze();
  await until('a push', () => push(isolated, '<img src=x>\x1b[2J'));
  await prints(follow, /push 1 "<img src=x>\\u001b\[2J".* applied on node/);
  await shows('.raft-entry', '<img src=x>');
  await prints(watch, /paused or not responding/);
  await shows('.raft-node', 'paused or not responding');

  await other.kill();
  await prints(follow, new RegExp(`node ${other.id}: down or unreachable`));
  await shows('.raft-node', 'down or unreachable');
  for (const running of [follow, watch]) {
    running.child.kill('SIGINT');
    const { code, stdout, stderr } = await running.finished;
    t.strictSame([code, stderr, stdout.includes('\x1b')], [0, '', false]);
  }
  if (page === undefined) return;
  t.equal(await page.locator('#raft img').count(), 0);
  t.ok(await page.evaluate('document.documentElement.scrollWidth <= innerWidth'), 'the page fits a phone');
  await isolated.kill();
  await shows('#raft .others a', 'Node');
  t.notOk((await page.locator('#raft .others a').allTextContents()).includes(`Node ${isolated.id}`));
  t.strictSame(browser!.faults, []);
});
