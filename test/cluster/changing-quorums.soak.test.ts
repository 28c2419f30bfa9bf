// Clients push and pop while it changes what a write needs, and who the members are, and while nodes and links fail, those
// of the newest members too. What the clients were told must be explicable. `npm run chaos -- --change-quorums` does the
// same for longer.
import t from '../support/tap.ts';
import { runRound } from './chaos/round.ts';

t.test('three nodes, and others that come and go', async (t) => {
  const round = await runRound({
    seed: 710,
    nodes: 3,
    durationMs: 9_000,
    deeds: ['kill-leader', 'freeze', 'stop', 'isolate'],
    changesQuorums: true,
    links: true,
  });
  t.strictSame(round.wrong, []);
  t.ok(round.done >= 300, `${round.done} operations done`);
  t.ok(round.elections >= 1, `${round.elections} terms went by`);
  t.comment(round.summary);
});
