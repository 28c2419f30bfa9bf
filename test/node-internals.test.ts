// Each test fails if a new version of Node changes something undocumented that docs/internals/node-internals.md lists.
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, constants, openSync, readFileSync, readSync, writeSync } from 'node:fs';
import { createServer as createHttpServer, type ServerResponse } from 'node:http';
import type { AddressInfo, Socket } from 'node:net';
import { createServer as createHttpsServer } from 'node:https';
import { createInterface } from 'node:readline';
import { addAbortSignal, PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { connect, Server, type TLSSocket } from 'node:tls';
import { Worker } from 'node:worker_threads';
import { HttpAsker } from '../bin/cluster/ask-node.ts';
import { DirectStage } from '../lib/log/disk/direct-file.ts';
import { isPassingFault } from '../lib/log/disk/fault-wait.ts';
import { isExhaustion } from '../lib/machine/faults/callback-faults.ts';
import { oldGenerationBytes } from '../lib/node/0-base/process-memory/memory-limits.ts';
import { DirectAckSocket } from '../lib/log/thread/direct-ack-socket.ts';
import { processMemory } from '../lib/node/0-base/process-memory/process-memory.ts';
import { nameRemote, remoteOf } from '../lib/server/proxies.ts';
import { createAuthority, issueCertificate } from '../lib/transport/certificates/issue-certificate.ts';
import { flushedBytes } from '../lib/transport/flushed-bytes.ts';
import { readShared } from '../lib/transport/read-buffer.ts';
import { connectionBelow, TlsAcceptor } from '../lib/transport/tls/tls-acceptor.ts';
import { PIECE_BYTES, skipChainConversion, writeInPieces } from '../lib/transport/tls/tls-socket.ts';
import { Preloads } from '../lib/util/preloads.ts';
import { moduleUrl } from './support/module-path.ts';
import { root } from './support/root.ts';
import { socketPair } from './support/socket-pair.ts';
import { testDir } from './support/test-dir.ts';
import { tlsPair } from './support/tls-pair.ts';
import t from './support/tap.ts';
import { until } from './support/until.ts';

const UNIX = { skip: process.platform === 'win32' && 'sockets have no descriptors on Windows' };
const LINUX = { skip: process.platform !== 'linux' && 'only Linux has this' };
const ACK = Buffer.from('ack');
const ignore = (): void => undefined;

interface Handle {
  close?: () => void;
}

const handleOf = (socket: Socket): Handle => Reflect.get(socket, '_handle') as Handle;

const WAYS_TO_CLOSE: Record<string, (own: Socket, other: Socket) => unknown> = {
  destroy: (own) => own.destroy(),
  reset: (own) => own.resetAndDestroy(),
  abort: (own) => addAbortSignal(AbortSignal.abort(), own),
  'an end by the peer': (_, other) => other.end(),
  'a reset by the peer': (_, other) => other.resetAndDestroy(),
};

t.test('each of the two hooks revokes a lent descriptor, however the socket is closed', UNIX, async (t) => {
  for (const bypassed of ['_destroy', 'the handle'])
    for (const [way, close] of Object.entries(WAYS_TO_CLOSE)) {
      const { dialled, accepted } = await socketPair(t);
      for (const socket of [dialled, accepted]) socket.on('error', ignore).resume();
      const lent = DirectAckSocket.of(dialled)!;
      lent.lend();
      lent.send(ACK);
      t.strictSame(await once(accepted, 'data'), [ACK]);
      if (bypassed === '_destroy') Reflect.deleteProperty(dialled, '_destroy');
      else for (const name of ['close', 'reset']) Reflect.deleteProperty(handleOf(dialled), name);
      close(dialled, accepted);
      await until('the end of the socket', () => dialled.destroyed);
      t.equal(lent.reclaim(), null, `${way}, without the hook on ${bypassed}`);
    }
});

t.test('a socket whose internals look different is not lent', async (t) => {
  for (const socket of [{}, { _handle: { fd: 9 }, _destroy: ignore }, { _handle: { fd: 9, close: ignore } }])
    t.equal(DirectAckSocket.of(socket as unknown as Socket), null);
});

t.test('readline receives its keys only through a keypress listener', async (t) => {
  const input = new PassThrough();
  const editor = createInterface({ input, output: new PassThrough(), terminal: true });
  t.teardown(() => editor.close());
  const [listener] = input.listeners('keypress') as ((...args: unknown[]) => void)[];
  const pressed = once(input, 'keypress');
  input.off('keypress', listener!).write('a');
  const key: unknown[] = await pressed;
  t.equal(editor.line, '');
  listener!(...key);
  t.equal(editor.line, 'a');
});

t.test('a TLS socket reveals the connection below it', async (t) => {
  const { accepted, raw } = await tlsPair(t);
  t.ok(connectionBelow(accepted) === raw.accepted);
});

t.test('if it does not, incoming handshakes still reach their own listeners', async (t) => {
  const emit = Reflect.get(Server.prototype, 'emit') as (...args: unknown[]) => boolean;
  Reflect.set(Server.prototype, 'emit', function (this: Server, ...args: unknown[]) {
    if (args[0] === 'secureConnection') Reflect.set(args[1] as object, '_parent', null);
    return emit.apply(this, args);
  });
  t.teardown(() => void Reflect.deleteProperty(Server.prototype, 'emit'));
  const authority = createAuthority('test', 2);
  const own = issueCertificate(authority, {
    commonName: 'node 1',
    hosts: ['127.0.0.1'],
    usages: ['server'],
    days: 1,
  });
  const acceptor = new TlsAcceptor({ cert: own.certificate, key: own.key }, false);
  const pairs = [await socketPair(t), await socketPair(t)];
  const secured: TLSSocket[] = [];
  const chains: object[] = [];
  for (const [port, { dialled, accepted }] of pairs.entries()) {
    nameRemote(accepted, { address: 'behind a proxy', port });
    acceptor.accept(accepted, {
      secured: (socket) => (secured[port] = socket.on('error', ignore)),
      failed: ignore,
    });
    const client = connect({
      socket: dialled,
      ca: authority.certificate,
      checkServerIdentity: (_, chain) => void chains.push(chain),
    });
    skipChainConversion(client.on('error', ignore));
  }
  await until('both handshakes', () => secured[0] && secured[1]);
  t.strictSame(
    secured.map((socket) => remoteOf(socket).port),
    [0, 1],
  );
  t.strictSame(chains, [{}, {}], 'and the dialling side has not converted the certificate chain');
});

t.test('a TLS socket passes its output through the replaced _write and _writev', async (t) => {
  const { dialled, accepted } = await tlsPair(t);
  const pieces: number[] = [];
  const write = accepted._write.bind(accepted);
  accepted._write = (chunk: Buffer, ...rest) => (pieces.push(chunk.length), write(chunk, ...rest));
  writeInPieces(accepted);
  const parts = ['a', 'b', 'c'.repeat(PIECE_BYTES + 5)];
  accepted.cork();
  for (const part of parts) accepted.write(Buffer.from(part));
  accepted.end();
  t.ok((await text(dialled)) === parts.join(''));
  t.strictSame(pieces, [PIECE_BYTES, 5]);
});

t.test('an accepted socket can be read into the shared buffer', async (t) => {
  const { dialled, accepted } = await socketPair(t);
  let received = '';
  t.ok(readShared(accepted, (bytes) => (received += String(bytes))));
  dialled.write('x');
  t.equal(await until('the byte', () => received || null), 'x');
});

t.test('a handle shows the progress of one long write, also below TLS', UNIX, async (t) => {
  for (const { accepted, dialled } of [await socketPair(t), await tlsPair(t)]) {
    const bytes = 48 << 20;
    const seen = new Set<number>();
    for (const socket of [accepted, dialled]) socket.on('error', ignore);
    accepted.write(Buffer.alloc(bytes));
    dialled.on('data', () => accepted.writableLength === bytes && seen.add(flushedBytes(accepted)));
    await until('progress, or the end of the write', () => seen.size > 1 || accepted.writableLength === 0);
    t.ok(seen.size > 1);
    accepted.destroy();
  }
});

t.test('the handle of a TLS socket tells whether it is still connected', async (t) => {
  const { accepted } = await tlsPair(t);
  t.equal((handleOf(accepted) as { getpeername(out: object): number }).getpeername({}), 0);
});

t.test(
  'an HTTP server that never listens answers half-closed connections, and times requests out',
  async (t) => {
    const [ended, silent] = [await socketPair(t), await socketPair(t)];
    const patient = Object.assign(createHttpServer(), { httpAllowHalfOpen: true });
    patient.on('request', (_, response) =>
      ended.accepted.on('end', () => setImmediate(() => response.end('late'))),
    );
    patient.emit('connection', ended.accepted);
    t.match(await text(ended.dialled.end('GET / HTTP/1.1\r\nHost: a\r\n\r\n')), /late$/);

    const strict = createHttpServer({ connectionsCheckingInterval: 10 });
    t.teardown(() => void strict.close());
    strict.emit('listening');
    strict.emit('connection', silent.accepted);
    silent.dialled.write('GET /');
    // A socket that is closed with unread input resets its connection, and the client may then miss the reply.
    await until('the request to be read', () => silent.accepted.bytesRead > 0);
    strict.headersTimeout = strict.requestTimeout = 10;
    t.match(await text(silent.dialled), /^HTTP\/1.1 408/);
  },
);

t.test('the garbage collector can be called without a flag', async (t) => {
  const garbage = new WeakRef({});
  await nextTurn();
  processMemory().collect();
  t.equal(garbage.deref(), undefined);
});

t.test(
  'a program keeps the flag that exposes the garbage collector, and does not get it otherwise',
  async (t) => {
    const program = `
    import { setFlagsFromString } from 'node:v8';
    import { runInNewContext } from 'node:vm';
    import { processMemory } from ${JSON.stringify(moduleUrl('lib/node/0-base/process-memory/process-memory.ts'))};
    if (process.argv[1] === 'exposes') setFlagsFromString('--expose-gc');
    processMemory().collect();
    process.stdout.write(runInNewContext('typeof gc'));`;
    const typeOfGc = (how: string): string =>
      execFileSync(process.execPath, ['--input-type=module', '-e', program, how], { encoding: 'utf8' });
    t.strictSame([typeOfGc('exposes'), typeOfGc('plain')], ['function', 'undefined']);
  },
);

t.test('V8 knows the flags that a node sets', async (t) => {
  const known = execFileSync(process.execPath, ['--v8-options'], { encoding: 'utf8' });
  const flags = readFileSync(`${root}/bin/node/tune-v8.ts`, 'utf8').match(/--[a-z-]+(?==)/g)!;
  for (const flag of flags) t.ok(known.includes(`${flag} (`), flag);
});

t.test('a thread names the options that it refuses', async (t) => {
  const { execArgv } = process;
  t.teardown(() => void (process.execArgv = execArgv));
  process.execArgv = ['--expose-gc', '--conditions', 'app', '--title=app', '--require=./agent.cjs'];
  const flags = await new Preloads(true).start(async (tried) => {
    if (tried.execArgv?.includes('--require=./agent.cjs') !== false) throw new Error('no luck');
    return tried;
  });
  t.strictSame(flags.execArgv, ['--conditions', 'app']);
});

function errorOf(fail: () => unknown): unknown {
  try {
    return fail();
  } catch (error) {
    return error;
  }
}

t.test("V8's errors for a lack of stack or memory are recognised by their texts", async (t) => {
  const recurse = (): number => recurse() + 1;
  const huge = 2 ** 52;
  const failures = [
    recurse,
    () => new ArrayBuffer(huge),
    () => new Uint8Array(huge),
    () => Buffer.alloc(huge),
    () => new ArrayBuffer(1).transfer(huge),
  ];
  for (const fail of failures) t.ok(isExhaustion(errorOf(fail)), String(fail));
  t.notOk(isExhaustion(errorOf(() => new ArrayBuffer(-1))), 'a mistake that every replica makes');
});

t.test('a resizable buffer is aligned for O_DIRECT', LINUX, async (t) => {
  const { O_CREAT, O_DIRECT, O_WRONLY } = constants;
  const fd = errorOf(() => openSync(`${testDir(t)}/direct`, O_CREAT | O_WRONLY | O_DIRECT));
  if (typeof fd !== 'number') return void t.pass('O_DIRECT', { skip: 'this file system lacks it' });
  t.teardown(() => closeSync(fd));
  for (let i = 0; i < 4; i++) t.equal(writeSync(fd, new DirectStage().bytes, 0, 4096, 0), 4096);
});

t.test('the messages of errors have EIO and EMFILE, also those of a thread', LINUX, async (t) => {
  // No process has memory at the address 0.
  const fd = openSync('/proc/self/mem', 'r');
  t.teardown(() => closeSync(fd));
  const { message } = errorOf(() => readSync(fd, Buffer.alloc(1), 0, 1, 0)) as Error;
  t.ok(isPassingFault(new Error(message)), message);
  const program = `
    const { Worker } = require('node:worker_threads');
    const report = ({ message }) => fs.writeSync(1, message + '\\n');
    try { for (;;) fs.openSync('/dev/null'); } catch (error) { report(error); }
    try { new Worker('', { eval: true }).on('error', report); } catch (error) { report(error); }`;
  const limited = ['-c', 'ulimit -n 64 && exec "$@"', 'sh', process.execPath, '-e', program];
  const messages = execFileSync('sh', limited, { encoding: 'utf8' }).trimEnd().split('\n');
  t.strictSame(
    messages.map((each) => isPassingFault(new Error(each))),
    [true, true],
    messages.join('; '),
  );
});

t.test("the estimate of V8's old generation is not above its real limit", async (t) => {
  const program = `
    const { parentPort, resourceLimits } = process.getBuiltinModule('node:worker_threads');
    const { heap_size_limit } = process.getBuiltinModule('node:v8').getHeapStatistics();
    parentPort.postMessage([heap_size_limit, resourceLimits.maxOldGenerationSizeMb]);`;
  const thread = new Worker(program, { eval: true, execArgv: [] });
  const [[totalBytes, oldMib]] = (await once(thread, 'message')) as [[number, number]];
  const share = oldGenerationBytes(totalBytes, '') / (oldMib * 2 ** 20);
  t.ok(share > 0.75 && share <= 1, `the estimate is ${share} of the limit`);
});

t.test('shouldKeepAlive closes a connection, and a faked drain reaches its listeners', async (t) => {
  const { dialled, accepted } = await socketPair(t);
  const server = createHttpServer({ keepAliveTimeout: 0 });
  server.emit('connection', accepted);
  dialled.write('GET / HTTP/1.1\r\nHost: a\r\n\r\n');
  const [, response] = (await once(server, 'request')) as [unknown, ServerResponse];
  t.equal(response.shouldKeepAlive, true);
  response.shouldKeepAlive = false;
  response.once('drain', () => response.end('drained')).emit('drain');
  t.match(await text(dialled), /Connection: close\r\n.*drained$/s);
});

t.test("a resume listener can keep a connection of Node's HTTP server paused", async (t) => {
  const { dialled, accepted } = await socketPair(t);
  const server = createHttpServer();
  let [requests, isHeld] = [0, true];
  server.on('request', () => requests++).emit('connection', accepted);
  accepted.on('resume', () => isHeld && accepted.pause());
  await nextTurn();
  await once(accepted.pause().resume(), 'resume');
  await new Promise((resolve) => dialled.write('GET / HTTP/1.1\r\nHost: a\r\n\r\n', resolve));
  // Bytes that were sent later on another connection have arrived, so these would have, too.
  const other = await socketPair(t);
  other.dialled.write('x');
  await once(other.accepted, 'data');
  t.equal(requests, 0);
  isHeld = false;
  accepted.resume();
  await until('the request', () => requests === 1);
});

t.test('an HTTP request takes a TLS socket that is still connecting', async (t) => {
  const authority = createAuthority('test', 2);
  const own = issueCertificate(authority, {
    commonName: 'node 1',
    hosts: ['127.0.0.1'],
    usages: ['server'],
    days: 1,
  });
  const server = createHttpsServer({ cert: own.certificate, key: own.key }, (_, response) =>
    response.end('oak'),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void server.close());
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const asker = new HttpAsker({ addresses: [address], tls: { ca: authority.certificate } });
  t.equal(await text(await (await asker.send(address, '/', 30_000, {})).response), 'oak');
});
