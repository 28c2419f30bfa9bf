// @shares-process
import t from '../../../support/tap.ts';
import { logOutages } from '../../../../lib/node/8-api/status/log-outages.ts';
import { systemRuntime } from '../../../../lib/util/runtime.ts';

t.test('an outage is a warning that is repeated, and an election is none', async (t) => {
  const said: [number, string][] = [];
  let nowMs = 0;
  let due: { atMs: number; callback: () => void } | null = null;
  const pass = (ms: number): void => {
    const endMs = nowMs + ms;
    for (let next = due; next !== null && next.atMs <= endMs; next = due) {
      [nowMs, due] = [next.atMs, null];
      next.callback();
    }
    nowMs = endMs;
  };
  let setLeader = (_leader: object | null): void => undefined;
  logOutages(
    {
      closed: new Promise(() => undefined),
      onLeader: (listener) => (setLeader = listener),
      status: () => ({ whyNoLeader: 'two nodes are down' }),
    },
    {
      logger: { warn: (fields, message) => said.push([(fields as { seconds: number }).seconds, message]) },
      runtime: {
        ...systemRuntime,
        now: () => nowMs,
        timer: (delayMs, callback) => {
          due = { atMs: nowMs + delayMs, callback };
          return () => (due = null);
        },
      },
    },
  );
  pass(2000);
  setLeader({ id: 1 });
  pass(60_000);
  t.strictSame(said, []);
  setLeader(null);
  pass(1_000_000);
  setLeader({ id: 2 });
  pass(1_000_000);
  t.strictSame(
    said.map(([seconds]) => seconds),
    [5, 15, 35, 75, 155, 315, 615, 915, 1000],
  );
  t.equal(said[0]![1], 'this node cannot serve requests: two nodes are down');
  t.match(said.at(-1)![1], /^the outage is over/);
});
