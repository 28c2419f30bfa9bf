import { readFileSync } from 'node:fs';
import path from 'node:path';
import { Readable } from 'node:stream';
import t from '../support/tap.ts';
import { addressList, clientPorts, clusterAddresses } from '../../lib/command-line/addresses.ts';
import { type FoundNode, withoutGuesses } from '../../bin/cluster/find-nodes.ts';
import {
  ExitCode,
  NegativeAnswer,
  systemError,
  UsageError,
  describeFailure,
} from '../../lib/command-line/exit-codes.ts';
import { withHugePages } from '../../bin/node/huge-pages.ts';
import { humanLine } from '../../bin/node/node-log.ts';
import { onlyReads } from '../../bin/main.ts';
import { splitLines } from '../../bin/nc/converse.ts';
import { nodeSettings } from '../../bin/node/node-settings.ts';
import { type NumberedOptions, proxyNetworks } from '../../bin/node/start-options.ts';
import { joinLists as joinGiven } from '../../lib/command-line/arguments.ts';
import { oneLine, shellCommand } from '../../lib/util/text.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import fc, { anyCharacter } from '../support/fast-check.ts';
import { root } from '../support/root.ts';

t.test('each end of a command has its message and exit status', async (t) => {
  const cases: [unknown, number, string][] = [
    [new UsageError('no'), ExitCode.usage, 'cordwood: no'],
    [new NegativeAnswer('EMPTY', 'nothing'), ExitCode.negative, 'cordwood: EMPTY nothing (not_applied)'],
    [new CordwoodError('NOT_FOUND', 'x'), ExitCode.negative, 'cordwood: NOT_FOUND x (not_applied)'],
    [new CordwoodError('NO_LEADER', 'x'), ExitCode.notApplied, 'cordwood: NO_LEADER x (not_applied)'],
    [
      new CordwoodError('TIMEOUT', 'x', { outcome: 'unknown' }),
      ExitCode.unknown,
      'cordwood: TIMEOUT x (unknown)',
    ],
    [
      new CordwoodError('DIRECTORY_LOCKED', 'x'),
      ExitCode.failed,
      'cordwood: DIRECTORY_LOCKED x (not_applied)',
    ],
    [new CordwoodError('BAD_OPTION', 'x'), ExitCode.usage, 'cordwood: BAD_OPTION x (not_applied)'],
    [new CordwoodError('BAD_COMMAND', 'x'), ExitCode.usage, 'cordwood: BAD_COMMAND x (not_applied)'],
    [new CordwoodError('MALFORMED', 'x'), ExitCode.usage, 'cordwood: MALFORMED x (not_applied)'],
    [new Error('two\nlines'), ExitCode.failed, 'cordwood: two\\nlines'],
    ['text', ExitCode.failed, 'cordwood: text'],
  ];
  for (const [error, exitCode, line] of cases) t.strictSame(describeFailure(error), { exitCode, line });
});

t.test('a standard port without an answer is not a node, unless others know one there', async (t) => {
  const at = (port: number, id: number | null): FoundNode => {
    return { address: `127.0.0.1:${port}`, id, status: null, problem: 'ECONNREFUSED' };
  };
  const nobody = [at(12_380, null), at(22_380, null)];
  t.strictSame(withoutGuesses([at(32_380, 3), ...nobody]), [at(32_380, 3)]);
  t.strictSame(withoutGuesses(nobody), nobody, 'where no node is found it is said what was tried');
});

t.test('a node is started with huge pages, unless its user has set something else', async (t) => {
  const tunables = (value?: string): string | undefined =>
    withHugePages(value === undefined ? {} : { GLIBC_TUNABLES: value })['GLIBC_TUNABLES'];
  const steps =
    'glibc.malloc.top_pad=4194304:glibc.malloc.mmap_threshold=4194304:glibc.malloc.trim_threshold=8388608';
  t.equal(tunables(), `glibc.malloc.hugetlb=1:glibc.malloc.arena_max=2:${steps}`);
  t.equal(tunables('glibc.malloc.arena_max=4'), `glibc.malloc.arena_max=4:glibc.malloc.hugetlb=1:${steps}`);
  t.equal(tunables('glibc.malloc.hugetlb=0'), `glibc.malloc.hugetlb=0:glibc.malloc.arena_max=2:${steps}`);
  for (const file of ['deploy/systemd/cordwood@.service', 'deploy/Dockerfile'])
    t.ok(readFileSync(path.join(root, file), 'utf8').includes(`GLIBC_TUNABLES=${tunables()}`), file);
  t.match(withHugePages({ HOME: '/root' }), { HOME: '/root' });
});

