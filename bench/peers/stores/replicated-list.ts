import type { ChainableCommander, Redis } from 'ioredis';
import type { ListClient } from './list-load.ts';

type Reply = [error: Error | null, result: unknown];
/** Not the class itself: `bench/peers` may have its own copy of ioredis, whose class is a different type. */
type Connection = Pick<Redis, 'pipeline' | 'lindexBuffer'>;

/**
 * A Redis list whose writes resolve once a replica has them, so that two copies exist, as in a cluster of three nodes.
 * The writes of one tick share a pipeline, as with auto-pipelining, and the pipeline ends with `WAIT 1`.
 *
 * `WAITAOF` would also wait for the replica's fsync. However, it takes about half a second for each pipeline on
 * Valkey 9, so a comparison with it would only measure that delay.
 */
export class ReplicatedList implements ListClient {
  readonly #redis: Connection;
  /** The pipeline of this tick; null before the tick's first write. */
  #open: { readonly pipeline: ChainableCommander; readonly replies: Promise<Reply[]> } | null = null;

  constructor(redis: Connection) {
    this.#redis = redis;
  }

  lpush(key: string, value: Buffer | string): Promise<number> {
    return this.#write((pipeline) => pipeline.lpush(key, value));
  }

  /** Moves the first value of `from` to the beginning of `to`. */
  lmove(from: string, to: string): Promise<string | null> {
    return this.#write((pipeline) => pipeline.lmove(from, to, 'LEFT', 'LEFT'));
  }

  /** Removes the first occurrence of a value. */
  lrem(key: string, value: string): Promise<number> {
    return this.#write((pipeline) => pipeline.lrem(key, 1, value));
  }

  lpop(key: string): Promise<string | null> {
    return this.#write((pipeline) => pipeline.lpop(key));
  }

  lpopBuffer(key: string): Promise<Buffer | null> {
    return this.#write((pipeline) => pipeline.lpopBuffer(key));
  }

  rpopBuffer(key: string, count: number): Promise<Buffer[] | null> {
    return this.#write((pipeline) => pipeline.rpopBuffer(key, count));
  }

  lindexBuffer(key: string, index: number): Promise<Buffer | null> {
    return this.#redis.lindexBuffer(key, index);
  }

  #write<Result>(addTo: (pipeline: ChainableCommander) => unknown): Promise<Result> {
    if (this.#open === null) {
      const pipeline = this.#redis.pipeline();
      this.#open = { pipeline, replies: this.#sendAfterTick(pipeline) };
    }
    const { pipeline, replies } = this.#open;
    const index = pipeline.length;
    addTo(pipeline);
    return replies.then((all) => all[index]![1] as Result);
  }

  async #sendAfterTick(pipeline: ChainableCommander): Promise<Reply[]> {
    await new Promise((resolve) => process.nextTick(resolve));
    this.#open = null;
    // With a timeout of 0, WAIT replies only when a replica has acknowledged the writes.
    const replies = (await pipeline.wait(1, 0).exec())!;
    for (const [error] of replies) if (error !== null) throw error;
    return replies;
  }
}
