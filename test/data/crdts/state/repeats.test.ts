// @shares-process
import t from '../../../support/tap.ts';
import { Random } from '../../../../lib/core/random.ts';
import { MergedOp } from '../../../../lib/data/crdts/operations.ts';
import { RememberedKeys } from '../../../../lib/data/crdts/service/remembered-keys.ts';
import { CrdtData, replicaId } from '../../../../lib/data/crdts/state/index.ts';
import { pick } from '../../../../lib/testing/scenario.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { decodeValue, encodeValue } from '../../../../protocol/msgpack/msgpack.ts';

/** One key of a map at one node. A request is a number: its value, and its idempotency key. */
class Node {
  readonly #id: number;
  readonly #data: CrdtData;
  readonly #keys = new RememberedKeys();

  constructor(id: number) {
    this.#id = id;
    this.#data = new CrdtData({ replica: replicaId(id, new Uint8Array(12).fill(id)) });
  }

  get value(): unknown {
    const [query, out] = [encodeValue([MergedOp.mapGet, 'm', 'k']), new ByteWriter(16)];
    this.#data.query(query, 0, query.length, out);
    return decodeValue(out.take());
  }

  put(request: number, timeMs: number): void {
    if (this.#keys.get(`${request}`) !== undefined) return;
    const [command, out] = [encodeValue([MergedOp.mapPut, 'm', 'k', request]), new ByteWriter(16)];
    const { status, ...effect } = this.#data.applyKeyed(
      command,
      0,
      command.length,
      timeMs,
      out,
      new ByteWriter(256),
    );
    const runs = [{ ...effect, node: this.#id, timeMs, isUndone: false }];
    this.#keys.add(`${request}`, { timeMs, command: request, status, body: out.take(), runs });
  }

  /** Keys stay behind if they come by way of an earlier version, or while the journal is congested. */
  learnFrom(other: Node, withKeys = true): void {
    const [data, keys] = [this.#data, this.#keys];
    if (withKeys) keys.hear(other.#keys.encode(), 1000);
    const missing = other.#data.answer(data.syncRequest(), 1 << 20);
    if (missing !== null) data.receive(missing);
    const due = keys.repeatsOf(this.#id).filter(({ first }) => data.has(first));
    data.undo(due, keys.repeated(), new ByteWriter(256));
    for (const { key, repeat } of due) keys.markUndone(key, repeat);
  }

  cleanUp(): void {
    this.#data.step(new ByteWriter(256), this.#keys.repeated());
  }
}

const ONCE_FAILED = [851, 3025, 4283];

t.test('undoing repeated puts never leaves a key without a value', async (t) => {
  const lost: number[] = [];
  const seeds = Number(process.env['REPEAT_SEEDS'] ?? 60);
  for (const seed of [...ONCE_FAILED, ...Array.from({ length: seeds }, (_, i) => i + 1)]) {
    const random = new Random(seed);
    const nodes = [1, 2, 3].map((id) => new Node(id));
    nodes[0]!.put(1, 1);
    for (let timeMs = 2; timeMs < 14; timeMs++) {
      const [one, other] = [pick(random, nodes), pick(random, nodes)];
      if (random.next() < 0.6) one.put(pick(random, [1, 2, 3]), timeMs);
      else if (one !== other) one.learnFrom(other, random.next() < 0.5);
    }
    for (let round = 0; round < 4; round++)
      for (const one of nodes) {
        for (const other of nodes) if (one !== other) one.learnFrom(other);
        one.cleanUp();
      }
    if (!nodes.every(({ value }) => typeof value === 'number' && value === nodes[0]!.value)) lost.push(seed);
  }
  t.strictSame(lost, []);
});
