import { spawn, spawnSync } from 'node:child_process';
import cluster from 'node:cluster';
import { once } from 'node:events';
import fs from 'node:fs';
import { createInterface } from 'node:readline';
import path from 'node:path';
import t from '../../support/tap.ts';
import { DataDirectory } from '../../../lib/log/directory/data-directory.ts';
import { lockDirectory } from '../../../lib/log/directory-lock/directory-lock.ts';
import { claimAlone } from '../../../lib/log/directory-lock/lock-claim.ts';
import { listenAlone } from '../../../lib/log/directory-lock/live-socket.ts';
import { until } from '../../support/until.ts';
import type { Ending } from '../../support/ending.ts';
import { testDir } from '../../support/test-dir.ts';
import { modulePath } from '../../support/module-path.ts';

const HOLDER = modulePath('test/log/support/hold-lock.ts');
const onLinux = process.platform === 'linux';
const hasFlock = spawnSync('flock', ['--version']).status === 0;
const canUnshare = onLinux && spawnSync('unshare', ['-n', '-m', 'true']).status === 0;
const needsNamespaces = canUnshare ? false : 'namespaces need Linux and root';

interface Holder {
  /** `held`, or why not. */
  readonly said: string;
  kill(): Promise<void>;
}

/** Another process that tries to take the lock. `within`: a command that it is started by. */
async function hold(t: Ending, args: readonly string[], within: readonly string[] = []): Promise<Holder> {
  const [command = '', ...rest] = [...within, process.execPath, HOLDER, ...args];
  const child = spawn(command, rest, { stdio: ['pipe', 'pipe', 'inherit'] });
  const kill = async (): Promise<void> => {
    if (child.exitCode !== null || child.signalCode !== null) return;
    child.kill('SIGKILL');
    await once(child, 'exit');
  };
  t.teardown(kill);
  const [said] = (await once(createInterface(child.stdout), 'line')) as [string];
  return { said, kill };
}

t.test('one process holds a directory until it ends, in whatever way', async (t) => {
  const dir = testDir(t);
  const first = await hold(t, [dir]);
  t.equal(first.said, 'held');
  await t.rejects(lockDirectory(dir), {
    code: 'DIRECTORY_LOCKED',
    message: /in use by process \d+: stop it first$/,
  });
  await t.rejects(lockDirectory(dir, true), { code: 'DIRECTORY_LOCKED' });
  await first.kill();
  const lock = await lockDirectory(dir);
  t.equal(lock.remark, null);
  t.equal(fs.readFileSync(`${dir}/LOCK`, 'utf8').split('\n')[0], String(process.pid));
  await t.rejects(lockDirectory(dir), { code: 'DIRECTORY_LOCKED', message: /in use by this process/ });
  t.match((await hold(t, [dir])).said, /in use by process/);
  await lock.release();
  await lock.release();
  t.strictSame(fs.readdirSync(dir), [], 'and nothing is left, of the killed one neither');
});

t.test(
  'processes in separate networks and containers see each other’s locks',
  { skip: needsNamespaces },
  async (t) => {
    const dir = testDir(t);
    const first = await hold(t, [dir], ['unshare', '-n', '-p', '-f', '--mount-proc', '--kill-child']);
    t.equal(first.said, 'held');
    await t.rejects(lockDirectory(dir), { code: 'DIRECTORY_LOCKED' });
    t.match((await hold(t, [dir], ['unshare', '-n'])).said, /in use/);
    await first.kill();
    await until('the lock of the killed container to be free', async () => {
      const { said, kill } = await hold(t, [dir], ['unshare', '-n']);
      await kill();
      return said === 'held';
    });
  },
);

t.test('if many processes find the lock of a dead one, only one gets the directory', async (t) => {
  const dir = testDir(t);
  const { kill } = await hold(t, [dir]);
  await kill();
  const stale = fs.readdirSync(dir).find((name) => name.startsWith('LOCK.'))!;
  for (let round = 0; round < 8; round++) {
    const tries = await Promise.allSettled(Array.from({ length: 8 }, () => claimAlone(dir)));
    const won = tries.flatMap((each) => (each.status === 'fulfilled' ? [each.value] : []));
    t.equal(won.length, 1, `round ${round}`);
    t.strictSame(
      fs.readdirSync(dir).filter((name) => name !== 'LOCK'),
      [won[0]!.name],
    );
    // As a process leaves it that dies.
    fs.renameSync(`${dir}/${won[0]!.name}`, `${dir}/${stale}`);
    await won[0]!.withdraw();
  }
});

