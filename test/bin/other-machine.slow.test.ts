import t from '../support/tap.ts';
import { defineMachine } from '../../lib/machine/defined/define-machine.ts';
import { startServer } from '../../lib/server.ts';
import { NodeCluster } from '../support/cluster/node-cluster.ts';
import { CommandHost, run } from './support/run-command.ts';

const COMMANDS = [
  'map put m k v',
  'map get m k',
  'map delete m k',
  'map list',
  'map list m',
  'map watch m',
  'watch m',
  'watch m --after 1',
  'lock',
  'lock l',
  'lock l --release owner',
  'lock l -- true',
  'counter add c',
  'counter get c',
  'counter delete c',
  'counter list',
  'queue push q v',
  'queue take q',
  'queue ack q 1 1',
  'queue extend q 1 1',
  'queue back q 1 1',
  'queue fail q 1 1',
  'queue work q -- true',
  'queue work q --until-empty -- true',
  'queue list',
  'queue status q',
  'queue set q --max-tries 3',
  'queue failed q',
  'queue retry q --all',
  'queue discard q --all',
  'queue drop q',
  'queue schedule q s v --every 1000ms',
  'queue unschedule q s',
  'queue schedules q',
  'create s',
  'exists s',
  'push s v',
  'pop s',
  'top s',
  'size s',
  'list',
  'drop s',
];

/** Lines of `cordwood nc`. */
const LINES = [
  'put m k v',
  'get m k',
  'delete m k',
  'keys m',
  'lock l owner',
  'unlock l owner',
  'holder l',
  'add c',
  'value c',
  'enqueue q v',
  'take q',
  'ack q 1 1',
  'back q 1 1',
  'fail q 1 1',
  'jobs q',
  'push s v',
  'top s',
];

t.test('no command reaches a machine that has only commands of its own', async (t) => {
  const seen: unknown[] = [];
  const machine = defineMachine({
    name: 'own',
    version: 1,
    initial: () => ({}),
    apply: (_state, command) => seen.push(command),
    query: (_state, query) => seen.push(query),
  });
  const cluster = await NodeCluster.start(t, 1, { machineOf: () => machine });
  const server = await startServer({ node: await cluster.leader(), listen: { port: 0 } });
  const host = new CommandHost();
  t.teardown(async () => {
    await host.close();
    await server.close();
  });
  const env = { CORDWOOD_ADDR: server.address };
  for (const command of COMMANDS) {
    const { code, stdout, stderr } = await host.run(command.split(' '), env);
    t.match(
      { code, stdout, stderr },
      { code: 3, stdout: /^$/, stderr: /^cordwood: UNSUPPORTED .*machine "own".*\(not_applied\)\n$/ },
      command,
    );
  }
  const { stdout } = await run(['nc'], { env, input: `${LINES.join('\n')}\n` });
  const replies = stdout.split('\n');
  t.equal(replies.pop(), '');
  t.equal(replies.length, LINES.length);
  for (const [i, line] of LINES.entries()) t.match(replies[i], /^ERR UNSUPPORTED .*machine "own"/, line);
  t.strictSame(seen, []);
});
