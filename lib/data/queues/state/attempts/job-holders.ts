import type { MachineContext } from '../../../../machine/state-machine.ts';

/** The jobs that one command has taken, as far as they are still taken. They share a token. */
interface Take {
  readonly queue: number;
  readonly sessionId: number;
  jobs: number;
}

/** A client with more takes than this counts once for each further job. */
const MAX_TAKES = 100_000;

/** The clients that hold the jobs of one queue, and how many jobs they hold together. */
export interface Holders {
  readonly sessionIds: Set<number>;
  jobs: number;
}

/**
 * Which clients have the taken jobs, so that monitoring counts a worker once however many it has. This is no replicated
 * state: a node knows only the takes that it has applied since its last snapshot was loaded.
 */
export class JobHolders {
  context: Pick<MachineContext, 'sessionId' | 'idFloor'> | null = null;
  readonly #byToken = new Map<number, Take>();

  /** Notes that the command which is being applied has taken jobs. */
  add(queue: number, token: number, jobs: number): void {
    const sessionId = this.context?.sessionId ?? 0;
    if (sessionId !== 0 && this.#byToken.size < MAX_TAKES)
      this.#byToken.set(token, { queue, sessionId, jobs });
  }

  /** Notes that a job is no longer taken. */
  release(token: number): void {
    const take = this.#byToken.get(token);
    if (take !== undefined && --take.jobs === 0) this.#byToken.delete(token);
  }

  /** See `Takes.recount`. */
  recount(byToken: ReadonlyMap<number, number>): void {
    for (const [token, take] of this.#byToken)
      if ((take.jobs = byToken.get(token) ?? 0) === 0) this.#byToken.delete(token);
  }

  /** Returns the holders by the number of their queue. */
  byQueue(): Map<number, Holders> {
    const all = new Map<number, Holders>();
    for (const { queue, sessionId, jobs } of this.#byToken.values()) {
      let holders = all.get(queue);
      if (holders === undefined) all.set(queue, (holders = { sessionIds: new Set(), jobs: 0 }));
      holders.sessionIds.add(sessionId);
      holders.jobs += jobs;
    }
    return all;
  }
}