t.test('without sockets, a locked file or the process id serves as the lock', async (t) => {
  for (const kind of hasFlock ? ['flock', 'process'] : ['process']) {
    const dir = testDir(t);
    const first = await hold(t, [dir, kind]);
    t.equal(first.said, 'held');
    t.ok(fs.statSync(`${dir}/${fs.readdirSync(dir)[0]!}`).isFile());
    await t.rejects(
      lockDirectory(dir),
      { code: 'DIRECTORY_LOCKED', message: /in use by process \d+: stop it first$/ },
      kind,
    );
    await first.kill();
    await (await lockDirectory(dir)).release();
    t.strictSame(fs.readdirSync(dir), [], kind);
  }
});

t.test('a process that cannot be checked keeps the directory until its file is removed', async (t) => {
  const elsewhere = { pid: 7, started: '1', host: 'elsewhere', boot: 'b', namespace: 'n', locked: false };
  const name = `LOCK.7.${'0'.repeat(20)}`;
  const dir = testDir(t, { [name]: JSON.stringify(elsewhere) });
  fs.chmodSync(`${dir}/${name}`, 0o744);
  const message = new RegExp(`process 7; if that process has exited, remove .*${name}$`);
  await t.rejects(lockDirectory(dir), { code: 'DIRECTORY_LOCKED', message });
  fs.rmSync(`${dir}/${name}`);
  await (await lockDirectory(dir)).release();
});

t.test('the abstract socket alone is a lock, as on a full disk', { skip: !onLinux }, async (t) => {
  const dir = testDir(t);
  const { dev, ino } = fs.statSync(dir, { bigint: true });
  const name = `\0cordwood-data:${dev.toString()}:${ino.toString()}`.padEnd(108, '\0');
  const lock = await lockDirectory(dir);
  await t.rejects(listenAlone(name), { code: 'EADDRINUSE' });
  await lock.release();
  const other = await listenAlone(name);
  t.teardown(() => other.close());
  fs.writeFileSync(`${dir}/LOCK`, '4711\n');
  await t.rejects(lockDirectory(dir), { code: 'DIRECTORY_LOCKED', message: /process 4711/ });
});

t.test(
  'a directory that a killed node of 0.1.0 has left with only its process id can be locked',
  async (t) => {
    const dir = testDir(t, { LOCK: '999999999\n', log: { '1.log': '' } });
    const lock = await lockDirectory(dir);
    t.equal(fs.readFileSync(`${dir}/LOCK`, 'utf8').split('\n')[0], String(process.pid));
    await lock.release();
  },
);

t.test('the lock belongs to the directory, and not to its path', async (t) => {
  const base = testDir(t, { ['long'.repeat(40)]: { data: {} } });
  const dir = path.join(base, 'long'.repeat(40), 'data');
  const lock = await lockDirectory(dir);
  fs.symlinkSync(dir, `${base}/link`);
  await t.rejects(lockDirectory(`${base}/link`), { code: 'DIRECTORY_LOCKED' }, 'another path to it');

  spawnSync('cp', ['-a', dir, `${base}/copy`]);
  t.ok(fs.readdirSync(`${base}/copy`).length > 1, 'the copy has the socket, too');
  await (await lockDirectory(`${base}/copy`)).release();
  t.strictSame(fs.readdirSync(`${base}/copy`), [], 'and nobody listens to it');

  fs.renameSync(dir, `${base}/moved`);
  await t.rejects(lockDirectory(`${base}/moved`), { code: 'DIRECTORY_LOCKED' }, 'where it was moved');
  fs.mkdirSync(dir);
  const next = await lockDirectory(dir);
  await lock.release();
  t.ok(fs.existsSync(`${dir}/LOCK`), 'what is now at the old path is left alone');
  await next.release();
  await (await lockDirectory(`${base}/moved`)).release();
});

