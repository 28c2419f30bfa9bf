import { DatabaseSync } from 'node:sqlite';
import { join } from 'node:path';
import t from '../support/tap.ts';
import { Client, combine, RaftNode, StackMachine, type StateMachine, wrapMachine } from '../../lib/index.ts';
import { simulate } from '../../lib/testing.ts';
import { until } from '../support/until.ts';
import { testDir } from '../support/test-dir.ts';

const ignore = (): void => undefined;
const logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };
const alone = (dataDir: string) => ({ id: 1, cluster: ['127.0.0.1:0'], dataDir, logger });

/** Its database throws if it is used or closed after it has been closed. */
class WithDatabase extends StackMachine {
  readonly db = new DatabaseSync(':memory:');
  readonly events: string[] = [];

  override apply(...command: Parameters<StackMachine['apply']>): number {
    this.#note('apply');
    return super.apply(...command);
  }

  override snapshot(): ReturnType<StackMachine['snapshot']> {
    this.#note('snapshot');
    return super.snapshot();
  }

  close(): void {
    this.#note('close');
    this.db.close();
  }

  #note(call: string): void {
    this.db.exec('SELECT 1');
    this.events.push(call);
  }
}

class Closing extends WithDatabase {
  [Symbol.dispose](): void {
    this.close();
  }
}

t.test('the node closes its machine after the last command and snapshot', async (t) => {
  const machine = new Closing();
  const node = await RaftNode.start({ ...alone(testDir(t)), machine });
  const client = Client.local(node);
  await client.stack('s').push(1);
  await node.takeSnapshot();
  const last = client.stack('s').push(2);
  await node.close();
  t.equal(await last, 2);
  t.strictSame(machine.events, ['apply', 'snapshot', 'apply', 'close']);
  t.equal(node.status().machine, machine.name, 'the node can still describe itself');
});

t.test('an asynchronous disposal is awaited, and preferred', async (t) => {
  const machine = Object.assign(new Closing(), {
    async [Symbol.asyncDispose]() {
      await new Promise(setImmediate);
      machine.events.push('async');
    },
  });
  await (await RaftNode.start({ ...alone(testDir(t)), machine })).close();
  t.equal(machine.events.at(-1), 'async');
  t.ok(machine.db.isOpen);
  machine.close();
  t.notOk(machine.db.isOpen, 'a close that the disposal has not used still works');
});

t.test('a machine that is not disposable stays open', async (t) => {
  const machine = new WithDatabase();
  await (await RaftNode.start({ ...alone(testDir(t)), machine })).close();
  t.ok(machine.db.isOpen);
});

t.test('a program may close its machine itself', async (t) => {
  let events: string[];
  {
    using machine = new Closing();
    ({ events } = machine);
    await using node = await RaftNode.start({ ...alone(testDir(t)), machine });
    await node.close();
    machine.close();
    machine[Symbol.dispose]();
  }
  t.equal(events.filter((call) => call === 'close').length, 1, 'afterwards');

  const machine = Object.assign(new StackMachine(), { [Symbol.dispose]: () => db.close() });
  const db = new DatabaseSync(':memory:');
  const node = await RaftNode.start({ ...alone(testDir(t)), machine });
  db.close();
  await node.close();
  t.equal(node.failure, null, 'or before');
});

t.test('a failed start closes its own machine, and no other', async (t) => {
  const dataDir = testDir(t);
  const running = new Closing();
  await using node = await RaftNode.start({ ...alone(dataDir), machine: running });
  for (const [options, code] of [
    [{ takeoverMs: 0 }, 'DIRECTORY_LOCKED'],
    [{ id: -1 }, 'BAD_OPTION'],
  ] as const) {
    const machine = new Closing();
    await t.rejects(RaftNode.start({ ...alone(dataDir), ...options, machine }), { code });
    t.strictSame(machine.events, ['close'], code);
    await t.rejects(RaftNode.start({ ...alone(testDir(t)), machine }), {
      message: /create a new state machine/,
    });
  }
  await t.rejects(RaftNode.start({ ...alone(testDir(t)), machine: running }), { code: 'BAD_OPTION' });
  t.equal(await Client.local(node).stack('s').push(1), 1);
});

