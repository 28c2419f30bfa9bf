import { spawn } from 'node:child_process';
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import t from '../support/tap.ts';
import { defaultSocket } from '../../bin/commands/dapr.ts';
import { Client } from '../../lib/client.ts';
import { startServer } from '../../lib/server.ts';
import { start } from '../support/run-program.ts';
import { freePorts } from '../support/free-ports.ts';
import { until } from '../support/until.ts';
import { serveOneNode } from '../server/support/serve-one-node.ts';
import { root } from '../support/root.ts';
import { type Answer, Sidecar } from '../extensions/dapr/support/sidecar.ts';
import { PROGRAM, run } from './support/run-command.ts';
import { distDirectory } from '../support/built.ts';

const dist = distDirectory();

const directory = mkdtempSync(path.join(tmpdir(), 'cordwood-dapr-'));
t.teardown(() => rmSync(directory, { recursive: true }));
const { node, server } = await serveOneNode(t);
const client = Client.local(node);

t.test('the command serves the socket until a signal arrives, and replaces an old socket', async (t) => {
  const socket = path.join(directory, 'new folder', 'my.store.sock');
  const args = [PROGRAM, 'dapr', '--addr', server.address, '--socket', socket];
  for (const signal of ['SIGKILL', 'SIGTERM'] as const) {
    const { child, finished, stdout, stderr } = start(process.execPath, args);
    await until('it is up', () => stdout() !== '');
    t.equal(stdout(), `Dapr finds state.my.store and pubsub.my.store at ${socket}\n`);
    t.equal(statSync(socket).mode & 0o777, 0o660);
    const sidecar = new Sidecar(socket, 'store');
    await sidecar.call('StateStore/Init');
    await sidecar.call('StateStore/Set', { key: signal, value: Buffer.from('1') });
    if (signal === 'SIGTERM')
      t.match(await run(args.slice(1)), {
        code: 5,
        stderr: /ADDRESS_IN_USE another process serves .*store\.sock/,
      });
    sidecar.close();
    child.kill(signal);
    const { code } = await finished;
    t.equal(code, signal === 'SIGKILL' ? null : 0);
    t.equal(stderr(), '');
    t.equal(existsSync(socket), signal === 'SIGKILL', 'only a process that was killed leaves its socket');
  }
});

t.test('the current message of a killed process comes first in the next one', async (t) => {
  const socket = path.join(directory, 'killed.sock');
  const serve = async (): Promise<{ stop(signal: NodeJS.Signals): Promise<void>; got: string[] }> => {
    const component = start(process.execPath, [
      PROGRAM,
      'dapr',
      '--addr',
      server.address,
      '--socket',
      socket,
    ]);
    t.teardown(() => component.child.kill('SIGKILL'));
    await until('it is up', () => component.stdout() !== '');
    const sidecar = new Sidecar(socket, 'pubsub');
    const properties = { consumerID: 'shop', leaseMs: '5000' };
    await sidecar.call('PubSub/Init', { metadata: { properties } });
    const got: string[] = [];
    const stream = sidecar.pull('orders').on('error', () => undefined);
    stream.on('data', ({ data, id }: Answer) => {
      // The second one is never answered the first time.
      if (got.push(String(data)) !== 2 || got[0] !== '1') stream.write({ ackMessageId: id });
    });
    await until('it subscribes', async () => (await client.map('dapr:pubsub:subscriptions').count()) === 1);
    const publish = (n: number): Promise<Answer> =>
      sidecar.call('PubSub/Publish', { topic: 'orders', data: Buffer.from(String(n)) });
    if ((await client.map('first').get('run')) === undefined) for (const n of [1, 2, 3, 4]) await publish(n);
    await client.map('first').put('run', true);
    return {
      got,
      stop: async (signal) => {
        component.child.kill(signal);
        await component.finished;
        sidecar.close();
      },
    };
  };
  const first = await serve();
  await until('it has the second', () => first.got.length === 2);
  await first.stop('SIGKILL');
  const second = await serve();
  await until('it has the others', () => second.got.length === 3);
  t.strictSame(second.got, ['2', '3', '4']);
  await second.stop('SIGTERM');
});

