// @shares-process
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { Redis } from 'ioredis';
import t, { type Test } from '../../support/tap.ts';
import { Client, collection, combine, defineMachine, definePart } from '../../../lib/index.ts';
import { startServer } from '../../../lib/server.ts';
import { VOCABULARY } from '../../../lib/built-in/vocabulary.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { until } from '../../support/until.ts';
import { AuthFile } from '../access/support/auth-file.ts';
import { serveOneNode } from '../support/serve-one-node.ts';
import { encrypted, openTlsServer } from '../support/tls-server.ts';
import { encode, RespClient, typed } from './support/resp-client.ts';
import { testDir } from '../../support/test-dir.ts';

const { node, port } = await serveOneNode(t);
const local = Client.local(node);
t.teardown(() => local.close());

function open(t: Test, to: ConstructorParameters<typeof RespClient>[0] = port): RespClient {
  const client = new RespClient(to);
  t.teardown(() => client.socket.destroy());
  return client;
}

/** Returns a connection whose pop has reached the node. */
async function waiting(t: Test, command: string, to = port, before: string[] = []): Promise<RespClient> {
  const client = open(t, to);
  await client.say(...before);
  client.socket.write(encode(...command.split(' ')));
  // Another connection's two round trips through the log take longer than the wait needs to begin.
  await open(t, to).say(...before, 'push later 1', 'top later', 'pop later');
  return client;
}

t.test('typed lines', async (t) => {
  t.equal(await typed(port, 'push jobs hello\r\npop jobs\r\n'), ':1\r\n$5\r\nhello\r\n');
  t.equal(await typed(port, '\nPUSH 1 10\nquit\npush 1 11\n'), ':1\r\n+OK\r\n');
  t.match(await typed(port, 'psuh a 1\n'), /^-ERR unknown command 'psuh': .*did you mean push\?/);
  t.match(await typed(port, 'set a 1\n'), /^-ERR .*use map put MAP KEY VALUE/);
  t.match(await typed(port, 'counter ad\n'), /'counter ad': counter has add, get/);
  t.equal(
    await typed(port, 'push a\n'),
    '-MALFORMED usage: push NAME VALUE [--max-size] [--drop-oldest] (not_applied)\r\n',
  );
  t.match(await typed(port, 'size 1\npush "a\nsize 1\n'), /^:1\r\n-PROTOCOL_ERROR a quote[^\n]*\n$/);
});

t.test('a file with a comment or a byte order mark gets an error in RESP', async (t) => {
  t.match(await typed(port, "# Ann's data\r\nLPUSH seeded a\r\n"), /^-ERR .*no comments.*\r\n:1\r\n$/);
  for (const encoding of ['utf8', 'utf16le'] as const) {
    const file = Buffer.from('\ufeffLPUSH seeded b\r\nLPUSH seeded c\r\n', encoding);
    t.match(await typed(port, file), /^-PROTOCOL_ERROR .*byte order mark[^\n]*\n$/);
  }
  t.equal(await local.stack('seeded').size(), 1);
});

t.test('after a refused SELECT, a connection serves no data until a valid one', async (t) => {
  await local.stack('zero').push('kept');
  const client = open(t);
  t.match(
    await client.say('SELECT 1', 'LPOP zero', 'LPUSH zero a', 'DEL zero', 'LLEN zero', 'PING'),
    /^-ERR DB index[^-]*(-UNSUPPORTED [^-]*'\+NAME'[^-]*){4}\+PONG$/,
  );
  t.equal(await client.say('SELECT 0', 'LRANGE zero 0 -1'), '+OK *1 $4 kept');
  t.match(await client.say('SELECT 2', 'SELECT other', 'LLEN zero'), /\+OK :0$/);
});

