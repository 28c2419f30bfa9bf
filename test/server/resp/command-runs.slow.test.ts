// A run of equal pops may differ from single pops only in its cost. Pops that alternate in case never form a run.
import { readFileSync } from 'node:fs';
import path from 'node:path';
import t, { type Test } from '../../support/tap.ts';
import { commandStart, frameEnd } from '../../../protocol/client/write-frame.ts';
import { PushRun } from '../../../lib/data/stacks/push-run.ts';
import { Client } from '../../../lib/index.ts';
import type { Requests } from '../../../lib/node/8-api/requests/requests.ts';
import { type ServerOptions, startServer } from '../../../lib/server.ts';
import { ClientTable, type ListedConnection } from '../../../lib/server/overview/client-table.ts';
import { CommandPace } from '../../../lib/server/resp/command-pace.ts';
import { DataCommands, OperationCommand } from '../../../lib/server/resp/data-commands.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';
import { AuthFile } from '../access/support/auth-file.ts';
import { closeServer } from '../support/close-server.ts';
import { HoldingNode } from '../support/holding-node.ts';
import { encode, RespClient } from './support/resp-client.ts';

type Pops = (count: number, command?: string) => string[];

const times = <Item>(count: number, make: (n: number) => Item): Item[] =>
  Array.from({ length: count }, (_, n) => make(n));
const equalPops: Pops = (count, command = 'LPOP s') => times(count, () => command);
const singlePops: Pops = (count, command = 'LPOP s') =>
  times(count, (n) => (n % 2 === 0 ? command : command.replace(/^\w+/, (word) => word.toLowerCase())));
const valueOf = (n: number, bytes = 0): string => `<${n}>`.padEnd(bytes, '.');
const valuesIn = (replies: string): string[] => replies.match(/<\d+>/g) ?? [];
/** Returns the first `count` values that a stack of `size` values gives up. */
const newest = (size: number, count = size): string[] => times(count, (n) => valueOf(size - 1 - n));

function connect(t: Test, port: number): RespClient {
  const redis = new RespClient(port);
  t.teardown(() => void redis.socket.destroy());
  return redis;
}

/** Serves a new node whose stack `s` has `values`. `commands` gets each command that the server submits. */
async function serve(t: Test, values: readonly unknown[], options: Partial<ServerOptions> = {}) {
  const holding = await HoldingNode.start(t);
  const commands: string[] = [];
  const gate = { submit: holding.node.submit };
  const submit: Requests['submit'] = (bytes, start, end, sink) => {
    for (let at = start; at < end; at = frameEnd(bytes, at)) {
      const body = commandStart(bytes, at, frameEnd(bytes, at));
      if (body >= 0) commands.push(Buffer.from(bytes.subarray(body, frameEnd(bytes, at))).toString('hex'));
    }
    gate.submit(bytes, start, end, sink);
  };
  const node = new Proxy(holding.node, {
    get: (target, name) => (name === 'submit' ? submit : (Reflect.get(target, name) as unknown)),
  });
  const local = Client.local(holding.real, { timeoutMs: 60_000 });
  t.teardown(() => local.close());
  // This activates moves, and pops that drop an emptied stack.
  await local.stack('s').trim(0);
  await Promise.all(values.map((value) => local.stack('s').push(value)));
  const server = await startServer({ node, listen: { port: 0 }, ...options });
  t.teardown(() => closeServer(server));
  return { holding, gate, commands, local, server, open: () => connect(t, server.port) };
}

/** Lets so many commands reach the node, and holds the others. */
function holdAfter(passing: number, gate: Pick<Requests, 'submit'>, holding: HoldingNode): void {
  gate.submit = (bytes, start, end, sink) => {
    for (let at = start; at < end; at = frameEnd(bytes, at)) {
      if (passing-- === 0) holding.hold();
      holding.node.submit(bytes, at, frameEnd(bytes, at), sink);
    }
  };
}

/** Resets a connection, and returns the server's side of it once that has closed. */
async function breakOff(t: Test, redis: RespClient): Promise<ListedConnection> {
  const closed = t.capture(ClientTable.prototype, 'closed', Reflect.get(ClientTable.prototype, 'closed'));
  redis.socket.resetAndDestroy();
  await until('the server to notice', () => closed.calls.length > 0);
  closed.restore();
  return closed.calls[0]!.args[0];
}

/** Asserts that runs and single pops lead to the same observation, and returns it. */
async function same<Seen>(t: Test, observe: (pops: Pops) => Promise<Seen>): Promise<Seen> {
  const ofRuns = await observe(equalPops);
  t.strictSame(ofRuns, await observe(singlePops), 'runs behave like single pops');
  return ofRuns;
}