t.test('the command can start before the cluster', async (t) => {
  const [port] = (await freePorts(1)) as [number];
  const env = { ...process.env, DAPR_COMPONENTS_SOCKETS_FOLDER: directory };
  const component = start(process.execPath, [PROGRAM, 'dapr', '--addr', `127.0.0.1:${port}`], { env });
  t.teardown(() => component.child.kill('SIGKILL'));
  await until('it is up', () => component.stdout() !== '');
  await until('it says so', () => component.stderr().includes('trying again'));
  const sidecar = new Sidecar(path.join(directory, 'cordwood.sock'), 'store');
  t.teardown(() => sidecar.close());
  await t.rejects(sidecar.call('StateStore/Ping'), { code: 14, details: /no node of the cluster/ });
  const late = await startServer({ node, listen: { port } });
  await until('it has found the cluster', () =>
    sidecar.call('StateStore/Ping').then(
      () => true,
      () => false,
    ),
  );
  component.child.kill('SIGTERM');
  t.equal((await component.finished).code, 0);
  await late.close();
});

t.test('the error says why the command cannot listen', async (t) => {
  const dapr = (...args: string[]): ReturnType<typeof run> =>
    run(['dapr', '--addr', server.address, ...args]);
  const file = path.join(directory, 'file.sock');
  writeFileSync(file, 'precious');
  t.match(await dapr('--socket', file), {
    code: 2,
    stderr: /cannot listen on .*file\.sock \(the path already exists and is not a socket/,
  });
  t.ok(existsSync(file), 'a file that is no socket stays');
  t.match(await dapr('--socket', path.join(directory, `${'long'.repeat(30)}.sock`)), {
    code: 2,
    stderr: /the path of a socket can have at most 10\d bytes/,
  });
  t.match(await dapr('--socket-mode', '999'), { code: 2, stderr: /--socket-mode must be octal/ });
  const closed = path.join(directory, 'closed');
  mkdirSync(closed);
  chmodSync(closed, 0o555);
  if (process.getuid?.() !== 0)
    t.match(await dapr('--socket', path.join(closed, 'x.sock')), {
      code: 2,
      stderr: /must be able to write to/,
    });
});

t.test('without the packages for gRPC, the error names them', async (t) => {
  const place = path.join(directory, 'installed');
  const modules = path.join(place, 'node_modules');
  mkdirSync(path.join(modules, '@msgpack'), { recursive: true });
  // As after `npm install cordwood`: with what the package depends on, and nothing else.
  const manifest = readFileSync(path.join(root, 'package.json'), 'utf8');
  for (const name of Object.keys((JSON.parse(manifest) as { dependencies: object }).dependencies))
    symlinkSync(path.join(root, 'node_modules', name), path.join(modules, name));
  const copy = path.join(modules, 'cordwood');
  mkdirSync(copy);
  symlinkSync(path.join(root, 'package.json'), path.join(copy, 'package.json'));
  for (const folder of ['bin', 'lib', 'protocol'])
    cpSync(path.join(dist, folder), path.join(copy, folder), { recursive: true });
  const child = spawn(process.execPath, [
    path.join(copy, 'bin/cordwood.js'),
    'dapr',
    '--addr',
    server.address,
  ]);
  let stderr = '';
  child.stderr.setEncoding('utf8').on('data', (text: string) => (stderr += text));
  const code = await new Promise((resolve) => child.on('close', resolve));
  t.strictSame(
    [code, stderr],
    [
      3,
      'cordwood: UNSUPPORTED the gRPC packages that cordwood dapr needs are not installed: npm install @grpc/grpc-js ' +
        '@grpc/proto-loader @grpc/reflection (not_applied)\n',
    ],
  );
});

t.test('the socket is where Dapr looks, whatever the temporary folder is', async (t) => {
  t.equal(defaultSocket({ TMPDIR: '/var/folders/x' }), '/tmp/dapr-components-sockets/cordwood.sock');
  t.equal(defaultSocket({ DAPR_COMPONENTS_SOCKETS_FOLDER: '/sockets' }), '/sockets/cordwood.sock');
});