t.test('a missing unit or selector is refused', async (t) => {
  const client = open(t);
  await client.say('map put chosen a 1', 'map put chosen b 2');
  t.match(await client.say('map put chosen a 3 --ttl 3600'), /^-MALFORMED --ttl needs a unit/);
  t.match(await client.say('map clear chosen'), /^-MALFORMED .* specify the prefix or --all/);
  t.match(await client.say(encode('map', 'clear', 'chosen', '')), /^-/);
  t.equal(
    await client.say('map get chosen a', 'map clear chosen a', 'map clear chosen --all'),
    '$1 1 *2 $7 deleted :1 *2 $7 deleted :1',
  );
});

t.test('a move with an idempotency key moves one value, however often it is sent', async (t) => {
  const client = open(t);
  await client.say('LPUSH from a b c');
  for (const [command, value] of [
    ['BLMOVE from to LEFT LEFT 0 --idempotency-key first', 'c'],
    ['LMOVE from to LEFT LEFT --idempotency-key second', 'b'],
  ] as const)
    t.equal(await client.say(command, command), `$1 ${value} $1 ${value}`);
  t.match(await client.say('BLMOVE from to LEFT LEFT 1 --key third', 'LLEN from'), /^-MALFORMED .* :1$/);
});

t.test('the body of a request from a web page does not run', async (t) => {
  for (const head of ['push /page x HTTP/1.1\r\n', 'ping\r\nHost: a\r\n'])
    t.match(await typed(port, `${head}\r\npush page 1\r\n`), /HTTP request[^\n]*\n$/);
  t.strictSame([await local.stack('page').exists(), await local.stack('/page').exists()], [false, false]);
});

t.test('every operation is a command', async (t) => {
  const client = open(t);
  const listed = await client.say('commands');
  for (const { words } of VOCABULARY.commands) {
    const name = words.join(' ').replace(/^(move|rename|exists)$/, 'stack $1');
    t.match(listed, ` ${name} `);
    t.notMatch(await client.say(name.toUpperCase()), /unknown command|PROTOCOL_ERROR/, name);
  }
});

t.test('replies are numbers, values, lists or records', async (t) => {
  const client = open(t);
  t.equal(await client.say('create r', 'create r', 'exists r', 'exists no'), ':1 :0 :1 :0');
  t.equal(await client.say('pop r', 'pop no', 'top no', 'drop r', 'drop r'), '$-1 $-1 $-1 :1 :0');
  t.match(await client.say('size no'), /^-NOT_FOUND stack "no" does not exist \(not_applied\)$/);
  t.equal(await client.say('push r a b c', 'pop r --count 2'), ':3 *2 $1 c $1 b');
  t.equal(await client.say('counter add c -5', 'counter get c'), ':-5 :-5');
  t.match(await client.say('map put m k v', 'map get m k', 'map get m x'), /^:\d+ \$1 v \$-1$/);
  t.match(await client.say('map put m k w --if-revision 1'), /^-CONFLICT /);
  t.equal(await client.say('list r'), '*1 *4 $4 name $1 r $4 size :1');
  t.match(await client.say('hello 3', 'list r', 'pop no'), /^%6 .* \*1 %2 \$4 name \$1 r \$4 size :1 _$/);
  const taken = await client.say('queue push q v', 'queue take q', 'queue job q 1');
  t.match(taken, /^:1 %\d+ \$2 id :1 .* progress _/);
  t.equal(await client.say(`queue ack q 1 ${/token :(\d+)/.exec(taken)![1]}`, 'merged put m k v'), '+OK +OK');
  t.match(await client.say('commands map put'), /^\*1 .* map put MAP KEY VALUE .*\[--ttl\]/);
  t.match(
    await client.say('SET a', 'GET a', 'HDEL a', 'KEYS a', 'INCR a', 'XREAD a', 'SADD a'),
    /^(-ERR [^;]+; use [^;]+;[^-]+){7}$/,
  );
  await local.stack('r').push({ a: [1] });
  t.equal(await client.say('pop r'), '$9 {"a":[1]}');
});

