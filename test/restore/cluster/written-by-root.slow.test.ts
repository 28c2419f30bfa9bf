// Commands that root runs on the data of a service user.
import {
  chmodSync,
  chownSync,
  copyFileSync,
  lchownSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  writeFileSync,
} from 'node:fs';
import { setEnvironmentData } from 'node:worker_threads';
import t from '../../support/tap.ts';
import { Client, collection, defineMachine, RaftNode } from '../../../lib/index.ts';
import { DirectoryStore } from '../../../lib/backup/stores/directory-store.ts';
import { writeAsOwner } from '../../../lib/log/disk/ownership.ts';
import { AuditLog } from '../../../lib/server/audit/audit-log.ts';
import { freePortRange, freePorts } from '../../support/free-ports.ts';
import { start } from '../../support/run-program.ts';
import { testDir } from '../../support/test-dir.ts';
import { PATIENCE_MS, until } from '../../support/until.ts';
import { PROGRAM, run } from '../../bin/support/run-command.ts';

const skip = process.geteuid?.() !== 0 && 'this needs root';
const SERVICE = 65_534;
const base = testDir(t);
const [port, peerPort] = await freePorts(2);
const cluster = `127.0.0.1:${peerPort}`;
/** The first test writes it. */
const continuous = `${base}/state/backups/continuous`;

/** Only root can read it. */
const backup = `${base}/stacks.backup`;
copyFileSync('test/fixtures/data-v1/stacks.backup', backup);
chmodSync(backup, 0o600);

function directoryOf(user: number, name: string): string {
  mkdirSync(`${base}/${name}`, { mode: 0o700 });
  chownSync(`${base}/${name}`, user, user);
  return `${base}/${name}`;
}

/** Returns each `user:group` that owns something below a directory, with an example unless there is only one. */
function ownersBelow(directory: string): string[] {
  const owners = new Map<string, string>();
  for (const name of readdirSync(directory, { recursive: true, encoding: 'utf8' })) {
    const status = lstatSync(`${directory}/${name}`);
    // Every user may connect to the socket of a lock, and the directory's owner may remove it.
    if (!status.isSocket()) owners.set(`${status.uid}:${status.gid}`, name);
  }
  return owners.size === 1 ? [...owners.keys()] : [...owners].map((entry) => entry.join(' '));
}

async function succeeds(...args: string[]): Promise<void> {
  const { code, stderr } = await run(args);
  if (code !== 0) throw new Error(stderr);
}

t.test('restore, start and recover write as the owner of the directory above', { skip }, async (t) => {
  const state = directoryOf(SERVICE, 'state');
  const check = (what: string): unknown => t.strictSame(ownersBelow(state), [`${SERVICE}:${SERVICE}`], what);
  const place = ['--cluster', cluster, '--id', '1'];
  await succeeds('restore', backup, ...place, '--data', `${state}/new/node`);
  check('restore');
  mkdirSync(`${state}/prepared`);
  await succeeds('restore', backup, ...place, '--data', `${state}/prepared`);
  check('restore into an empty directory of root');

  const args = ['start', ...place, '--port', `${port}`, '--data', `${state}/new/node`];
  const files = ['--backup-to', continuous, '--audit', `${state}/audit.log`];
  const node = start(process.execPath, [PROGRAM, ...args, ...files]);
  t.teardown(() => node.child.kill('SIGKILL') && node.finished);
  await until('the node is ready', () =>
    fetch(`http://127.0.0.1:${port}/readyz`).then(
      ({ ok }) => ok,
      () => false,
    ),
  );
  await using client = await Client.connect({ addresses: [`127.0.0.1:${port}`], timeoutMs: PATIENCE_MS });
  await client.stack('woodpile').push('birch');
  await until('the backup', async () => (await run(['inspect', continuous])).code === 0);
  await client.close();
  node.child.kill('SIGTERM');
  const { stdout, stderr } = await node.finished;
  check('start, with its audit log and its backup');
  t.ok(readdirSync(state).includes('audit.log'));
  t.match(stdout + stderr, `runs as root, and gives the files in its data directory to user ${SERVICE}`);

  await succeeds(
    'recover',
    `${state}/new/node`,
    ...place,
    '--data',
    `${state}/recovered`,
    '--force',
    '--yes',
  );
  check('recover');
  await succeeds('restore', continuous, '--voters', '2', '--data', `${state}/new-replicas`);
  await succeeds('restore', continuous, '--voters', '2', '--data', `${state}/new-replicas`);
  check('restore of replicas, which moves the old slots aside');
});

