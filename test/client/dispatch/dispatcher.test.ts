// @shares-process
import t from '../../support/tap.ts';
import { Kind, Status } from '../../../protocol/constants.ts';
import { ClockedClient } from '../support/fake-requests.ts';

t.test('calls made in one turn leave in the order in which they were made', async (t) => {
  await using client = new ClockedClient();
  const sizes = Promise.all([1, 2, 3].map((value) => client.stack('s').push(value)));
  await client.pass(100);
  t.strictSame(await sizes, [1, 2, 3]);
});

t.test('a refused command is sent again until it is accepted', async (t) => {
  await using client = new ClockedClient();
  client.requests.refuseWith = Status.noLeader;
  const pushed = client.stack('s').push(1);
  await client.pass(200);
  t.ok(client.requests.frames.length > 1);
  client.requests.refuseWith = 0;
  await client.pass(200);
  t.equal(await pushed, 1);
});

t.test('without a leader, a command fails as not applied', async (t) => {
  await using client = new ClockedClient({ timeoutMs: 1000 });
  client.requests.refuseWith = Status.noLeader;
  const pushed = client.stack('s').push(1);
  await Promise.all([t.rejects(pushed, { code: 'NO_LEADER', outcome: 'not_applied' }), client.pass(1500)]);
});

t.test('an old refusal does not explain why a node is silent', async (t) => {
  await using client = new ClockedClient({ timeoutMs: 5000 });
  client.requests.refuseWith = Status.noLeader;
  const read = client.stack('s').top();
  await client.pass(200);
  client.requests.refuseWith = 0;
  client.requests.answers = () => false;
  const rejected = t.rejects(read, {
    code: 'TIMEOUT',
    outcome: 'not_applied',
    message: 'no answer in time; the request did not run',
  });
  await Promise.all([rejected, client.pass(5500)]);
});

t.test('a command without an answer fails with an unknown outcome', async (t) => {
  await using client = new ClockedClient({ timeoutMs: 1000 });
  client.requests.answers = ({ kind }) => kind !== Kind.command;
  const pushed = client.stack('s').push(1);
  await Promise.all([t.rejects(pushed, { code: 'TIMEOUT', outcome: 'unknown' }), client.pass(1500)]);
});

t.test('closing the client settles every call', async (t) => {
  const client = new ClockedClient();
  client.requests.answers = () => false;
  const calls = [client.stack('s').push(1), client.stack('s').top()];
  await client.pass(50);
  const settled = Promise.allSettled(calls);
  void client.close();
  for (const result of await settled) t.match(result, { status: 'rejected', reason: { code: 'CLOSED' } });
});