t.test('values arrive as text or bytes, on the fast path and beside it', async (t) => {
  const values = [
    '',
    'größe',
    '--idempotency-key',
    'x'.repeat(200),
    'y'.repeat(100_000),
    Buffer.of(0xff, 0, 13, 10),
  ];
  for (const name of ['v', 'vä', '--v']) {
    await open(t).say(...values.map((value) => encode('LPUSH', name, value)));
    const stored = await local.stack(name).popMany(10);
    t.strictSame(
      stored.map((one) => (typeof one === 'string' ? one : Buffer.from(one as Uint8Array))),
      values.toReversed(),
    );
  }
});

t.test('Redis commands on stacks', async (t) => {
  const client = open(t);
  t.equal(
    await client.say('LLEN l', 'LPOP l', 'LPOP l 2', 'LINDEX l 0', 'BLPOP l 0.01'),
    ':0 $-1 *-1 $-1 *-1',
  );
  t.equal(await client.say('LPUSH l a b --idempotency-key c', 'LLEN l', 'LINDEX l 0'), ':4 :4 $1 c');
  t.equal(
    await client.say('LPOP l', 'LPOP l 2', 'BLPOP l 0'),
    '$1 c *2 $17 --idempotency-key $1 b *2 $1 l $1 a',
  );
  t.match(await client.say('LTRIM l 1 2', 'BLPOP a b 0', 'RPUSH l a'), /start at 0.*one stack.*queue push/);
  t.equal(await client.say('exists l'), ':0', 'a list ends with its last value');
  t.equal(
    await client.say('LPUSH l a', 'LPOP l', 'exists l', 'LPUSH l a', 'pop l', 'exists l'),
    ':1 $1 a :0 :1 $1 a :1',
  );
  t.equal(
    await client.say('LPOP l 2', 'LPOP l 0', 'LPUSH l a', 'LPOP l 0', 'LPOP l 9223372036854775807'),
    '*-1 *-1 :1 *0 *1 $1 a',
  );
  for (const seconds of ['2.9999', '0.3333333333333333', '1.0E-3', '604800', '.5', '1e-9'])
    t.equal(await client.say('LPUSH l a', `BLPOP l ${seconds}`), ':1 *2 $1 l $1 a', seconds);
  for (const wrong of ['BLPOP l -1', 'BLPOP l soon', 'BLPOP l 30s', 'LPOP l -1', 'LPOP', 'LLEN'])
    t.match(await client.say(wrong), /^-MALFORMED/);
  for (let i = 0; i < 5; i++) await local.stack('l').push('x'.repeat(600_000));
  t.match((await client.say('LPOP l 4')).slice(0, 20), /^\*4 /, 'a count is more than one pop can return');
  t.match(await client.say('LLEN l', 'INFO'), /^:1 .* redis_version:\d+\.\d+\.\d+ /);
});

t.test('each command of a pipeline sees those before it, and none after it', async (t) => {
  const commands: string[] = [];
  const replies: string[] = [];
  for (let size = 0, round = 1; round <= 40; round++) {
    for (let i = 0; i < (round % 10 === 0 ? 9000 : round); i++) {
      commands.push('push p v');
      replies.push(`:${++size}`);
    }
    commands.push('llen p', 'ping', 'pop p', 'size p');
    replies.push(`:${size}`, '+PONG', '$1 v', `:${--size}`);
  }
  t.ok((await open(t).say(...commands)) === replies.join(' '));
  t.equal(await typed(port, 'ping\n'.repeat(5000)), '+PONG\r\n'.repeat(5000));
});

t.test('a key makes a repeated command run once', async (t) => {
  t.equal(await open(t).say('push k a --idempotency-key one'), ':1');
  t.match(
    await open(t).say('push k a --idempotency-key one', 'size k', 'push k b --idempotency-key one'),
    /^:1 :1 -KEY_REUSED /,
  );
});

t.test('nothing of a transaction runs', async (t) => {
  t.match(await open(t).say('MULTI', 'LPUSH tx a', 'EXEC', 'LLEN tx'), /^-ERR .* -ERR .* -EXECABORT .* :0$/);
});

