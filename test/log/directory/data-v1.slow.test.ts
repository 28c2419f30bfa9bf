// Directories and a backup that an earlier version wrote, as they are in the repository: they open, serve what was in
// them, and remember what ran once.
import { cpSync, readFileSync } from 'node:fs';
import path from 'node:path';
import t, { type Test } from '../../support/tap.ts';
import { inspectDirectory } from '../../../lib/log/directory/inspect-directory.ts';
import { NodeDisk } from '../../../lib/log/disk/node-disk.ts';
import { Status } from '../../../protocol/constants.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { cordwood } from '../../support/run-program.ts';
import { freePorts } from '../../support/free-ports.ts';
import { until } from '../../support/until.ts';
import { Caller } from '../../node/support/caller.ts';
import { openFixture, repeat, STACKS, startFixture } from '../support/data-story.ts';
import { root } from '../../support/root.ts';
import { testDir } from '../../support/test-dir.ts';

const FIXTURE = path.join(root, 'test', 'fixtures', 'data-v1');
const SESSION = Number(readFileSync(path.join(FIXTURE, 'session'), 'utf8'));

async function check(t: Test, dir: string): Promise<void> {
  const [port] = await freePorts(1);
  const node = await startFixture(dir, `127.0.0.1:${port}`);
  try {
    const caller = new Caller(node);
    const listed = await caller.query(StackOp.list, '');
    t.strictSame(
      new Map(listed.value as [string, number][]),
      new Map(
        Object.entries(STACKS).map(([name, values]) => [name, name.startsWith('a name') ? 1 : values.length]),
      ),
    );
    t.strictSame(await repeat(caller, SESSION), [Status.ok, 2, Status.ok, 3], 'the answers of then');
    for (const [name, values] of Object.entries(STACKS)) {
      for (const value of values.toReversed()) {
        const popped = await caller.command(StackOp.pop, name);
        t.strictSame(popped, { status: Status.ok, value }, name);
      }
      t.strictSame(
        (await caller.command(StackOp.pop, name)).status,
        Status.empty,
        `${name} has nothing else`,
      );
    }
    t.strictSame((await caller.command(StackOp.push, 'new', 1)).status, Status.ok);
  } finally {
    await node.close();
  }
}

for (const variant of ['clean', 'killed']) {
  t.test(`a directory of version 1 can be opened: ${variant}`, async (t) => {
    const dir = path.join(testDir(t), 'data');
    cpSync(path.join(FIXTURE, variant), dir, { recursive: true });
    const report = inspectDirectory(new NodeDisk(), dir);
    t.strictSame(report.problems, []);
    t.equal(report.log.clean, variant === 'clean');
    t.ok(report.snapshots.length === 1 && report.log.lastIndex > report.snapshots[0]!.snapshot!.meta.index);
    await check(t, dir);
    t.strictSame(inspectDirectory(new NodeDisk(), dir).problems, []);
  });
}

t.test(
  'a log whose sessions are numbered from 1 is refused, and not read without its sessions',
  async (t) => {
    const dir = path.join(testDir(t), 'data');
    cpSync(path.join(FIXTURE, 'young'), dir, { recursive: true });
    const [port] = await freePorts(1);
    const node = await openFixture(dir, `127.0.0.1:${port}`);
    await until('the node to stop', () => node.failure !== null);
    t.match(node.failure, { code: 'INCOMPATIBLE_VERSION' });
    await node.close();
    t.strictSame(inspectDirectory(new NodeDisk(), dir).problems, []);
  },
);

t.test('a backup of version 1 can be restored', async (t) => {
  const dir = path.join(testDir(t), 'data');
  const file = path.join(FIXTURE, 'stacks.backup');
  const made = await cordwood(['restore', file, '--data', dir, '--id', '1', '--cluster', '127.0.0.1:12379']);
  t.equal(made.code, 0, made.stderr);
  await check(t, dir);
});
