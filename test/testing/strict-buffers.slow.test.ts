import {
  builtInMachine,
  type SnapshotView,
  type StateMachine,
  Status,
  wrapMachine,
} from '../../lib/index.ts';
import { faultErrors, simulate, simulateUpgrade } from '../../lib/testing.ts';
import { BlobMachine, StreamingBlobMachine } from '../machine/support/blob-machine.ts';
import t from '../support/tap.ts';

type Apply = Parameters<StateMachine['query']>;

const run = (machine: () => StateMachine, more: object = {}): ReturnType<typeof simulate> =>
  simulate({
    machine,
    seeds: 3,
    nodes: 3,
    clients: 3,
    options: { snapshotLogBytes: 1024 },
    step: ({ client, rng }) => client.send(rng.next()),
    ...more,
  });

function keeping(keep: (...args: Apply) => Uint8Array): () => StateMachine {
  return () => {
    let kept: Uint8Array = new Uint8Array(0);
    return wrapMachine(new BlobMachine(), {
      apply(bytes, start, end, out) {
        kept = keep(bytes, start, end, out.u8(1));
        return Status.ok;
      },
      snapshot: (): SnapshotView => ({ chunks: () => [kept], release: () => undefined }),
    });
  };
}

t.test('a machine that keeps or modifies borrowed bytes fails without any fault or invariant', async (t) => {
  const calm = { seeds: 1, clients: 1, faults: [], options: { snapshotLogBytes: 1 << 20 } };
  await run(
    keeping((bytes, start, end) => bytes.slice(start, end)),
    calm,
  );
  await t.rejects(
    run(
      keeping((bytes, start, end) => bytes.subarray(start, end)),
      calm,
    ),
    /copies the bytes/,
  );
  await t.rejects(
    run(
      keeping((...[, , , out]) => out.buffer.subarray(out.position - 1, out.position)),
      calm,
    ),
    /copies the bytes/,
  );
  await t.rejects(
    run(
      keeping((bytes, start, end) => bytes.fill(0, start, end)),
      calm,
    ),
    /read-only/,
  );
});

t.test('a machine that expects its snapshot in one chunk fails', async (t) => {
  class OneChunk extends BlobMachine {
    override async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
      for await (const chunk of chunks) this.content = Buffer.from(chunk);
    }
  }
  await t.rejects(
    run(() => new OneChunk()),
    /chunks of any size/,
  );
});

t.test('a machine with asynchronous I/O passes, and its runs are reproducible', async (t) => {
  const machine = (): StateMachine => new StreamingBlobMachine();
  const result = await run(machine);
  t.ok(result.events.has('snapshots installed'));
  t.strictSame(await run(machine), result);
  await simulateUpgrade({ from: machine, to: machine, seeds: 1, step: ({ client }) => client.send(1) });
});

t.test('the built-in data types keep no borrowed bytes', async (t) => {
  const { seeds } = await simulate({
    machine: () => wrapMachine(builtInMachine(), {}),
    seeds: 2,
    nodes: 3,
    clients: 1,
    options: { snapshotLogBytes: 4096 },
    expectedErrors: [...faultErrors, 'CONFLICT'],
    step: ({ client }) =>
      client.transaction(async (tx) => {
        const map = tx.map<number>('m');
        map.put('k', ((await map.get('k')) ?? 0) + 1);
        tx.queue('q').push(Buffer.of(1, 2));
      }),
  });
  t.equal(seeds, 2);
});
