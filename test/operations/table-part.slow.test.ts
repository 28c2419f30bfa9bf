// examples/leaderboard.js, as a program outside the package uses it. The example runs its own simulation.
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { readDocument } from '../docs/support/fences.ts';
import { Workplace } from '../docs/support/workplace.ts';
import { AuthFile } from '../server/access/support/auth-file.ts';
import { RespClient } from '../server/resp/support/resp-client.ts';
import { ask, errorOf } from '../server/support/http.ts';
import { until } from '../support/until.ts';

t.test(
  'a data type outside the package has routes, commands, permissions, namespaces and metrics',
  async (t) => {
    const place = await Workplace.open(t);
    writeFileSync(path.join(place.dir, 'leaderboard.js'), readDocument('examples/leaderboard.js'));
    const file = new AuthFile(t);
    const [ops, game] = [file.add('ops', ['read', 'write', 'metrics']), file.add('game', ['read', 'write'])];
    const only = [{ kind: 'leaderboards', prefix: 'chess', operations: ['submit', 'top'] }];
    Object.assign(file.users['game']!, { namespace: 'games', only });
    file.write();
    const program = place.startModule(`
    import { RaftNode } from 'cordwood';
    import { startServer } from 'cordwood/server';
    import { machine } from './leaderboard.js';
    const node = await RaftNode.start({ id: 1, cluster: ['127.0.0.1:0'], dataDir: 'data', machine: machine() });
    console.log((await startServer({ node, listen: { port: 0 }, auth: ${JSON.stringify(file.path)} })).port);
  `);
    const port = await until('the port', () => {
      if (program.child.exitCode !== null) throw new Error(program.stderr());
      return Number(program.stdout()) || null;
    });
    const resp = new RespClient(port);
    const http = (token: string, route: string, body?: string): ReturnType<typeof ask> =>
      ask(port, route, {
        headers: { authorization: `Bearer ${token}` },
        ...(body === undefined ? {} : { method: 'POST', body }),
      });
    try {
      t.equal((await http(game, '/v1/leaderboards/chess/ann', '{"points":12}')).text, '{"best":12}\n');
      t.equal(
        await resp.say(`auth ${game}`, 'board submit chess ann 3', 'board submit chess bob 30'),
        '+OK :12 :30',
      );
      t.strictSame(JSON.parse((await http(game, '/v1/leaderboards/chess?count=1')).text), {
        players: [{ player: 'bob', points: 30 }],
      });
      t.match(await resp.say('board submit go ann 1', 'board best chess ann'), /^-NOPERM .* -NOPERM /);
      t.match(await resp.say('board submit chess ann many'), /^-MALFORMED .*whole number/);
      t.match(errorOf(await http(ops, '/v1/leaderboards/chess/ann')), {
        code: 'NOT_FOUND',
        message: '"ann" has no score on "chess"',
      });
      t.equal((await http(ops, '/v1/leaderboards/chess/ann?namespace=games')).text, '{"best":12}\n');
      await http(ops, '/v1/leaderboards/go/ann', '{"points":1}');
      t.match((await http(ops, '/metrics')).text, /^cordwood_machine_board_keys 2$/m);
    } finally {
      resp.socket.destroy();
      program.child.kill('SIGKILL');
      await program.finished;
    }
  },
);
