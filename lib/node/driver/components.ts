/** What any component of a node may have. As with services, having a hook is enough to be called. */
export interface Component {
  /**
   * When it needs a turn even if nothing happens, on the node's own clock; `Infinity` if it does not. Asked after every
   * turn, so it must be cheap.
   */
  nextTurnMs?(nowMs: number): number;
  /** Cancels its timers and ends its work, after the last turn. The log and the connections to peers are still open. */
  close?(): void | Promise<void>;
}

type Having<Hook extends keyof Component> = Required<Pick<Component, Hook>>;

/** Calls the hooks of a node's components. A list kept by hand would turn a forgotten line into a hang. */
export class Components {
  readonly #timed: readonly Having<'nextTurnMs'>[];
  readonly #closing: readonly Having<'close'>[];

  constructor(all: readonly unknown[]) {
    const having = <Hook extends keyof Component>(hook: Hook): Having<Hook>[] =>
      all.filter((one): one is Having<Hook> => typeof (one as Component | null)?.[hook] === 'function');
    this.#timed = having('nextTurnMs');
    this.#closing = having('close');
  }

  nextTurnMs(nowMs: number): number {
    let dueMs = Infinity;
    for (const component of this.#timed) dueMs = Math.min(dueMs, component.nextTurnMs(nowMs));
    return dueMs;
  }

  /** Closes all at once, so that none goes on working while another takes long. Waits for all, even if one fails. */
  async close(): Promise<void> {
    const outcomes = await Promise.allSettled(this.#closing.map(async (component) => component.close()));
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
  }
}