t.test('system errors get a code of this package', async (t) => {
  const error = (code: string, text: string, syscall: string): Error =>
    Object.assign(new Error(text), { code, syscall });
  const cases: [Error, number, string][] = [
    [
      error('EROFS', "EROFS: read-only file system, mkdir '/ro/x'", 'mkdir'),
      ExitCode.usage,
      "BAD_OPTION mkdir '/ro/x': read-only file system (EROFS) (not_applied)",
    ],
    [
      error('EACCES', 'listen EACCES: permission denied 127.0.0.1:80', 'listen'),
      ExitCode.usage,
      'BAD_OPTION listen EACCES: permission denied 127.0.0.1:80 (not_applied)',
    ],
    [
      error('ENOSPC', 'ENOSPC: no space left on device, write', 'write'),
      ExitCode.notApplied,
      'DISK_FULL write: no space left on device (ENOSPC) (not_applied)',
    ],
    [
      error('EMFILE', "EMFILE: too many open files, open 'x'", 'open'),
      ExitCode.failed,
      "LOG_FAILED open 'x': too many open files (EMFILE) (not_applied)",
    ],
    [
      error('ECONNRESET', 'read ECONNRESET', 'read'),
      ExitCode.unknown,
      'CONNECTION_LOST read ECONNRESET (unknown)',
    ],
  ];
  for (const [given, exitCode, line] of cases)
    t.strictSame(describeFailure(given), { exitCode, line: `cordwood: ${line}` });
  t.equal(systemError(Object.assign(new TypeError('x'), { code: 'ERR_INVALID_ARG_TYPE' })), null);
  t.equal(systemError(new CordwoodError('BUSY', 'x')), null);
});

t.test('text from outside never breaks a line or affects the terminal', async (t) => {
  await fc.assert(
    fc.property(
      fc.string({ unit: anyCharacter }),
      (text) => !/[\p{Cc}\u2028\u2029\u202e]/u.test(oneLine(text)),
    ),
  );
  t.equal(oneLine('a\n\u001b[31mb\u202e'), 'a\\n\\u001b[31mb\\u202e');
});

const joinLists = (args: string[]): string[] =>
  joinGiven(args, ['--cluster', '--addr', '--proxy-from', '--rights', '--voters']);

t.test('lists that are given as several options are joined', async (t) => {
  const start = ['start', '--cluster', 'a:1', '--id', '1', '--cluster', 'b:2', '--cluster=c:3'];
  t.strictSame(joinLists(start), ['start', '--cluster', 'a:1,b:2,c:3', '--id', '1']);
  t.strictSame(joinLists(['--cluster=a:1,', '--cluster=b:2']), ['--cluster=a:1,b:2']);
  t.strictSame(joinLists(['--addr', 'a:1', '--', '--addr', 'b:2']), ['--addr', 'a:1', '--', '--addr', 'b:2']);
  t.strictSame(
    joinLists(['--addr', 'a:1', '--addr', '']),
    ['--addr', 'a:1', '--addr', ''],
    'which is refused',
  );
  for (const flag of ['--proxy-from', '--rights'])
    t.strictSame(joinLists([flag, 'a', flag, 'b']), [flag, 'a,b']);
  t.strictSame(joinLists(['size', 'a', '--addr']), ['size', 'a', '--addr']);
});