t.test('a replica closes the machine of its factory if it cannot start', async (t) => {
  const dataDir = join(import.meta.filename, 'below-a-file');
  for (const options of [{}, { heartbeatMs: -1 }]) {
    const machine = new Closing();
    await t.rejects(
      RaftNode.start({ autopilot: true, voters: 1, dataDir, logger, machine: () => machine, ...options }),
    );
    t.strictSame(machine.events, ['close']);
  }
});

t.test('a failure of the node closes the machine', async (t) => {
  const inner = new Closing();
  const plain: StateMachine = inner;
  const machine = wrapMachine(plain, {
    apply() {
      throw new Error('a bug');
    },
  });
  const node = await RaftNode.start({ ...alone(testDir(t)), machine });
  await t.rejects(Client.local(node).stack('s').push(1));
  await node.closed;
  t.strictSame(inner.events, ['close'], 'also inside a wrapper');
});

t.test('a combined machine closes its members', async (t) => {
  const base = new Closing();
  const machine = combine({ name: base.name, base, parts: [] });
  await (await RaftNode.start({ ...alone(testDir(t)), machine })).close();
  t.notOk(base.db.isOpen);
});

t.test('a later close by the program gets the result of the first', async (t) => {
  const machine = Object.assign(new StackMachine(), {
    close: () => Promise.resolve('closed'),
    [Symbol.asyncDispose]: () => machine.close().then(ignore),
  });
  await (await RaftNode.start({ ...alone(testDir(t)), machine })).close();
  t.equal(await machine.close().then(String), 'closed');
  await t.resolves(machine[Symbol.asyncDispose]().then(ignore));
});

t.test("a wrapper's own disposal replaces that of its machine", async (t) => {
  let closed = 0;
  const inner: StateMachine = Object.assign(new StackMachine(), { [Symbol.dispose]: () => closed++ });
  const machine = wrapMachine(inner, { [Symbol.dispose]: () => inner[Symbol.dispose]!() });
  await (await RaftNode.start({ ...alone(testDir(t)), machine })).close();
  t.equal(closed, 1);
});

t.test('the read of a cancelled snapshot ends before the machine is closed', async (t) => {
  const events: string[] = [];
  const gate = Promise.withResolvers<null>();
  const machine: StateMachine = {
    ...{ name: 'slow', version: 1, apply: () => 0, query: () => 0, restore: () => Promise.resolve() },
    snapshot: () => ({
      async *chunks() {
        events.push('read begins');
        await gate.promise;
        events.push('read ends');
        yield Uint8Array.of(1);
      },
      release: () => void events.push('release'),
    }),
    [Symbol.dispose]: () => void events.push('dispose'),
  };
  const node = await RaftNode.start({ ...alone(testDir(t)), machine });
  await node.ready();
  node.takeSnapshot().catch(ignore);
  await until('the read', () => events.length > 0);
  const closing = node.close();
  await until('the cancellation', () => events.includes('release'));
  // A node that does not wait has closed its machine by now.
  await Promise.race([closing, new Promise((resolve) => setTimeout(resolve, 200))]);
  gate.resolve(null);
  await closing;
  t.strictSame(events.slice(0, 3), ['read begins', 'release', 'read ends']);
  t.equal(events.at(-1), 'dispose');
});

t.test('a simulation closes all of its machines', async (t) => {
  const made: Closing[] = [];
  const machine = (): Closing => made[made.push(new Closing()) - 1]!;
  await simulate({ machine, seeds: 1, step: ({ client }) => client.stack('s').push(1).then(ignore, ignore) });
  t.ok(made.length >= 3);
  t.notOk(made.some(({ db }) => db.isOpen));
});