t.test('so does local up', { skip }, async (t) => {
  const state = directoryOf(SERVICE, 'local');
  const basePort = `${(await freePortRange(10)) + 1}`;
  const args = ['local', 'up', '--nodes', '1', '--base-port', basePort, '--data', `${state}/cluster`];
  const up = start(process.execPath, [PROGRAM, ...args]);
  t.teardown(() => up.child.kill('SIGINT') && up.finished);
  await until(
    () => up.stdout() + up.stderr(),
    () => up.stdout().includes('Ctrl-C stops all nodes'),
  );
  t.ok(readdirSync(`${state}/cluster`).includes('cluster.json'));
  t.strictSame(ownersBelow(state), [`${SERVICE}:${SERVICE}`]);
});

t.test('so does settle', { skip }, async (t) => {
  const state = directoryOf(SERVICE, 'settled');
  const machine = () =>
    defineMachine({ name: 'notes', collections: { notes: collection() }, commands: { note() {} } });
  const peers = (await freePorts(2)).map((free) => `127.0.0.1:${free}`);
  const nodes = await Promise.all(
    [1, 2].map((id) => RaftNode.start({ id, cluster: peers, dataDir: `${state}/${id}`, machine: machine() })),
  );
  await Client.local(nodes[0]!, { timeoutMs: PATIENCE_MS }).send(['note']);
  await Promise.all(nodes.map((node) => node.ready({ timeoutMs: PATIENCE_MS })));
  await Promise.all(nodes.map((node) => node.close()));
  const files = (): string[] => readdirSync(state, { recursive: true, encoding: 'utf8' });
  const before = files();
  for (const name of before) lchownSync(`${state}/${name}`, SERVICE, SERVICE);
  await succeeds('settle', '--keep', '1', `${state}/1`, `${state}/2`);
  t.ok(
    files().some((name) => !before.includes(name)),
    'it has created a file',
  );
  t.strictSame(ownersBelow(state), [`${SERVICE}:${SERVICE}`]);
});

t.test('so do concurrent writes to a backup, and the rotation of the audit log', { skip }, async (t) => {
  writeAsOwner();
  t.teardown(() => setEnvironmentData('cordwood.writesAsOwner', false));
  const [service, root] = [directoryOf(SERVICE, 'outputs'), directoryOf(0, 'outputs-of-root')];
  for (const state of [service, root]) {
    const store = new DirectoryStore(`${state}/a/backup`);
    await Promise.all(
      Array.from({ length: 20 }, (_, n) => store.put(`histories/${n % 3}/${n}/x`, Buffer.of(n))),
    );
    const audit = new AuditLog({
      path: `${state}/audit`,
      node: 1,
      writes: false,
      strict: false,
      maxFileBytes: 1,
    });
    await until('the rotation', () => {
      audit.record({ actor: null, action: 'start', outcome: 'ok' });
      return readdirSync(state).includes('audit.1');
    });
    await audit.close();
  }
  t.strictSame(ownersBelow(service), [`${SERVICE}:${SERVICE}`]);
  t.strictSame(ownersBelow(root), ['0:0']);
});

t.test('an audit log that exists keeps its owner', { skip }, async (t) => {
  writeAsOwner();
  t.teardown(() => setEnvironmentData('cordwood.writesAsOwner', false));
  const path = `${directoryOf(SERVICE, 'logs')}/audit`;
  writeFileSync(path, '');
  chownSync(path, 0, 4);
  const audit = new AuditLog({ path, node: 1, writes: false, strict: false, maxFileBytes: 1 << 20 });
  audit.record({ actor: null, action: 'start', outcome: 'ok' });
  await audit.close();
  t.match(readFileSync(path, 'utf8'), 'start');
  t.strictSame(ownersBelow(`${base}/logs`), ['0:4']);
});

t.test("below root's own directory, the files stay root's", { skip }, async (t) => {
  mkdirSync(`${directoryOf(SERVICE, 'home')}/of-root`);
  await succeeds('restore', backup, '--cluster', cluster, '--data', `${base}/home/of-root/data`);
  t.strictSame(ownersBelow(`${base}/home`), ['0:0']);
});

t.test(
  'a node that waits for a restore outlasts a directory that it cannot open yet',
  { skip },
  async (t) => {
    const state = directoryOf(SERVICE, 'waiting');
    const warnings: string[] = [];
    const stop = new AbortController();
    const warn = (_fields: unknown, text?: string): void => void warnings.push(text ?? '');
    const starting = RaftNode.start({
      id: 1,
      cluster: [cluster],
      dataDir: `${state}/node`,
      backupTo: { url: continuous, waitForRestore: true },
      joinSignal: stop.signal,
      logger: { debug() {}, info() {}, warn, error: warn },
    });
    const outcome = t.rejects(starting, { code: 'ABORTED' });
    await until('the node waits', () => warnings.some((text) => text.includes('this node waits')));
    mkdirSync(`${state}/node`, { mode: 0o700 });
    process.seteuid!(SERVICE);
    try {
      await until('the warning', () => warnings.some((text) => /this node waits.*EACCES/.test(text)));
    } finally {
      process.seteuid!(0);
      stop.abort();
    }
    await outcome;
  },
);