t.test('a waiting pop gets the next value, and loses none with its connection', async (t) => {
  const [ended, reset] = [await waiting(t, 'BLPOP w 0'), await waiting(t, 'pop w --wait 60s')];
  const stays = await waiting(t, 'BLPOP w 0');
  ended.socket.end();
  reset.socket.resetAndDestroy();
  await ended.closed;
  t.match(ended.text, /^-ABORTED .*\(not_applied\)\r\n$/);
  await local.stack('w').push('v');
  t.equal(await stays.say(), '*2 $1 w $1 v');
});

t.test('a value that is taken while its client leaves goes back', async (t) => {
  await local.stack('g').push('v');
  for (let turns = 0; turns < 30; turns++) {
    const client = open(t);
    await client.say();
    client.socket.write(encode('BLPOP', 'g', '0'));
    for (let i = 0; i < turns; i++) await new Promise(setImmediate);
    client.socket.end();
    await client.closed;
    if (client.text.startsWith('*2')) await local.stack('g').push('v');
    t.equal(await local.stack('g').size(), 1);
  }
});

t.test('pipelined pops keep their order when their responses fill the session', async (t) => {
  const numbers = Array.from({ length: 48 }, (_, i) => i);
  const redis = new Redis(port, '127.0.0.1');
  t.teardown(() => redis.disconnect());
  for (const i of numbers.toReversed())
    await local.stack('full').push(Buffer.alloc(i < 12 ? 2 << 20 : 20_000, i));
  await redis.ping();
  // The first pop gets a log entry of its own, so its reply makes room for a further pop before any refusal has arrived.
  const first = redis.lpopBuffer('full');
  await new Promise(setImmediate);
  await new Promise(setImmediate);
  const values = await Promise.all([first, ...numbers.slice(1).map(() => redis.lpopBuffer('full'))]);
  t.strictSame(
    values.map((value) => value![0]),
    numbers,
  );
});

t.test('a server that closes ends the waits', async (t) => {
  const server = await startServer({ node, listen: { port: 0 } });
  const client = await waiting(t, 'BLPOP closing 0', server.port);
  const idle = open(t, server.port);
  await idle.say('ping');
  t.equal(server.connections.resp, 3);
  await server.close();
  await Promise.all([client.closed, idle.closed]);
  t.equal(client.text, '', 'no reply, so that the client resends its command');
  t.equal(idle.text, '', 'no error without a command');
});

t.test('a client that does not read its replies is not served', async (t) => {
  const server = await startServer({ node, listen: { port: 0 }, limits: { pauseOutputBytes: 1 << 20 } });
  t.teardown(() => server.close());
  await local.stack('big').push('x'.repeat(200_000));
  const client = open(t, server.port);
  client.socket.pause();
  client.socket.write(`${'top big\n'.repeat(400)}push after 1\n`);
  for (let i = 0; i < 50; i++) await local.stack('big').top();
  t.equal(await local.stack('after').exists(), false);
  let bytes = 0;
  client.socket.removeAllListeners('data').on('data', (chunk: Buffer) => (bytes += chunk.length));
  client.socket.resume();
  await until('all replies', () => bytes === 400 * 200_011 + 4);
});