t.test('a run is parsed once, and a missing list costs no error', async (t) => {
  const redis = (await serve(t, times(10, valueOf))).open();
  const parsed = t.capture(DataCommands.prototype, 'parse', Reflect.get(DataCommands.prototype, 'parse'));
  const failed = t.capture(OperationCommand.prototype, 'recover', () => null);
  t.equal(
    await redis.say(...equalPops(16)),
    [...newest(10).map((v) => `$3 ${v}`), ...times(6, () => '$-1')].join(' '),
  );
  t.equal(parsed().length, 1);
  t.equal(await redis.say(...singlePops(4), 'LPOP s 2', 'LMOVE s to LEFT LEFT'), '$-1 $-1 $-1 $-1 *-1 $-1');
  t.equal(parsed().length, 6);
  t.equal(failed().length, 0);
});

t.test('the replies, their order, the log and the metrics are those of single pops', async (t) => {
  const values = times(200, (n) =>
    n % 7 === 0 ? { n: valueOf(n) } : valueOf(n, [0, 0, 3000, 0, 70_000][n % 5]),
  );
  const { replies, commands, metrics } = await same(t, async (pops) => {
    const file = new AuthFile(t);
    file.add('somebody', ['admin']);
    file.anonymous = ['read', 'write', 'metrics'];
    file.write();
    const { open, commands, server } = await serve(t, values, { auth: file.path });
    const replies = await open().say(
      ...pops(33),
      'LLEN s',
      ...pops(3),
      'LPUSH s pushed',
      ...pops(2, 'LPOP s 2'),
      ...pops(40, 'LMOVE s to LEFT LEFT'),
      'MULTI',
      ...pops(3),
      'EXEC',
      'HELLO 3',
      ...pops(130),
    );
    const text = await (await fetch(`http://${server.address}/metrics`)).text();
    const metrics = text.match(/^cordwood_(anonymous|requests|answers|plain|limited)_total\S* .*/gm);
    return { replies: replies.replace(/ id :\d+/, ''), commands, metrics };
  });
  t.strictSame(valuesIn(replies), newest(200));
  t.match(replies, / :167 .* :165 \*2 \$6 pushed .*( _){9}$/);
  t.equal(commands.length, 33 + 3 + 1 + 2 + 40 + 130, 'each pop is a command of its own');
  t.match(metrics!.join('\n'), /^cordwood_anonymous_total\{right="write"\} 209$/m);
});

t.test('each pop of a run counts as a request of its connection', async (t) => {
  const redis = (await serve(t, [])).open();
  await redis.say(...equalPops(100));
  t.equal((await breakOff(t, redis)).requests, 100);
});

for (const [bytes, lost] of [
  [10, 32],
  [300_000, 10],
] as const)
  t.test(`a connection that breaks loses ${lost} values of ${bytes} bytes`, async (t) => {
    const size = await same(t, async (pops) => {
      const limits = { pauseOutputBytes: 3_100_000 };
      const { holding, local, open } = await serve(
        t,
        times(50, (n) => valueOf(n, bytes)),
        { limits },
      );
      const redis = open();
      await redis.say('LPUSH session 1');
      holding.hold();
      redis.socket.write(Buffer.concat(pops(50).map((pop) => encode(...pop.split(' ')))));
      await holding.untilHeld(lost);
      await breakOff(t, redis);
      holding.release();
      // This follows the pops in the same session.
      await open().say('LPUSH session 2');
      return local.stack('s').size();
    });
    t.equal(size, 50 - lost);
  });

t.test('a popped value does not wait for the rest of its run', async (t) => {
  const { gate, holding, open } = await serve(t, times(8, valueOf));
  const redis = open();
  await redis.say('LPUSH session 1');
  holdAfter(3, gate, holding);
  const replies = redis.say(...equalPops(8));
  await until('the first values', () => valuesIn(redis.text).length === 3);
  holding.release();
  t.strictSame(valuesIn(await replies), newest(8));
});

