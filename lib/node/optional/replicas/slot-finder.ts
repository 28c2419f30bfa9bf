import { setMaxListeners } from 'node:events';
import { formatAddress, parseAddress } from '../../../../protocol/address.ts';
import { compareLabels } from '../../../../protocol/cluster-label.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import type { IntroduceRequest, Introduction, JoiningNode } from '../../../../protocol/peer/introduction.ts';
import type { Identity } from '../../../log/directory/identity.ts';
import type { PeerNames } from '../../../transport/transport.ts';
import type { Logger } from '../../../util/logger.ts';
import { pause, throwIfAborted } from '../../../util/runtime.ts';
import { ASK_TIMEOUT_MS, isFromMember } from '../../0-base/peers/introduce.ts';
import { takeOver } from '../../start/take-over.ts';
import type { Placement } from './placement.ts';
import type { ReplicaHost, Reservation } from './replica-host.ts';
import type { ReplicaOptions } from './replica-options.ts';
import { SlotClaim } from './slot-claim.ts';
import {
  ANY_PORT,
  type Candidate,
  freeDirectories,
  furtherEmptySlots,
  lastAddressOf,
  predecessors,
  preferredEmptySlots,
} from './slot-choice.ts';
import type { SlotState, Volume } from './volume.ts';

/**
 * How long a killed process may take to release its slot, its directory and its port, which it does one after
 * the other.
 */
export const DYING_MS = 2_000;
const RETRY_MS = 50;

export interface ReplicaDeps {
  readonly options: ReplicaOptions;
  readonly host: ReplicaHost;
  readonly volume: Volume;
  readonly placement: Placement;
  readonly logger: Logger;
  readonly signal: AbortSignal;
}

/** An address that a replica has taken. `reservation` is null if no other replica competes for it. */
interface Taken {
  readonly address: string;
  readonly reservation: Reservation | null;
}

/** Takes the slots and addresses that `slot-choice.ts` recommends, in competition with other processes. */
export class SlotFinder {
  readonly #deps: ReplicaDeps;

  constructor(deps: ReplicaDeps) {
    this.#deps = deps;
  }

