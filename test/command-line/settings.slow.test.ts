// Every setting is read by its type, whatever its source, and no error repeats a secret.
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { inspect } from 'node:util';
import t from '../support/tap.ts';
import { unknownVariables, variableOf } from '../../bin/node/environment.ts';
import { startOptions } from '../../bin/node/start-options.ts';
import { VARIABLES } from '../../lib/command-line/variables.ts';
import { Client, RaftNode } from '../../lib/index.ts';
import { startServer } from '../../lib/server.ts';
import { createAuthority } from '../../lib/transport/certificates/issue-certificate.ts';
import { silent } from '../../lib/util/logger.ts';
import { CommandHost, PROGRAM, run } from '../bin/support/run-command.ts';
import { serveOneNode } from '../server/support/serve-one-node.ts';
import { freePorts } from '../support/free-ports.ts';
import { start } from '../support/run-program.ts';
import { testDir } from '../support/test-dir.ts';
import { until } from '../support/until.ts';

const RANDOM = '5e'.repeat(20);
const TOKEN = `cw_app_${RANDOM}`;
const KEY = createAuthority('test', 1).key;
/** Each secret, with the part of it that must never be shown. */
const SECRETS: readonly (readonly [text: string, part: string])[] = [
  [TOKEN, RANDOM.slice(0, 16)],
  ['rediss://:hunter2@db1.example:12380', 'hunter2'],
  [KEY, KEY.split('\n')[1]!.slice(0, 10)],
  [Buffer.from(KEY).toString('base64'), Buffer.from(KEY).toString('base64').slice(16, 38)],
];
const [port, peerPort] = (await freePorts(2)) as [number, number];
const NODE = { CORDWOOD_ID: '1', CORDWOOD_CLUSTER: `127.0.0.1:${peerPort}`, CORDWOOD_PORT: `${port}` };
const host = new CommandHost();
t.teardown(() => host.close());

t.test('a variable that no command reads is named, except those of services', async (t) => {
  const known = [...startOptions().map(variableOf), ...Object.keys(VARIABLES)];
  const exempt = {
    ...{ CORDWOOD_ADDR: 'a', CORDWOOD_JOB_ID: '1', CORDWOOD_LOCK: 'a:1', HOME: '/' },
    ...{ CORDWOOD_UI_SERVICE_HOST: 'a', CORDWOOD_SERVICE_PORT_CLIENTS: '1', CORDWOOD_PORT_1_TCP_ADDR: 'a' },
    ...{ CORDWOOD_UI_PORT: 'tcp://10.0.0.1:1', CORDWOOD_NAME: '/app/cordwood', CORDWOOD_ENV_PATH: '/bin' },
  };
  t.strictSame(unknownVariables(known, exempt), []);
  const misspelt = ['DATA_DIR', 'BACKUP_KEY', 'NAME_SPACE', 'CLIENT_PORT', 'NAME'];
  t.match(unknownVariables(known, Object.fromEntries(misspelt.map((name) => [`CORDWOOD_${name}`, '1']))), [
    'CORDWOOD_DATA_DIR (did you mean CORDWOOD_DATA?)',
    'CORDWOOD_BACKUP_KEY (did you mean CORDWOOD_BACKUP_KEY_FILE?)',
    'CORDWOOD_NAME_SPACE (did you mean CORDWOOD_NAMESPACE?)',
    'CORDWOOD_CLIENT_PORT',
    'CORDWOOD_NAME',
  ]);
});

t.test('a command with a misspelt variable or a repeated option changes nothing', async (t) => {
  const { node, server } = await serveOneNode(t);
  const env = { CORDWOOD_ADDR: `"${server.address}" `, CORDWOOD_DATA: 'of a node' };
  t.match(await run(['push', 's', 'oak'], { env }), { code: 0 });
  t.match(await run(['pop', 's'], { env: { ...env, CORDWOOD_NAME_SPACE: 'staging' } }), {
    code: 2,
    stderr: /no command reads/,
  });
  const twice = ['--idempotency-key', 'a', '--idempotency-key', 'b'];
  t.match(await run(['pop', 's', ...twice], { env }), {
    code: 2,
    stderr: /--idempotency-key takes one value/,
  });
  const line = await run(['nc'], { env, input: `queue pause q --group a --group b\n` });
  t.match(line.stdout + line.stderr, /--group takes one value/);
  const lists = ['--addr', server.address, '--addr', '127.0.0.1:1', '--timeout', '9s', '--timeout', '9s'];
  t.match(await run(['size', 's', ...lists]), { code: 0, stdout: '1\n' });
  t.equal(await Client.local(node).stack('s').top(), 'oak');
});

t.test('each value of a repeatable option counts, and a backup argument loses its quotes', async (t) => {
  const { server } = await serveOneNode(t);
  const [cwd, env] = [testDir(t), { CORDWOOD_ADDR: server.address }];
  for (const name of ['a', 'b', 'c']) await run(['push', name, `value of ${name}`], { env });
  t.match(await run(['export', 'file', '--stack', 'a', '--stack', 'b'], { cwd, env }), { code: 0 });
  t.strictSame(readFileSync(`${cwd}/file`, 'utf8').match(/value of \w/g), ['value of a', 'value of b']);
  t.match(await run(['backup', 'saved'], { cwd, env }), { code: 0 });
  t.match(await run(['inspect', "'saved'"], { cwd }), { code: 0 });
});