t.test('lists that the shell has split are joined', async (t) => {
  const joined = joinLists(['start', '--cluster', 'a:1,', 'b:2,', 'c:3', '--port', '1']);
  t.strictSame(joined, ['start', '--cluster', 'a:1,b:2,c:3', '--port', '1']);
  t.strictSame(joinLists(['--cluster=a:1,', 'b:2']), ['--cluster=a:1,b:2']);
  t.strictSame(joinLists(['push', 'a', 'b,', 'c', '--addr', 'a:1', 'd']), [
    'push',
    'a',
    'b,',
    'c',
    '--addr',
    'a:1',
    'd',
  ]);
  t.strictSame(joinLists(['member', 'set', '--voters', '1,', '2', '--dry-run']), [
    'member',
    'set',
    '--voters',
    '1,2',
    '--dry-run',
  ]);
});

t.test('networks are separated by commas', async (t) => {
  const read = proxyNetworks;
  t.strictSame(read('10.0.0.0/8, fd00::/8,192.0.2.1'), ['10.0.0.0/8', 'fd00::/8', '192.0.2.1']);
  for (const text of ['', '10.0.0.0/8,', 'proxy.example', '10.0.0.0/40'])
    t.throws(() => read(text), new UsageError(), text);
});

t.test('printed commands can be pasted into a shell', async (t) => {
  t.equal(shellCommand('cordwood', 'member', 'add', 4, '10.0.0.4:1'), 'cordwood member add 4 10.0.0.4:1');
  t.equal(shellCommand('inspect', "it's here", '$HOME', ''), `inspect 'it'\\''s here' '$HOME' ''`);
  t.intercept(process, 'platform', { value: 'win32' });
  t.equal(shellCommand('inspect', 'C:\\data', 'my data'), 'inspect C:\\data "my data"');
});

t.test('ports for clients follow those of the nodes', async (t) => {
  t.strictSame(clientPorts(['a:1', 'a:2', 'a:9', 'a:65535']), [3, 4, 10, 1024]);
  t.strictSame(clientPorts(['a:12379', 'b:12379', 'b:22379']), [12380, 12380, 22380], 'separate hosts');
  t.strictSame(clientPorts(['a:7001', 'b:7002', 'c:7003']), [7004, 7005, 7006], 'perhaps one host');
  t.strictSame(clientPorts(['127.0.0.1:1', '127.0.0.2:1', 'localhost:1']), [2, 3, 4], 'names of this host');
});

t.test('the addresses to listen on and to announce are right', async (t) => {
  const settings = (over: Partial<NumberedOptions>): ReturnType<typeof nodeSettings> =>
    nodeSettings({
      id: 2,
      cluster: 'w1, http://W2/,w3:5',
      port: 9,
      host: '127.0.0.1',
      restMs: 0,
      logLevel: 'info',
      logFormat: 'human',
      ...over,
    });
  t.match(settings({}), { cluster: ['w1:12379', 'w2:12379', 'w3:5'], clientAddress: '127.0.0.1:9' });
  t.match(settings({ host: '*' }), { clientAddress: 'w2:9' });
  t.match(settings({ host: '[::]:9' }), { clientAddress: 'w2:9' });
  t.throws(() => settings({ host: '0.0.0.0:8' }), /--host 0\.0\.0\.0:8 names port 8, but --port is 9/);
  t.match(settings({ clientAddress: 'w2.example' }), { clientAddress: 'w2.example:9' });
  t.match(settings({ peerListen: '10.0.0.2' }), { peerListen: '10.0.0.2:12379' });
  t.match(settings({ peerListen: '*:7' }), { peerListen: '0.0.0.0:7' });
  t.match(settings({ peerListen: ':7' }), { peerListen: '0.0.0.0:7' });
});

t.test('the addresses of the cluster come from the option, the environment or the defaults', async (t) => {
  t.strictSame(addressList('http://a:1, [::1]:2 ,b:3/', 'x'), ['a:1', '[::1]:2', 'b:3']);
  t.throws(() => addressList('a:1,,b:2', '--addr'), /--addr: "" is not host:port/);
  delete process.env['CORDWOOD_ADDR'];
  t.equal(clusterAddresses(undefined).length, 5);
  process.env['CORDWOOD_ADDR'] = 'a:1';
  t.strictSame(clusterAddresses(undefined), ['a:1']);
  t.strictSame(clusterAddresses('b:2'), ['b:2']);
  delete process.env['CORDWOOD_ADDR'];
});

