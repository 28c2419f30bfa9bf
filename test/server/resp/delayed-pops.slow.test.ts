// The node's side is in test/sim/links/delayed-pops.slow.test.ts.
import t, { type Test } from '../../support/tap.ts';
import { Client } from '../../../lib/index.ts';
import { startServer } from '../../../lib/server.ts';
import { until } from '../../support/until.ts';
import { closeServer } from '../support/close-server.ts';
import { ask } from '../support/http.ts';
import { HoldingNode } from '../support/holding-node.ts';
import { RespClient } from './support/resp-client.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const TIMEOUT_MS = 1000;

/** Each command has a connection and a source of its own. */
const TAKES: readonly (readonly [commands: string[], replies: RegExp])[] = [
  [['LPOP 0'], /^\$1 c$/],
  [['LPOP 1', 'LPOP 1', 'LPOP 1'], /^\$1 c \$1 b \$1 a$/],
  [['LPOP 2 2'], /^\*2 \$1 c \$1 b$/],
  [['BLPOP 3 0.01'], /^\*2 \$1 3 \$1 c$/],
  [['LMOVE 4 to LEFT LEFT'], /^\$1 c$/],
  [['BLMOVE 5 to LEFT LEFT 0.01'], /^\$1 c$/],
  [['pop 6 --idempotency-key once'], /^\$1 c$/],
  [['queue take jobs'], / value \$3 job/],
];

/** Holds back the commands of `TAKES` until they have outlasted their timeouts, while the node reports a transfer. */
async function delayTakes(t: Test) {
  const holding = await HoldingNode.start(t);
  const transfer = { advances: true, asked: 0 };
  const { node } = holding;
  Object.defineProperty(node[INTERNALS], 'isAwaitingTransfer', {
    get() {
      transfer.asked++;
      return transfer.advances;
    },
  });
  await using local = Client.local(holding.real);
  for (const name of TAKES.keys()) await local.stack(String(name)).pushMany(['a', 'b', 'c']);
  await local.stack('http').pushMany(['a', 'b', 'c']);
  await local.queue('jobs').push('job');
  // This activates moves.
  await local.stack('0').trim(3);
  const server = await startServer({ node, listen: { port: 0 }, limits: { commandTimeoutMs: TIMEOUT_MS } });
  t.teardown(() => closeServer(server));
  const say = (...commands: string[]): Promise<string> => {
    const redis = new RespClient(server.port);
    t.teardown(() => void redis.socket.destroy());
    return redis.say(...commands);
  };
  await until('a session', async () => (await say('LPUSH session 1')).startsWith(':'));
  const pop = (headers = {}): Promise<string> =>
    ask(server.port, '/v1/stacks/http/pop', { method: 'POST', headers }).then(({ text }) => text);
  await pop();
  holding.hold();
  const overHttp = pop();
  const replies = Promise.all(TAKES.map(([commands]) => say(...commands)));
  await holding.untilHeld(TAKES.flatMap(([commands]) => commands).length + 1);
  t.match(await pop({ 'x-timeout-ms': '100' }), 'TIMEOUT', "a request's own timeout is a hard limit");
  // Together, these outlast the timeout of each command that is held.
  for (let i = 0; i < 2; i++)
    t.match(await say('LPUSH other 1'), /^-TIMEOUT /, 'a push has no value to lose, and times out');
  t.ok(transfer.asked > 0);
  return { holding, transfer, replies, overHttp };
}

t.test('no command that takes a value times out while a transfer from the leader advances', async (t) => {
  const { holding, replies, overHttp } = await delayTakes(t);
  holding.release();
  t.match(await overHttp, '"value":"b"');
  for (const [i, reply] of (await replies).entries()) t.match(reply, TAKES[i]![1]);
});

t.test('each of them times out when the leader falls silent', async (t) => {
  const { holding, transfer, replies, overHttp } = await delayTakes(t);
  transfer.advances = false;
  t.match(await overHttp, 'TIMEOUT');
  for (const reply of await replies) t.match(reply, /^(-TIMEOUT [^(]*\(unknown\) ?)+$/);
  holding.release();
});
