// Three nodes and a fourth machine that has nothing but their addresses, each in a network namespace of its own.
import { rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { nodeCertificates } from '../../bench/support/node-certificates.ts';
import { newToken } from '../../lib/server/access/identities.ts';
import { PROGRAM, type Finished, type Running, run, start } from '../support/run-program.ts';
import { pause, until } from '../support/until.ts';
import { NetworkHosts } from '../support/network-hosts.ts';
import type { Told } from './support/stranger-process.ts';
import { testDir } from '../support/test-dir.ts';
import { modulePath } from '../support/module-path.ts';

const IDS = [1, 2, 3];
const STRANGER = 4;
const STRANGER_PROGRAM = modulePath('test/cluster/support/stranger-process.ts');

/** A program that prints the metrics of `host:port`. The certificate is for another address. */
const GET_METRICS = `
  const [address, token] = process.argv.slice(1);
  const options = { rejectUnauthorized: false, headers: { authorization: 'Bearer ' + token } };
  require('node:https').get('https://' + address + '/metrics', options, (answer) => answer.pipe(process.stdout));
`;

let hosts: NetworkHosts;
try {
  hosts = NetworkHosts.open(t, STRANGER);
} catch (error) {
  // .ci/run sets it where namespaces can be made.
  if (process.env['NEEDS_NAMESPACES'] === '1') throw error;
  const why = (error as { stderr?: Buffer }).stderr?.toString().trim() ?? (error as Error).message;
  t.plan(0, `network namespaces cannot be made here (this takes root on Linux, and the program ip): ${why}`);
  process.exit();
}

const dir = testDir(t);
const certs = nodeCertificates(dir, IDS.length);
const { token, digest } = newToken('ops');
const tokenFile = path.join(dir, 'ops.token');
writeFileSync(tokenFile, token);
const auth = path.join(dir, 'auth.json');
const rights = ['metrics', 'read', 'write', 'backup', 'admin'];
writeFileSync(auth, JSON.stringify({ users: { ops: { tokens: [digest], rights } } }));
const clients = IDS.map((id) => `${hosts.addressOf(id)}:12380`);
const peers = IDS.map((id) => `${hosts.addressOf(id)}:12379`);

const cordwoodOn = (id: number, ...args: string[]): Running =>
  start(...hosts.on(id, process.execPath, [PROGRAM, ...args]));
/** Runs a command of somebody who may use the cluster, on the machine of node 1. */
const command = async (...args: string[]): Promise<Finished> => {
  const known = [
    '--addr',
    clients.join(','),
    '--ca',
    path.join(certs(1), 'ca.crt'),
    '--token-file',
    tokenFile,
  ];
  const { child, finished } = cordwoodOn(1, ...args, ...known);
  child.stdin!.end();
  return finished;
};

const nodes = IDS.map((id) =>
  cordwoodOn(
    id,
    ...['--id', String(id), '--cluster', peers.join(','), '--data', path.join(dir, `data-${id}`)],
    ...['--host', hosts.addressOf(id), '--port', '12380', '--certs', certs(id), '--auth', auth],
    ...['--tls', 'require', '--peer-tls', 'require'],
  ),
);
t.teardown(async () => {
  if (!t.passing()) for (const node of nodes) t.comment(node.stderr());
  for (const { child } of nodes) child.kill('SIGTERM');
  await Promise.all(nodes.map(({ finished }) => finished));
  rmSync(dir, { recursive: true, force: true });
});

interface Status {
  readonly nodes: readonly {
    readonly status: { readonly term: number; readonly leader: number | null } | null;
  }[];
}

/** The term that all nodes agree on. */
async function agreedTerm(): Promise<number | null> {
  const { stdout } = await command('status', '--json');
  const all = (JSON.parse(stdout || '{"nodes":[]}') as Status).nodes.map(({ status }) => status);
  const [first] = all;
  if (all.length < IDS.length || !first?.leader) return null;
  return all.every((status) => status?.term === first.term) ? first.term : null;
}

t.test('a machine that only has the addresses learns nothing and disturbs nothing', async (t) => {
  await until('the nodes', () => nodes.every((node) => node.stderr().includes('node is up')));
  const term = await until('a leader', agreedTerm);
  t.match(await command('push', 'private-stack', 'private-value'), { code: 0 });

  const stranger = start(
    ...hosts.on(STRANGER, process.execPath, [STRANGER_PROGRAM, ...clients, '--', ...peers]),
  );
  let [pushes, isOver] = [0, false];
  const work = (async () => {
    for (; !isOver; pushes++) {
      t.match(await command('push', 'private-jobs', 'x'), { code: 0, stdout: `${pushes + 1}\n` });
      await Promise.race([pause(1000), stranger.finished]);
    }
  })();
  const { code, stdout, stderr } = await stranger.finished;
  isOver = true;
  await work;
  t.equal(code, 0, stderr);

  const told = JSON.parse(stdout) as Told[];
  const names = /private|ops|bench|leader|term=/;
  for (const { port, isEncrypted, said, answer } of told) {
    const what = `${said} on the ${port} port, ${isEncrypted ? 'encrypted' : 'plain'}`;
    if (port === 'client' && isEncrypted && said === 'the binary protocol') {
      // A client needs the id of the cluster and the number of the node before it can log in.
      t.match(answer, /clusterId.*nodeId.*leader\xc0.*auth\xa8required/s, what);
      t.notMatch(answer, /10\.77\.0/, what);
      continue;
    }
    t.notMatch(answer, names, what);
    t.notMatch(answer, /10\.77\.0\.\d+:12379/, what);
    const path = /^GET (.*)/.exec(said)?.[1];
    if (path === undefined || port !== 'client') continue;
    const status = Number(answer.slice('HTTP/1.1 '.length).slice(0, 3));
    const isHealth = path === '/healthz' || path === '/readyz';
    if (isHealth) t.match(answer, /\r\n\r\n(ok|ready)\n$/, what);
    else if (!isEncrypted) t.equal(status, 400, what);
    else if (path.startsWith('/v1/') || path === '/metrics') t.equal(status, 401, what);
  }
  t.equal(told.length, new Set(told.map(({ port, said }) => port + said)).size * 2 * IDS.length);

  t.equal(await until('all nodes to answer', agreedTerm), term, 'no election');
  t.match(await command('members'), { code: 0, stdout: /^1\tvoter[^]*\n2\tvoter[^]*\n3\tvoter/ });
  t.match(await command('size', 'private-jobs'), { stdout: `${pushes}\n` });
  const metrics = await run(...hosts.on(1, process.execPath, ['-e', GET_METRICS, clients[0]!, token]));
  t.match(
    metrics.stdout,
    /^cordwood_plain_total\{protocol="http"\} [1-9]/m,
    'requests without TLS are counted',
  );
});