t.test('pops that time out in the middle of a run get their own errors', async (t) => {
  const replies = await same(t, async (pops) => {
    const { gate, holding, open } = await serve(t, times(8, valueOf), { limits: { commandTimeoutMs: 1000 } });
    const redis = open();
    await until('a session', async () => (await redis.say('LPUSH session 1')).startsWith(':'));
    holdAfter(3, gate, holding);
    return redis.say(...pops(6));
  });
  t.match(replies, /^\$3 <7> \$3 <6> \$3 <5>( -TIMEOUT [^(]*\(unknown\)){3}$/);
});

t.test('pops behind a missing reply stop at the same number of replies', async (t) => {
  const size = await same(t, async (pops) => {
    const { local, open } = await serve(t, times(1100, valueOf));
    const redis = open();
    let resolve = (): void => {};
    const mayEnd = new Promise<void>((given) => (resolve = given));
    const send = Reflect.get(PushRun.prototype, 'send');
    const delayed = t.capture(
      PushRun.prototype,
      'send',
      function (this: PushRun, client, timeoutMs, onReplies) {
        send.call(this, client, timeoutMs, (replies) => void mayEnd.then(() => onReplies(replies)));
      },
    );
    const replies = redis.say('LPUSH other 1', ...pops(1100));
    await until('the pops', async () => (await local.stack('s').size()) <= 1100 - 1023);
    // Further pops would have left before this.
    await open().say('LPOP other', 'LPOP other');
    const size = await local.stack('s').size();
    resolve();
    delayed.restore();
    t.strictSame(valuesIn(await replies), newest(1100));
    return size;
  });
  t.equal(size, 1100 - 1023);
});

t.test('each pop is charged to the rate', async (t) => {
  const { open } = await serve(t, times(100, valueOf), { limits: { requestsPerSecondPerAddress: 10_000 } });
  const paid = t.capture(CommandPace.prototype, 'pay', Reflect.get(CommandPace.prototype, 'pay'));
  t.strictSame(valuesIn(await open().say(...equalPops(100))), newest(100));
  t.strictSame(
    paid().map(({ args }) => args),
    times(100, () => [encode('LPOP', 's').length]),
  );
});

for (const isAudited of [false, true])
  t.test(
    `logins and permissions apply to each pop, ${isAudited ? 'with' : 'without'} an audit log`,
    async (t) => {
      const seen = await same(t, async (pops) => {
        const file = new AuthFile(t);
        const [reader, writer, tenant] = [
          file.add('reader', ['read']),
          file.add('writer', ['read', 'write']),
          file.add('tenant', ['read', 'write']),
        ];
        file.users['tenant']!.namespace = 'other';
        file.write();
        const audit = path.join(testDir(t), 'audit');
        const { local, open, server } = await serve(t, times(20, valueOf), {
          auth: file.path,
          ...(isAudited ? { audit: { file: audit, writes: true } } : {}),
        });
        const replies = await open().say(
          ...pops(2),
          ...[reader, writer, tenant, reader].flatMap((token) => [`AUTH ${token}`, ...pops(5)]),
        );
        await server.close();
        const popsBy: Record<string, number> = {};
        for (const line of isAudited ? readFileSync(audit, 'utf8').trim().split('\n') : []) {
          const { name, action, outcome, count = 1 } = JSON.parse(line) as AuditLine;
          const key = `${name} ${action} ${outcome}`;
          if (action === 'pop' || action === 'request') popsBy[key] = (popsBy[key] ?? 0) + count;
        }
        return {
          replies: replies.match(/-NO[A-Z]+|\+OK|<\d+>|\$-1/g),
          size: await local.stack('s').size(),
          popsBy,
        };
      });
      const refused = times(5, () => '-NOPERM');
      const byLogin = [refused, newest(20, 5), times(5, () => '$-1'), refused];
      t.strictSame(seen.replies, [
        '-NOAUTH',
        '-NOAUTH',
        ...byLogin.flatMap((replies) => ['+OK', ...replies]),
      ]);
      t.equal(seen.size, 15);
      const lines = {
        'anonymous request refused': 2,
        'reader request refused': 10,
        'writer pop ok': 5,
        'tenant pop ok': 5,
      };
      t.strictSame(seen.popsBy, isAudited ? lines : {});
    },
  );

interface AuditLine {
  readonly name: string;
  readonly action: string;
  readonly outcome: string;
  readonly count?: number;
}

t.test('runs at a follower deliver each value once and in order when the leader fails', async (t) => {
  const cluster = await NodeCluster.start(t, 3);
  const leader = await cluster.settled();
  const node = cluster.nodes.find(({ id }) => id !== leader.id)!;
  await using local = Client.local(node, { timeoutMs: 60_000 });
  await local.stack('s').pushMany(times(3000, valueOf));
  const server = await startServer({ node, listen: { port: 0 } });
  t.teardown(() => closeServer(server));
  const redis = connect(t, server.port);
  const stopped = new Promise<number>((resolve) =>
    redis.socket.once('data', () =>
      resolve(cluster.stop(leader.id, { transfer: false }).then(() => valuesIn(redis.text).length)),
    ),
  );
  const replies = await redis.say(...equalPops(3000));
  t.ok((await stopped) < 3000, 'the leader has stopped in the middle');
  t.strictSame(valuesIn(replies), newest(3000));
});
