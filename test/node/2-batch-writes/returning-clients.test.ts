// @shares-process
import t from '../../support/tap.ts';
import { ReturningClients } from '../../../lib/node/2-batch-writes/returning-clients.ts';

const BATCH_MS = 1;

/** A leader and what waits there for the next batch. */
function leader(commandBytes = 100) {
  const queue = {
    queuedCommands: 0,
    get queuedBytes() {
      return this.queuedCommands * commandBytes;
    },
  };
  const clients = new ReturningClients(queue);
  let now = 0;
  return {
    clients,
    /** So many commands are committed while others wait. */
    commit(commands: number, queued: number): void {
      now += BATCH_MS;
      queue.queuedCommands = queued;
      clients.committed(commands, BATCH_MS, now);
    },
    /** Whether the next batch still waits, when so many commands are there after `ms`. */
    waits(queued: number, ms = 0): boolean {
      queue.queuedCommands = queued;
      return clients.areAwaited((now += ms));
    },
    /** Commits many batches, and returns how many of the next ones waited for their whole time. */
    waitsIn(batches: number, commands: number, queued: number): number {
      let count = 0;
      for (let i = 0; i < batches; i++) {
        this.commit(commands, queued);
        if (!this.waits(queued)) continue;
        count++;
        now = clients.untilMs;
        t.notOk(this.waits(queued), 'a wait ends');
      }
      return count;
    },
  };
}

/** One whose clients take turns in two groups, as it knows by now. */
function withTwoGroups(size: number) {
  const subject = leader();
  for (let i = 0; i < 4; i++) {
    t.notOk(subject.waits(size));
    subject.commit(size, size);
  }
  return subject;
}

t.test('two groups of clients that take turns are brought together, and stay together', (t) => {
  const { clients, commit, waits } = withTwoGroups(8);
  t.ok(waits(8), 'one group waits for the other, which has just been answered');
  t.ok(waits(15, 0.1));
  t.notOk(waits(16, 0.1), 'all are back');
  t.equal(clients.untilMs, Infinity);
  commit(16, 0);
  t.ok(waits(2, 0.1), 'the first to come back waits for the others');
  t.notOk(waits(16, 0.1));
  t.end();
});

t.test('the leader waits a millisecond for clients that do not return, and then stops waiting', (t) => {
  const { commit, waits } = withTwoGroups(8);
  t.ok(waits(8, 0.9));
  t.notOk(waits(8, 0.2));
  commit(8, 8);
  t.notOk(waits(8));
  t.end();
});

t.test('a few late clients do not end the waiting', (t) => {
  const { commit, waits } = withTwoGroups(8);
  t.ok(waits(13, 0.9));
  t.notOk(waits(13, 0.2));
  commit(13, 3);
  t.ok(waits(3), 'those are back with the next batch');
  t.notOk(waits(16));
  t.end();
});

t.test('the leader never waits for a single client, with one call at a time or many', (t) => {
  t.equal(leader().waitsIn(1000, 1, 0), 0);
  t.equal(leader().waitsIn(1000, 256, 0), 0);
  t.end();
});

t.test('the leader hardly ever waits for independent calls', (t) => {
  const subject = leader();
  subject.waitsIn(2000, 20, 20);
  t.ok(subject.waitsIn(10_000, 20, 20) <= 10);
  t.end();
});

t.test('a large batch leaves at once', (t) => {
  t.equal(leader(10_000).waitsIn(1000, 20, 20), 0);
  t.end();
});
