import type { RaftNode } from '../../../../../lib/built-in/node.ts';
import { beginFrame, endFrame } from '../../../../../protocol/client/client-codec.ts';
import { Kind, Status } from '../../../../../protocol/constants.ts';
import { MergedOp } from '../../../../../lib/data/crdts/operations.ts';
import { encodeValue } from '../../../../../protocol/msgpack/msgpack.ts';
import type { NodeCluster } from '../../../../support/cluster/node-cluster.ts';
import { type Answer, Caller } from '../../../../node/support/caller.ts';

/** Asks one node for merged data, without trying anything again. */
export class MergedCaller {
  readonly #caller: Caller;

  constructor(node: RaftNode) {
    this.#caller = new Caller(node);
  }

  write(...body: unknown[]): Promise<Answer> {
    return this.#send(Kind.mergedWrite, encodeValue(body));
  }

  read(...body: unknown[]): Promise<Answer> {
    return this.#send(Kind.mergedRead, encodeValue(body));
  }

  /** A write that runs once for its key. */
  once(key: string, ...body: unknown[]): Promise<Answer> {
    const bytes = Buffer.from(key);
    const length = Buffer.alloc(2);
    length.writeUInt16LE(bytes.length);
    return this.#send(Kind.keyedMergedWrite, Buffer.concat([length, bytes, encodeValue(body)]));
  }

  /** Adds to a counter; resolves to its value, as this node knows it. */
  async add(counter: string, by: number): Promise<number> {
    return valueOf(await this.write(MergedOp.add, counter, by));
  }

  async count(counter: string): Promise<number> {
    return valueOf(await this.read(MergedOp.get, counter));
  }

  #send(kind: Kind, body: Uint8Array): Promise<Answer> {
    return this.#caller.send((out, id) => {
      const frame = beginFrame(out, kind, 0, id);
      out.bytes(body);
      endFrame(out, frame);
    });
  }
}

/** Waits until a counter has this value on all nodes. */
export async function untilAll(cluster: NodeCluster, counter: string, value: number): Promise<void> {
  const callers = cluster.nodes.map((node) => new MergedCaller(node));
  let seen: number[] = [];
  let isAsking = false;
  await cluster.until(`${counter} is ${value} everywhere`, () => {
    if (!isAsking) {
      isAsking = true;
      void Promise.all(callers.map((caller) => caller.count(counter))).then((counts) => {
        seen = counts;
        isAsking = false;
      });
    }
    return seen.length > 0 && seen.every((count) => count === value);
  });
}

function valueOf({ status, value }: Answer): number {
  if (status !== Status.ok) throw new Error(`status ${status}: ${JSON.stringify(value)}`);
  return (value as [number, number[]])[0];
}
