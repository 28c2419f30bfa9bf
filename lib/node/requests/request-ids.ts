import type { Runtime } from '../../util/runtime.ts';

const MAX_TOKEN = 0xffffffff;

/**
 * Ids for requests to other nodes, by which their answers are recognised. The first id is random, because a node that
 * has just started may receive answers to the process before it, and these must match none of its own requests. With
 * ids counted from 1, a client could get the answer to another client's command, and a read could be served at an index
 * from before it was sent (stack-chaos seed 89).
 */
export class RequestIds {
  #next: number;

  constructor(runtime: Runtime) {
    this.#next = Math.max(1, runtime.random());
  }

  /** Returns a number from 1 to 2³² − 1. */
  next(): number {
    const token = this.#next;
    this.#next = token === MAX_TOKEN ? 1 : token + 1;
    return token;
  }
}