  /**
   * Takes the best free slot, after the previous process of this replica has ended.
   *
   * @throws CordwoodError `DIRECTORY_LOCKED`, `ABORTED`, `WRONG_NODE`
   */
  async first(): Promise<SlotClaim> {
    const { host, logger, placement, signal } = this.#deps;
    const { instance, isFixed } = placement;
    const takeoverMs = Math.max(placement.takeoverMs, isFixed ? DYING_MS : 0);
    const tellPredecessor = (): Promise<void> => this.#tellPredecessor();
    const takeover = { takeoverMs, logger, signal, tellPredecessor, runtime: host.runtime };
    if (isFixed || instance !== undefined) return takeOver(takeover, () => this.#claimBest(true));
    const preferred = takeoverMs === 0 ? null : takeOver(takeover, () => this.#claimBest(false));
    return (await preferred?.catch(unless('DIRECTORY_LOCKED'))) ?? this.#claimBest(true);
  }

  /**
   * Takes a slot that is better than the empty one of `present`; resolves to null if there is none. A replica that
   * waits for an id must keep looking: the voters that would give it one may have stopped and left their directories.
   */
  better(present: SlotClaim, slots: readonly SlotState[], isDesperate: boolean): Promise<SlotClaim | null> {
    const { placement } = this.#deps;
    const directories = freeDirectories(slots, placement, isDesperate);
    const isPreferred = placement.addresses.includes(present.address);
    return this.#claimAny([...directories, ...(isPreferred ? [] : preferredEmptySlots(slots, placement))]);
  }

  /** Whether a new process of this replica would find the directory of a voter, and so would leave `own`. */
  async isVoterWaiting(own: number): Promise<boolean> {
    const { placement, volume } = this.#deps;
    const slots = await volume.survey();
    const released = slots.map((state) => (state.slot === own ? { ...state, isHeld: false } : state));
    const [best] = freeDirectories(released, placement, false);
    return best !== undefined && best.state.slot !== own && best.state.votes > 0;
  }

  /** Takes one particular free directory; resolves to null if another process was faster. */
  take(slot: number, slots: readonly SlotState[]): Promise<SlotClaim | null> {
    const free = freeDirectories(slots, this.#deps.placement, false);
    return this.#claimAny(free.filter(({ state }) => state.slot === slot));
  }

  /** Reserves the address of a replica that has just got its id, if other replicas compete for it. */
  async reserveAgain(node: JoiningNode): Promise<Reservation | null> {
    return this.#isContested ? this.#reserveFor(node) : null;
  }

  /** Whether the cluster has removed this node, as far as the first member that answers knows. */
  async isRemoved(identity: Identity, own: string): Promise<boolean> {
    const { placement, volume } = this.#deps;
    const others = new Set([...placement.list, ...(await volume.running())]);
    others.delete(own);
    const isOfCluster = (one: Introduction): boolean =>
      isFromMember(one) && compareLabels(identity, one) !== 'other';
    const answer = await this.#ask([...others], {}, isOfCluster);
    // A configuration names a node as retired only when its removal is final.
    return answer?.config.retired?.includes(identity.nodeId) === true;
  }

  /** Returns how replicas without a list are found by their names; undefined with a list. */
  names(onListening: PeerNames['onListening'] = () => undefined): PeerNames | undefined {
    const { placement, volume } = this.#deps;
    if (!placement.hasNames) return undefined;
    return {
      locate: (name) => volume.locate(name),
      find: (name) => volume.find(name),
      describe: (name) => volume.describe(name),
      onListening,
    };
  }

  /** @throws CordwoodError `DIRECTORY_LOCKED` */
  async #claimBest(takesAny: boolean): Promise<SlotClaim> {
    const { placement, volume } = this.#deps;
    const hadBorrower = await volume.hasBorrower();
    const slots = await volume.survey();
    // This throws while the predecessor runs, and names its process.
    for (const { slot } of predecessors(slots, placement)) await (await volume.files.lock(slot)).release();
    if (predecessors(slots, placement).length > 0) return this.#claimBest(takesAny);
    const directories = freeDirectories(slots, placement, false);
    const voter = await this.#claimAny(directories.filter(({ state }) => state.votes > 0));
    if (voter !== null) return voter;
    // The borrowing may have ended or begun since the survey.
    if (hadBorrower || (await volume.hasBorrower())) {
      await this.#awaitBorrowedSlots();
      return this.#claimBest(takesAny);
    }
    // The voters are included again, because `#claimAny` must stop at a slot that another process of this replica has won.
    const claim = await this.#claimAny([
      ...directories.filter(
        ({ state }) => takesAny || state.votes > 0 || state.slot <= placement.list.length,
      ),
      ...preferredEmptySlots(slots, placement),
      ...(takesAny ? furtherEmptySlots(slots, placement) : []),
    ]);
    if (claim !== null) return claim;
    throw new CordwoodError(
      'DIRECTORY_LOCKED',
      `all slots (replica data directories) in ${volume.files.path} are in use by other replicas`,
    );
  }