t.test('log lines are readable for people', async (t) => {
  const line = humanLine(
    { level: 40, time: 0, msg: 'odd\nthing', peer: 3, at: '127.0.0.1:1', why: 'a b', err: { message: 'x' } },
    false,
  );
  t.equal(line, '1970-01-01T00:00:00.000Z WARN  odd\\nthing  peer=3 at=127.0.0.1:1 why="a b" err=x\n');
});

t.test('lines are split in the same way however they arrive', async (t) => {
  /** Resolves to the lines, followed by the message of the error if there is one. */
  const split = async (chunks: readonly (string | Buffer)[], maxLineBytes: number): Promise<string[]> => {
    const found: string[] = [];
    try {
      for await (const lines of splitLines(
        Readable.from(chunks.map((one) => Buffer.from(one))),
        maxLineBytes,
      ))
        found.push(...lines.map(String));
    } catch (error) {
      found.push((error as Error).message);
    }
    return found;
  };
  await fc.assert(
    fc.property(
      fc.array(
        fc.string({ maxLength: 20 }).map((s) => s.replace(/\n/g, '')),
        { minLength: 1 },
      ),
      fc.array(fc.nat(30)),
      async (lines, cuts) => {
        const bytes = Buffer.from(lines.join('\n'));
        let at = 0;
        const found = await split(
          [...cuts, bytes.length].map((cut) => bytes.subarray(at, (at += cut))),
          1_000,
        );
        // An empty last line is no line.
        const expected = lines.at(-1) === '' ? lines.slice(0, -1) : lines;
        return JSON.stringify(found) === JSON.stringify(expected);
      },
    ),
  );
  t.strictSame(await split(['a'.repeat(10)], 10), ['a'.repeat(10)]);
  t.strictSame(await split(['a'.repeat(10), 'b\nc\n', 'd\n'], 10), ['a line is longer than 10 bytes']);
  t.strictSame(
    await split(['abc\nabcd\ne\n'], 3),
    ['abc', 'a line is longer than 3 bytes'],
    'what came before is not lost',
  );
});

t.test('the options of the command become the options of a node', async (t) => {
  const base: NumberedOptions = {
    id: 2,
    cluster: 'http://a:1,http://b:2',
    port: 5,
    host: '127.0.0.1',
    restMs: 5000,
    logLevel: 'info',
    logFormat: 'human',
  };
  t.match(nodeSettings(base), {
    id: 2,
    cluster: ['a:1', 'b:2'],
    clientAddress: '127.0.0.1:5',
    dataDir: /2$/,
  });
  t.equal(
    nodeSettings({ ...base, host: '0.0.0.0' }).clientAddress,
    'b:5',
    'reached where its peers reach it',
  );
  t.equal(nodeSettings({ ...base, clientAddress: 'http://c:9' }).clientAddress, 'c:9');
  t.equal(nodeSettings({ ...base, snapshotLogMb: 2 }).snapshotLogBytes, 2 << 20);
  t.throws(() => nodeSettings({ ...base, id: 3 }), UsageError);
  t.throws(() => nodeSettings({ ...base, clientAddress: 'c:9,d:9' }), {
    message: /--client-address takes one/,
  });
  t.throws(() => nodeSettings({ ...base, peerListen: 'c:9,d:9' }), { message: /--peer-listen takes one/ });
  const any = { ...base, port: 0 };
  t.throws(() => nodeSettings(any), UsageError, 'the others would send clients to port 0');
  t.throws(() => nodeSettings({ ...any, id: 1, cluster: 'a:1', join: true }), UsageError);
  t.equal(nodeSettings({ ...any, clientAddress: 'c:9' }).clientAddress, 'c:9');
  t.equal(nodeSettings({ ...any, id: 1, cluster: 'a:1' }).clientAddress, '127.0.0.1:0', 'a node alone');
});

t.test('a command whose output is lost counts as not applied if its operation only reads', async (t) => {
  const reads = ['', '--version', 'status', 'top a', 'map count a', 'queue jobs a', 'merged get a b'];
  const writes = ['--id 1', 'pop a', 'map put a b c', 'queue take a', 'map', 'nc', 'cert new a'];
  for (const line of [...reads, ...writes])
    t.equal(await onlyReads(line.split(' ')), reads.includes(line), line);
});
