// Nodes change from plain connections to required TLS and back while they are killed. `npm run chaos -- --change-tls`
// does the same for longer, and test/cluster/peer-tls shows that the change itself causes no election.
import t from '../support/tap.ts';
import { runRound } from './chaos/round.ts';

t.test('nothing is lost or runs twice, and no call of a client with a session fails', async (t) => {
  const round = await runRound({ seed: 3, nodes: 3, durationMs: 600, changesTls: true });
  t.strictSame(round.wrong, []);
  t.ok(round.killed > 0, `${round.killed} processes killed`);
  t.comment(round.summary);
});
