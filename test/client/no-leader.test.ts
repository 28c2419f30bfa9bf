// @shares-process
import t from '../support/tap.ts';
import { Status } from '../../protocol/constants.ts';
import { settle } from '../node/support/snapshot-rig.ts';
import { ClockedClient } from './support/fake-requests.ts';

const WAITS = {
  'a push': (client: ClockedClient) => client.stack('s').push(1),
  'a read': (client: ClockedClient) => client.stack('s').size(),
  'a waiting pop': (client: ClockedClient) => client.stack('s').pop({ waitMs: 60_000 }),
};

for (const [name, call] of Object.entries(WAITS))
  t.test(`without a leader, ${name} is tried ever more rarely, and at once when there is one`, async (t) => {
    const client = new ClockedClient({ timeoutMs: 60_000 });
    t.teardown(() => {
      void client.close();
    });
    const node = client.requests;
    await client.pass(10);
    node.setLeader(null);
    node.refuseWith = Status.noLeader;
    call(client).catch(() => undefined);
    await client.pass(200);
    t.ok(node.frames.length >= 4, 'an ordinary election is not slept through');
    await client.pass(10_000);
    t.ok(node.frames.length < 45, `${node.frames.length} tries in ten seconds`);

    // Right after a try, the next is half a second away at least.
    for (const tries = node.frames.length; node.frames.length === tries;) await client.pass(10);
    await client.pass(50);
    const tries = node.frames.length;
    node.answers = () => false;
    node.setLeader({ id: 1, address: '' });
    for (let i = 0; i < 5; i++) await settle();
    t.equal(node.frames.length, tries + 1, 'the news of a leader ends the pause');
  });
