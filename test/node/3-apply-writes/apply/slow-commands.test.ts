import { encode } from '@msgpack/msgpack';
import { Client, collection, defineMachine } from '../../../../lib/engine.ts';
import { CommandCosts } from '../../../../lib/node/0-base/opened/command-costs.ts';
import { systemRuntime } from '../../../../lib/util/runtime.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { encodeCommand } from '../../../../protocol/client/client-codec.ts';
import t from '../../../support/tap.ts';
import { FAST_ELECTIONS, NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

class Rig {
  #nowMs = 0;
  readonly #costs = new CommandCosts({ now: () => this.#nowMs });

  execute(command: Uint8Array, tookMs: number, count: number): void {
    const frame = framesOf(command, 1);
    for (let i = 0; i < count; i++) {
      this.#costs.beginBatch();
      this.#nowMs += tookMs;
      this.#costs.executed(frame, 0, frame.length);
    }
  }

  /** Returns how many of 100 such commands fit into one entry. */
  fitting(command: Uint8Array): number {
    const frames = framesOf(command, 100);
    return (100 * this.#costs.entryEnd(frames, 0, frames.length)) / frames.length;
  }
}

function framesOf(command: Uint8Array, count: number): Uint8Array {
  const out = new ByteWriter();
  for (let i = 0; i < count; i++) encodeCommand(out, 0, 0, 0, 0, command);
  return out.take();
}

const FORMATS: Record<string, (op: number, argument: number) => Uint8Array> = {
  numbers: (op, argument) => encode([op, argument]),
  names: (op, argument) => encode([`command${op}`, argument]),
  objects: (op, argument) => encode({ op, argument }),
  JSON: (op, argument) => Buffer.from(JSON.stringify({ op, argument })),
  bytes: (op, argument) => Uint8Array.of(op, argument),
};

for (const [name, command] of Object.entries(FORMATS))
  t.test(`quick commands do not hide the cost of slow ones: ${name}`, async (t) => {
    const rig = new Rig();
    rig.execute(command(1, 5), 3, 20);
    rig.execute(command(2, 5), 0.01, 2000);
    t.strictSame([rig.fitting(command(1, 6)), rig.fitting(command(2, 6))], [2, 100]);
  });

t.test('the estimate ignores pauses of the process, and follows lasting changes', async (t) => {
  const rig = new Rig();
  const command = encode([1]);
  for (let i = 0; i < 30; i++) {
    rig.execute(command, 0.01, 50);
    rig.execute(command, 100, 1);
  }
  t.equal(rig.fitting(command), 100);
  rig.execute(command, 100, 10);
  t.equal(rig.fitting(command), 1);
  t.equal(rig.fitting(encode([2])), 1, 'an unknown command is assumed to be like the others');
  rig.execute(command, 0.01, 500);
  t.equal(rig.fitting(command), 100);
});

t.test('a burst yields to the event loop, and each client gets its answers in order', async (t) => {
  const cluster = await NodeCluster.start(t, 0, { ...FAST_ELECTIONS, spares: 2 });
  let mostInTurn = 0;
  for (const id of [1, 2]) {
    let [workMs, inTurn] = [0, 0];
    const machine = defineMachine({
      name: 'slow',
      collections: { counts: collection<number>() },
      commands: {
        count({ counts }, key: string) {
          workMs += 3;
          if (inTurn++ === 0) setImmediate(() => (inTurn = 0));
          mostInTurn = Math.max(mostInTurn, inTurn);
          counts.set(key, (counts.get(key) ?? 0) + 1);
          return counts.get(key);
        },
      },
    });
    const runtime = { ...systemRuntime, now: () => systemRuntime.now() + workMs };
    await cluster.startNode(id, {
      cluster: [cluster.peerAddress(1), cluster.peerAddress(2)],
      machine,
      runtime,
      electionTimeoutMs: 2000,
    });
  }
  await cluster.settled();
  await using one = Client.local(cluster.node(1), { timeoutMs: 60_000 });
  await using two = Client.local(cluster.node(2), { timeoutMs: 60_000 });
  for (let i = 0; i < 10; i++) for (const client of [one, two]) await client.send(['count', 'first']);
  const framesBefore = (await cluster.settled())[INTERNALS].state.frames;
  const expected = Array.from({ length: 101 }, (_, i) => i + 1);
  const burst = (client: Client, key: string): Promise<unknown[]> =>
    Promise.all(expected.map(() => client.send(['count', key])));
  t.strictSame(await Promise.all([burst(one, 'a'), burst(two, 'b')]), [expected, expected]);
  t.ok(mostInTurn <= 6, `${mostInTurn} commands in one turn`);
  t.equal((await cluster.settled())[INTERNALS].state.frames - framesBefore, 202, 'no command was retried');
});