t.test('a directory whose name was recorded with its quotes opens under the plain name', async (t) => {
  const dataDir = testDir(t);
  const options = { id: 1, cluster: [NODE.CORDWOOD_CLUSTER], dataDir, logger: silent };
  const before = await RaftNode.start({ ...options, clusterName: "'shop' " });
  await Client.local(before).stack('s').push('oak');
  await before.close();
  const env = { ...process.env, ...NODE, CORDWOOD_DATA: dataDir, CORDWOOD_CLUSTER_NAME: "'shop' " };
  const { child, finished } = start(process.execPath, [PROGRAM, 'start'], { env });
  await until(
    'the value',
    async () => (await run(['top', 's', '--addr', `127.0.0.1:${port}`])).stdout === 'oak\n',
  );
  child.kill();
  await finished;
  await t.resolves(RaftNode.start({ ...options, clusterName: 'shop' }).then((node) => node.close()));
});

t.test(
  'a destination with :// is a supported URL, and a memory share is one that a node can keep',
  async (t) => {
    const cwd = testDir(t);
    const options = { id: 1, cluster: [NODE.CORDWOOD_CLUSTER], dataDir: `${cwd}/data` };
    for (const backupTo of ["'s3://bucket/path'", ' s3://bucket', 'backups/s3://bucket'])
      await t.rejects(RaftNode.start({ ...options, backupTo }), { code: 'BAD_OPTION' });
    await t.rejects(RaftNode.start({ ...options, maxMemoryBytes: 128 << 20 }), {
      code: 'BAD_OPTION',
      message: /at least 200 MiB/,
    });
    t.match(await run(['start', '--max-memory-mb', '199'], { cwd, env: NODE }), {
      code: 2,
      stderr: /from 200/,
    });
    t.match(await run(['start', '--backup-keep', '7'], { cwd, env: NODE }), {
      code: 2,
      stderr: /7d for days/,
    });
    t.strictSame(readdirSync(cwd), []);
  },
);

t.test('no flag or variable shows a secret', async (t) => {
  const data = `${testDir(t)}/data`;
  const leaks: string[] = [];
  const attempt = async (
    what: string,
    args: (text: string) => string[],
    env: (text: string) => object,
  ): Promise<void> => {
    for (const [text, part] of SECRETS) {
      const { code, stdout, stderr } = await host.run(args(text), { ...env(text) });
      if (code === 0 || (stdout + stderr).includes(part)) leaks.push(`${what}: ${code} ${stderr}`);
    }
  };
  for (const option of startOptions()) {
    const node = { ...NODE, CORDWOOD_DATA: data };
    await attempt(
      option.long!,
      (text) => ['start', `${option.long!}=${text}`],
      () => node,
    );
    await attempt(
      variableOf(option),
      () => ['start'],
      (text) => ({ ...node, [variableOf(option)]: text }),
    );
  }
  const size = ['size', 's', '--addr', `127.0.0.1:${port}`];
  for (const flag of ['--addr', '--ca', '--certs', '--token-file', '--namespace', '--timeout', '--token'])
    await attempt(
      flag,
      (text) => [...size, `${flag}=${text}`],
      () => ({}),
    );
  for (const name of Object.keys(VARIABLES))
    await attempt(
      name,
      () => (name === 'CORDWOOD_ADDR' ? size.slice(0, 2) : size),
      (text) => ({ [name]: text }),
    );
  await attempt(
    'a source',
    (text) => ['inspect', '--', text],
    () => ({}),
  );
  await attempt(
    'the name of a user',
    (text) => ['token', 'new', '--auth', data, '--', text],
    () => ({}),
  );
  t.strictSame(leaks, []);
  t.notOk(existsSync(data));
});

t.test('no option of the library shows a secret or bytes', async (t) => {
  const { node } = await serveOneNode(t);
  const dataDir = `${testDir(t)}/data`;
  const subjects: readonly (readonly [
    start: (options: never) => Promise<unknown>,
    base: object,
    names: string,
  ])[] = [
    [
      (options) => RaftNode.start(options),
      { id: 1, cluster: [NODE.CORDWOOD_CLUSTER], dataDir },
      'id cluster[] dataDir clusterName clientAddress peerAddress peerListen backupTo backupTo.url tls.certs heartbeatMs',
    ],
    [
      (options) => startServer(options),
      { node, listen: { port: 0 } },
      'auth allowedHosts[] proxyFrom[] listen.host audit.file tls.certs',
    ],
    [
      (options) => Client.connect(options),
      { addresses: [`127.0.0.1:${port}`] },
      'addresses addresses[] tokenFile namespace tls tls.certs',
    ],
  ];
  const bytes = [[Buffer.from(TOKEN), '63 77 5f'] as const, [new URL(SECRETS[1]![0]), 'hunter2'] as const];
  const leaks: string[] = [];
  for (const [start, base, names] of subjects)
    for (const name of names.split(' '))
      for (const [secret, part] of [...SECRETS, ...bytes]) {
        const [group, inner] = name.replace('[]', '').split('.') as [string, string?];
        const value = name.endsWith('[]') ? [secret] : secret;
        const given =
          inner === undefined ? value : { ...(group === 'listen' && { port: 0 }), [inner]: value };
        const text = await start({ ...base, [group]: given } as never).then(
          () => `accepted ${part}`,
          (error: unknown) => inspect(error),
        );
        if (text.includes(part)) leaks.push(`${name}: ${text}`);
      }
  t.strictSame(leaks, []);
});
