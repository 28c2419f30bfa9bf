import { CordwoodError, type ErrorCode } from '../../../../protocol/errors.ts';
import { type Claim, Claims } from '../../../backup/claims.ts';
import { listHistories } from '../../../backup/object-names.ts';
import type { Repository } from '../../../backup/repository.ts';
import { pause } from '../../../util/runtime.ts';
import type { ServiceDeps } from '../../4-serve-requests/services/node-service.ts';
import { FINISH_MS } from './leader-term.ts';
import { checkBackupName } from './name-check.ts';
import type { Troubles } from './troubles.ts';

/** How often a node looks whether it has a successor. */
export const CLAIM_POLL_MS = 1_000;
const STOPPING_CODES: readonly ErrorCode[] = ['SUPERSEDED', 'UNSUPPORTED', 'WRONG_CLUSTER'];
const TASK = 'checking whether another node has taken over the backup';

/** Keeps the claim of a node that restores itself, and stops the node when another has taken its place. */
export class ClaimKeeper {
  readonly #node: ServiceDeps;
  readonly #repository: Repository;
  readonly #troubles: Troubles;
  readonly #closed = new AbortController();
  #claim: Claim | null = null;
  #onHeld = (_number: number): void => undefined;
  /** Resolves to the number of the claim. Nothing may be shipped before. */
  readonly held: Promise<number> = new Promise((resolve) => (this.#onHeld = resolve));

  constructor(node: ServiceDeps, repository: Repository, troubles: Troubles) {
    this.#node = node;
    this.#repository = repository;
    this.#troubles = troubles;
  }

  /**
   * Resolves when the claim is held. A node that has its data starts without it if the store does not answer.
   *
   * @throws CordwoodError `SUPERSEDED`, `UNSUPPORTED`, `WRONG_CLUSTER`
   */
  async start(): Promise<void> {
    const { failed, runtime } = this.#node;
    const waited = new AbortController();
    const keeping = this.#keep();
    try {
      await Promise.race([keeping, this.held, pause(runtime, FINISH_MS, waited.signal)]);
    } finally {
      waited.abort();
    }
    keeping.catch(failed);
  }

  /** `isShipped`: whether the store has all that the node has acknowledged. */
  async close(isShipped: boolean): Promise<void> {
    this.#closed.abort();
    if (this.#claim === null || !isShipped) return;
    const limit = new AbortController();
    const cancel = this.#node.runtime.timer(CLAIM_POLL_MS, () => limit.abort());
    // A failed release is harmless: the successor only waits a little longer.
    await new Claims(this.#repository.with({ signal: limit.signal }))
      .release(this.#claim)
      .then(cancel, cancel);
  }

  async #keep(): Promise<void> {
    const { signal } = this.#closed;
    const repository = this.#repository.with({ signal });
    const claims = new Claims(repository);
    while (!signal.aborted) {
      try {
        if (this.#claim === null) this.#onHeld((this.#claim = await this.#take(repository, claims)).number);
        else if (await claims.isLost(this.#claim)) throw this.#superseded();
        this.#troubles.succeeded(TASK);
      } catch (error) {
        if (this.#closed.signal.aborted) return;
        if (CordwoodError.is(error) && STOPPING_CODES.includes(error.code)) throw error;
        this.#troubles.failed(TASK, error);
      }
      await pause(this.#node.runtime, CLAIM_POLL_MS, signal);
    }
  }

  async #take(repository: Repository, claims: Claims): Promise<Claim> {
    const { clusterId, environment, incarnation, options } = this.#node;
    await checkBackupName(repository, await listHistories(repository), options, clusterId);
    const latest = await claims.latest();
    const isFree = latest === null || (await claims.isReleased(latest));
    if (latest?.holder === incarnation && !isFree) return latest;
    if (latest !== null && latest.holder !== incarnation) {
      // A directory that an operator has restored is meant to take over.
      const mayTakeOver = isFree || environment.parent !== undefined;
      if (!mayTakeOver || (await claims.hasHeld(incarnation))) throw this.#superseded();
    }
    const claim = await claims.take(latest, incarnation);
    if (claim === null) throw this.#superseded();
    return claim;
  }

  #superseded(): CordwoodError {
    return superseded(this.#repository.shown);
  }
}

export function superseded(shown: string): CordwoodError {
  return new CordwoodError(
    'SUPERSEDED',
    `another node has taken over ${shown}, so this node's data is out ` +
      'of date. To take over again, start with an empty data directory',
  );
}