t.test(
  'a directory without write access can be inspected while no process uses it',
  { skip: needsNamespaces },
  async (t) => {
    const dir = testDir(t, { data: {}, seen: {} });
    const [data, seen] = [`${dir}/data`, `${dir}/seen`];
    const otherNetwork = ['unshare', '-n'];
    t.equal(spawnSync('mount', ['--bind', data, seen]).status, 0);
    try {
      t.equal(spawnSync('mount', ['-o', 'remount,ro,bind', seen]).status, 0);
      const look = await lockDirectory(seen, true);
      await look.confirm();
      const node = await hold(t, [data], otherNetwork);
      t.equal(node.said, 'held', 'it cannot know');
      await t.rejects(look.confirm(), { code: 'DIRECTORY_LOCKED' });
      await look.release();
      await t.rejects(lockDirectory(seen, true), { code: 'DIRECTORY_LOCKED' });
      await node.kill();
      await (await lockDirectory(seen, true)).release();
      await t.rejects(lockDirectory(seen), { code: 'EROFS' }, 'a node needs to write');
    } finally {
      spawnSync('umount', [seen]);
    }
  },
);

t.test('a lock note that cannot be removed, as on a read-only disk, does not prevent closing', async (t) => {
  const dir = testDir(t);
  const lock = await lockDirectory(dir);
  fs.rmSync(`${dir}/LOCK`);
  fs.mkdirSync(`${dir}/LOCK`);
  await lock.release();
  fs.rmdirSync(`${dir}/LOCK`);
  await (await lockDirectory(dir)).release();
});

t.test('workers of node:cluster count as separate processes', async (t) => {
  const dir = testDir(t);
  cluster.setupPrimary({ exec: HOLDER, args: [dir], silent: true });
  const said = await Promise.all(
    [1, 2, 3].map(async () => {
      const worker = cluster.fork();
      t.teardown(() => worker.process.kill('SIGKILL'));
      const [line] = (await once(createInterface(worker.process.stdout!), 'line')) as [string];
      return line;
    }),
  );
  t.equal(said.filter((line) => line === 'held').length, 1, said.join('; '));
});

t.test('a node notices that its directory is gone, and restores a removed lock', async (t) => {
  const dir = testDir(t);
  const open = (name: string): Promise<DataDirectory> =>
    DataDirectory.open({ path: `${dir}/${name}`, clusterId: 'wood', nodeId: 1, members: [] });
  const lost: string[] = [];
  const [moved, replaced, unlocked] = await Promise.all(['moved', 'replaced', 'unlocked'].map(open));
  for (const each of [moved!, replaced!, unlocked!]) {
    each.watch(({ code }) => lost.push(`${path.basename(each.path)} ${code}`));
    t.teardown(() => each.close());
  }
  fs.renameSync(moved!.path, `${dir}/elsewhere`);
  fs.renameSync(replaced!.path, `${dir}/earlier`);
  await (await open('replaced')).close();
  const locks = (): string[] => fs.readdirSync(unlocked!.path).filter((name) => name.startsWith('LOCK.'));
  for (const name of locks()) fs.rmSync(`${unlocked!.path}/${name}`);
  await until('the two to be noticed', () => lost.length === 2 && locks().length === 1);
  t.strictSame(lost.sort(), ['moved LOG_FAILED', 'replaced LOG_FAILED']);
  await t.rejects(claimAlone(unlocked!.path), 'it is locked again');
});

t.test(
  'a lock that is released while it is renewed closes each file once',
  { skip: !onLinux || !hasFlock },
  async (t) => {
    const directory = testDir(t);
    const { statfsSync } = fs;
    t.teardown(() => (fs.statfsSync = statfsSync));
    // NFS, where the claim is an open file.
    fs.statfsSync = (() => ({ type: 0x6969 })) as unknown as typeof statfsSync;
    const lock = await lockDirectory(directory);
    t.match(lock.remark?.text, /flock/);
    for (const name of fs.readdirSync(directory)) fs.rmSync(path.join(directory, name));
    await t.resolves(Promise.all([lock.renew(), lock.release()]));
    t.strictSame(fs.readdirSync(directory), []);
  },
);
