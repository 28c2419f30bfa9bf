import { performance } from 'node:perf_hooks';
import { nextTick } from 'node:process';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { Fifo } from '../../util/fifo.ts';
import { INTERNALS, type ServerInternals } from '../../node/8-api/requests/internals.ts';

/** How long all streams together write in one iteration of the event loop. */
const TURN_MS = 5;
/** The clock is read after this many streams. */
const STREAMS_AT_ONCE = 8;

type FanOutNode = { readonly [INTERNALS]: Pick<ServerInternals, 'countFanOut'> };

const ofNodes = new WeakMap<FanOutNode, FanOut>();

/**
 * Lets the streams of a node's watchers write in turns, so that a change for thousands of them does not stop the event loop. The
 * node is told while work is pending, because its writers must not get far ahead: see `WaitingQueries.delaysApply`.
 */
export class FanOut {
  readonly #node: FanOutNode;
  readonly #line = new Fifo<() => void>();
  #isRunning = false;
  #spentMs = 0;

  private constructor(node: FanOutNode) {
    this.#node = node;
  }

  static of(node: FanOutNode): FanOut {
    if (!ofNodes.has(node)) ofNodes.set(node, new FanOut(node));
    return ofNodes.get(node)!;
  }

  /** Resolves when the caller may write one piece. */
  turn(): Promise<void> {
    return new Promise((resolve) => {
      this.#line.push(resolve);
      if (!this.#isRunning) void this.during(this.#run());
    });
  }

  /** Counts `work` as pending until it settles. It must not wait for a client. */
  async during<Result>(work: Promise<Result>): Promise<Result> {
    this.#node[INTERNALS].countFanOut(1);
    try {
      return await work;
    } finally {
      this.#node[INTERNALS].countFanOut(-1);
    }
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    while (this.#line.length > 0) {
      const startMs = performance.now();
      for (let i = 0; i < STREAMS_AT_ONCE; i++) this.#line.shift()?.();
      // The streams continue in microtasks, and their sockets write at the next tick.
      await new Promise((resolve) => nextTick(resolve));
      this.#spentMs += performance.now() - startMs;
      if (this.#spentMs < TURN_MS) continue;
      this.#spentMs = 0;
      await nextIteration();
    }
    this.#isRunning = false;
  }
}
