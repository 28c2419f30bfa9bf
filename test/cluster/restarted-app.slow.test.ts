// @shares-process
// The three replicas of a busy app are restarted with SIGTERM one by one, and then stopped together.
import t from '../support/tap.ts';
import { RaftNode } from '../../lib/built-in/node.ts';
import { Client } from '../../lib/client.ts';
import { modulePath } from '../support/module-path.ts';
import { type Running, start } from '../support/run-program.ts';
import { testDir } from '../support/test-dir.ts';
import { until } from '../support/until.ts';

t.test('no value is lost, repeated or reordered, and no outcome is unknown', async (t) => {
  const dataDir = testDir(t);
  const all: Running[] = [];
  t.teardown(() => all.forEach(({ child }) => child.kill('SIGKILL')));
  const startBusy = async (): Promise<Running> => {
    const app = start(process.execPath, [
      modulePath('test/cluster/support/stack-app.ts'),
      dataDir,
      `${all.length}`,
    ]);
    all.push(app);
    await until(
      () => `a replica to pop: ${app.stderr()}`,
      () => app.stdout().includes('popped'),
    );
    return app;
  };
  const stop = async (...apps: Running[]): Promise<void> => {
    const goals = apps.map((app) => app.stdout().length + 5000);
    for (const { child } of apps) child.stdin!.end('full speed\n');
    await until('full speed', () => apps.every((app, i) => app.stdout().length > goals[i]!));
    for (const { child } of apps) child.kill('SIGTERM');
    for (const { finished } of apps) t.match(await finished, { code: 0 });
  };
  for (const app of await Promise.all([1, 2, 3].map(startBusy))) await stop(app).then(startBusy);
  await stop(...all.slice(3));

  const printed = (word: string, apps = all): string[] =>
    apps.flatMap((app) => app.stdout().match(new RegExp(`(?<=^${word} ).*`, 'gm')) ?? []);
  t.strictSame([...new Set(printed('failed'))], ['CLOSED,not_applied']);
  const nodes = await Promise.all(
    [1, 2, 3].map(() => RaftNode.start({ autopilot: true, voters: 3, dataDir })),
  );
  t.teardown(() => Promise.all(nodes.map((node) => node.close())));
  const client = Client.local(nodes[0]!, { timeoutMs: 90_000 });
  const found = [...printed('popped'), ...(await client.stack<string>('work').range())];
  t.equal(found.length, printed('work').length);
  t.ok(
    found.sort().join() === printed('work').sort().join(),
    'each pushed value was popped once, or is left',
  );
  const kept = (await client.stack<string>('kept').range()).reverse();
  const numberOf = (value: string): number => Number(value.split(':')[1]);
  for (const [name, app] of all.entries()) {
    const inCallOrder = printed('kept', [app]).sort((a, b) => numberOf(a) - numberOf(b));
    t.ok(
      kept.filter((value) => value.startsWith(`${name}:`)).join() === inCallOrder.join(),
      `order of replica ${name}`,
    );
  }
});