  /** The borrower limits this wait (`LastReplica`). Taking an empty slot instead would abandon a member's data. */
  async #awaitBorrowedSlots(): Promise<void> {
    const { host, logger, signal, volume } = this.#deps;
    logger.info(
      {},
      `waiting for the replica that has borrowed a slot in ${volume.files.path} to give it back`,
    );
    while (await volume.hasBorrower()) {
      await pause(host.runtime, RETRY_MS);
      throwIfAborted(signal, 'startup was aborted');
    }
  }

  async #claimAny(candidates: readonly Candidate[]): Promise<SlotClaim | null> {
    const { logger, placement, volume } = this.#deps;
    for (const candidate of candidates) {
      const { state } = candidate;
      const lock = await volume.files.lock(state.slot).catch(unless('DIRECTORY_LOCKED'));
      // The process that was faster may be another one of this replica, and there is only one address for both.
      if (lock === null && placement.isFixed) return null;
      if (lock === null) continue;
      let taken: Taken | null = null;
      try {
        taken = await this.#takeAddress(candidate);
      } finally {
        if (taken === null) await lock.release();
      }
      if (taken !== null) return new SlotClaim({ volume, logger, state, lock, ...taken });
    }
    return null;
  }

  /** Whether other replicas, perhaps with another `dataDir`, may listen on the addresses that this one prefers. */
  get #isContested(): boolean {
    const { options, placement } = this.#deps;
    return !placement.hasNames && !placement.isFixed && options.peerListen === undefined;
  }

  async #takeAddress({ addresses, state }: Candidate): Promise<Taken | null> {
    const { host, placement, signal } = this.#deps;
    const { identity } = state;
    const last = lastAddressOf(state);
    if (identity !== null && last !== undefined && (last !== addresses[0] || this.#isContested))
      await this.#mustNotRunAt(last, identity);
    for (const address of addresses) {
      if (address === ANY_PORT) {
        const local = parseAddress(placement.local).host;
        const reservation = await host.reserve({ host: local, port: 0 }, signal);
        return { address: formatAddress(local, reservation.port), reservation };
      }
      if (!this.#isContested) return { address, reservation: null };
      const reservation = await (identity !== null && address === last
        ? this.#reserveFor({ id: identity.nodeId, incarnation: identity.incarnation, peerAddress: address })
        : this.#reserve(address));
      if (reservation !== null) return { address, reservation };
    }
    return null;
  }

  /**
   * Refuses a directory whose node still runs at its old address. An address that is not in the list is not asked: it
   * may be one of the cluster that this volume was copied from.
   */
  async #mustNotRunAt(address: string, { incarnation, nodeId }: Identity): Promise<void> {
    const { placement, volume } = this.#deps;
    if (placement.hasNames || !placement.list.includes(address)) return;
    if ((await this.#ask([address], {}))?.incarnation !== incarnation) return;
    throw new CordwoodError(
      'WRONG_NODE',
      `${volume.files.path} is a copy: node ${nodeId} runs with the original at ${address}. To make the copy a ` +
        'cluster of its own, give its replicas a cluster list with none of the original addresses',
    );
  }

  /** Resolves to null if the address is in use. */
  #reserve(address: string): Promise<Reservation | null> {
    const { host, signal } = this.#deps;
    return host.reserve(parseAddress(address), signal).catch(unless('ADDRESS_IN_USE'));
  }

  /** Like `#reserve`, for a node with data. An empty replica that has taken its address gives way when it is asked. */
  async #reserveFor(node: JoiningNode): Promise<Reservation | null> {
    const { host, signal } = this.#deps;
    const deadlineMs = host.runtime.now() + DYING_MS;
    for (;;) {
      const reservation = await this.#reserve(node.peerAddress);
      if (reservation !== null || host.runtime.now() >= deadlineMs) return reservation;
      const occupant = await this.#ask([node.peerAddress], { waits: node });
      if (occupant !== null && occupant.nodeId !== 0) return null;
      await pause(host.runtime, RETRY_MS);
      throwIfAborted(signal, 'startup was aborted');
    }
  }

  async #tellPredecessor(): Promise<void> {
    const { placement, volume } = this.#deps;
    for (const { identity, isCurrent, note } of predecessors(await volume.survey(), placement))
      if (identity !== null && isCurrent)
        await this.#ask([note.peerAddress!], { succeeds: identity.incarnation });
  }

  /** Resolves to the first answer that `fits`; to null if there is none. */
  async #ask(
    addresses: readonly string[],
    request: IntroduceRequest,
    fits: (answer: Introduction) => boolean = () => true,
  ): Promise<Introduction | null> {
    const { host, options, placement } = this.#deps;
    const network = await host.openNetwork({
      tls: options.tls,
      names: this.names(),
      peerAddress: placement.local,
    });
    const done = new AbortController();
    setMaxListeners(0, done.signal);
    const ask = async (address: string): Promise<Introduction> => {
      const answer = await network.introduce(address, ASK_TIMEOUT_MS, done.signal, request);
      if (!fits(answer)) throw new CordwoodError('UNREACHABLE', `${address} is not a member`);
      return answer;
    };
    try {
      return await Promise.any(addresses.map(ask)).catch(() => null);
    } finally {
      done.abort();
      network.close();
    }
  }
}

/** Returns a handler that turns an error with this code into null. */
function unless(code: string): (error: unknown) => null {
  return (error) => {
    if (CordwoodError.is(error) && error.code === code) return null;
    throw error;
  };
}
