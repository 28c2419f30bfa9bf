// @shares-process
// When the time of a call is over that an outage has delayed.
import t from '../../support/tap.ts';
import type { CordwoodError } from '../../../lib/client.ts';
import { Stacks } from '../../../lib/data/stacks/operations.ts';
import { runOperation } from '../../../lib/operations/run-operation.ts';
import { IS_TIMEOUT_GIVEN, type RunOptions } from '../../../lib/operations/run-options.ts';
import { Status } from '../../../protocol/constants.ts';
import type { Ending } from '../../support/ending.ts';
import { ClockedClient } from '../support/fake-requests.ts';

const TIMEOUT_MS = 1000;
const OUTAGE_MS = 800;
/** The fake node delays its responses to pings too, which must not look like a stall. */
const SETTINGS = { timeoutMs: TIMEOUT_MS, stallMs: 60_000 };

type MakeCall = (client: ClockedClient) => Promise<unknown>;

/** Makes a call during an outage. The copy that is sent afterwards gets its response after `answerMs`. */
async function delayedCall(t: Ending, call: MakeCall, answerMs: number, refusal = 0) {
  const client = new ClockedClient(SETTINGS);
  t.teardown(() => void client.close());
  const node = client.requests;
  const pushed = client.stack('s').pushMany(['a', 'b', 'c']);
  await client.pass(50);
  await pushed;
  node.setLeader(null);
  node.refuseWith = Status.noLeader;
  const sinceMs = client.runtime.now();
  let end: { result: unknown; afterMs: number } | undefined;
  void call(client)
    .catch((error: unknown) => `${(error as CordwoodError).code} ${(error as CordwoodError).outcome}`)
    .then((result) => (end = { result, afterMs: client.runtime.now() - sinceMs }));
  await client.pass(OUTAGE_MS);
  node.refuseWith = refusal;
  node.delayMs = answerMs;
  node.setLeader({ id: 1, address: '' });
  const sentBefore = node.frames.length;
  await client.pass(3 * TIMEOUT_MS);
  return { ...end!, copies: node.frames.slice(sentBefore).filter(({ body }) => body.includes('s')).length };
}

const ofServer =
  (options: RunOptions): MakeCall =>
  (client) =>
    runOperation(client, { operation: Stacks.pop, fields: { name: 's' } }, options).then(
      (result) => (result!['value'] as Uint8Array).length,
    );

t.test('a pop with the default timeout has that long for its response', async (t) => {
  const calls: [string, MakeCall, unknown][] = [
    ['pop', (client) => client.stack('s').pop(), 'c'],
    ['with a signal', (client) => client.stack('s').pop({ signal: new AbortController().signal }), 'c'],
    ['popMany', (client) => client.stack('s').popMany(2), ['c', 'b']],
    ["a server's pop", ofServer({ timeoutMs: TIMEOUT_MS }), 2],
    ['with another default', ofServer({ timeoutMs: TIMEOUT_MS + 1 }), 2],
  ];
  for (const [name, call, result] of calls)
    t.strictSame((await delayedCall(t, call, 900)).result, result, name);
});

t.test('the timeout of a pop is extended only once', async (t) => {
  const { result, afterMs } = await delayedCall(t, (client) => client.stack('s').pop(), 1500);
  t.equal(result, 'TIMEOUT unknown');
  t.ok(afterMs >= OUTAGE_MS + TIMEOUT_MS && afterMs < 2 * TIMEOUT_MS, `after ${afterMs} ms of virtual time`);
});

t.test('a pop that is refused after its own deadline is not sent again', async (t) => {
  t.match(await delayedCall(t, (client) => client.stack('s').pop(), 400, Status.noLeader), {
    result: 'NO_LEADER not_applied',
    copies: 1,
  });
});

t.test('an explicit timeout, and that of every other call, is a hard limit', async (t) => {
  const calls: Record<string, MakeCall> = {
    timeoutMs: (client) => client.stack('s').pop({ timeoutMs: TIMEOUT_MS }),
    'X-Timeout-Ms': ofServer({ timeoutMs: TIMEOUT_MS, [IS_TIMEOUT_GIVEN]: true }),
    'a pop with a key': (client) => client.stack('s').pop({ idempotencyKey: 'k' }),
    'a move': (client) => client.stack('s').move('t'),
    'a push': (client) => client.stack('s').push(1),
  };
  for (const [name, call] of Object.entries(calls)) {
    const { result, afterMs } = await delayedCall(t, call, 900);
    t.equal(result, 'TIMEOUT unknown', name);
    t.ok(afterMs < TIMEOUT_MS + 100, name);
  }
});

t.test('of a batch, only the pops get more time', async (t) => {
  const calls: MakeCall = async (client) => {
    const outcomeOf = (call: Promise<unknown>) =>
      call.catch((error: unknown) => (error as CordwoodError).code);
    // Once this one has been refused, the others stay in the client, as one batch.
    void outcomeOf(client.stack('other').push(0));
    await new Promise<void>((resolve) => client.runtime.timer(100, resolve));
    const batch = [
      client.stack('other').push(1),
      client.stack('s').pop(),
      client.stack('other').push(2),
      client.stack('s').pop(),
    ];
    return Promise.all(batch.map(outcomeOf));
  };
  t.strictSame((await delayedCall(t, calls, 900)).result, ['TIMEOUT', 'c', 'TIMEOUT', 'b']);
});