t.test('tokens, rights and the audit log', async (t) => {
  const file = new AuthFile(t);
  const [reader, writer] = [file.add('reader', ['read']), file.add('writer', ['read', 'write'])];
  file.write();
  const audit = path.join(testDir(t), 'audit');
  const server = await startServer({
    node,
    listen: { port: 0 },
    auth: file.path,
    audit: { file: audit, writes: true },
  });
  const door = (): RespClient => open(t, server.port);
  t.match(await door().say('ping', 'LLEN s', 'LPUSH s 1'), /^\+PONG -NOAUTH .* -NOAUTH /);
  t.match(await door().say(`AUTH ${reader}`, 'LLEN s', 'LPUSH s 1'), /^\+OK :0 -NOPERM reader /);
  t.match(await door().say(`HELLO 3 AUTH writer ${writer}`, 'LPUSH s 1', 'top no'), /^%6 .* :1 _$/);
  for (const login of ['AUTH wrong', `AUTH reader ${writer}`])
    t.match(
      await door().say(`AUTH ${writer}`, login, 'LPUSH s 2'),
      /^\+OK -WRONGPASS [^:]*:[^:]*( -NOAUTH [^:]*:[^:]*){2}$/,
      'and nothing after it runs',
    );

  const waiter = await waiting(t, 'BLPOP lost 0', server.port, [`AUTH ${writer}`]);
  file.users['writer']!.rights = ['read'];
  file.write();
  await server.reload();
  await local.stack('lost').push(1);
  t.match(await waiter.say('LLEN lost'), /^-NOPERM .* :1$/, 'a wait ends with the right');
  delete file.users['writer'];
  file.write();
  await server.reload();
  await waiter.closed;
  t.equal(waiter.text, '', 'and a connection with its token, without an unsolicited error');

  await server.close();
  const lines = readFileSync(audit, 'utf8');
  t.match(lines, /"name":"writer".*"action":"push","target":"s"/);
  t.match(lines, /"name":"reader".*"outcome":"refused"/);
  t.match(lines, /"action":"login".*"outcome":"refused"/);
});

t.test('a rate slows a client down', async (t) => {
  const server = await startServer({ node, listen: { port: 0 }, limits: { requestsPerSecondPerAddress: 5 } });
  t.teardown(() => server.close());
  const client = open(t, server.port);
  client.socket.write(Buffer.concat(Array.from({ length: 20_000 }, () => encode('LPUSH', 'rate', 'v'))));
  const limited = /^cordwood_\w*limited\w*\S* [1-9]/m;
  await until('the limit', async () =>
    limited.test(await (await fetch(`http://${server.address}/metrics`)).text()),
  );
  t.ok(
    (await local
      .stack('rate')
      .size()
      .catch(() => 0)) < 2000,
  );
  client.socket.resetAndDestroy();
});

t.test('TLS', async (t) => {
  const { port } = await openTlsServer(t, { clients: 'require-all' });
  t.equal(await open(t, await encrypted(port)).say('LPUSH a b'), ':1');
  t.match(await typed(port, encode('LPUSH', 'a', 'b')), /^-ERR this port requires TLS: connect to rediss:/);
});

t.test('commands of a machine of one’s own', async (t) => {
  const bank = {
    collections: { accounts: collection<number>() },
    commands: {
      deposit(
        { accounts }: { accounts: Map<string, number> },
        { to, amount }: { to: string; amount: number },
      ) {
        accounts.set(to, (accounts.get(to) ?? 0) + amount);
        return accounts.get(to);
      },
    },
    queries: {
      list: ({ accounts }: { accounts: Map<string, number> }, id?: string) =>
        id === undefined ? null : { has: accounts.get(id) },
    },
  } as never as Parameters<typeof definePart>[0];
  const machineOf = () =>
    combine({
      name: 'bank',
      base: defineMachine({ ...bank, name: 'bank' }),
      parts: [definePart({ ...bank, name: 'other', op: 500 })],
    });
  const own = await (await NodeCluster.start(t, 1, { machineOf })).leader();
  const server = await startServer({ node: own, listen: { port: 0 } });
  t.teardown(() => server.close());
  const client = open(t, server.port);
  const deposit = 'deposit {"to":"ann","amount":5}';
  t.equal(
    await client.say(
      deposit,
      `${deposit} --idempotency-key a`,
      `${deposit} --idempotency-key a`,
      `other ${deposit}`,
    ),
    ':5 :10 :10 :5',
  );
  t.equal(await client.say('LIST "ann"', 'list', 'ask ["list","ann"]'), '$10 {"has":10} $-1 $10 {"has":10}');
  t.match(
    await client.say('deposit ann', 'deposit', 'push a b'),
    /^-MALFORMED .*JSON.* -BAD_COMMAND .* -UNSUPPORTED /,
  );
});
