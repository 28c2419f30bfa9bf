import { invariant } from '../../../core/invariant.ts';
import type { Index, NodeId } from '../../../core/types.ts';
import type {
  CommandCheck,
  DamagedOffer,
  HoldChecks,
  NodeHold,
  RequestRefusal,
  SendPurpose,
} from './node-hold.ts';
import type { RepairConstraints } from './repair-constraints.ts';

type CheckName = Exclude<keyof HoldChecks, 'why'>;
/** For each method of `NodeHold`, the functions of the holds that implement it. */
type Answers = { readonly [Name in CheckName]: readonly HoldChecks[Name][] };

const NO_NODES: readonly NodeId[] = [];

/**
 * Decides what a node may do. Components register their holds, and the rest of the node asks here instead of
 * asking those components. `NodeHold` describes each check. Nothing is cached, so a hold takes effect
 * immediately.
 */
export class Holds {
  readonly #order: readonly string[];
  readonly #all: NodeHold[] = [];
  #answers: Answers = answersOf([]);
  #repair: RepairConstraints | null = null;

  /** `order` names holds by precedence: a client gets the error of the first that refuses. Other holds come last. */
  constructor(order: readonly string[] = []) {
    this.#order = order;
  }

  /** Adds a hold for the lifetime of the node. A component calls this in its constructor. */
  register(hold: NodeHold): void {
    const isNew = this.#all.every(({ name }) => name !== hold.name);
    invariant(isNew, 'INTERNAL', `the hold "${hold.name}" is registered twice`);
    const order = this.#order;
    const rankOf = ({ name }: NodeHold): number =>
      order.includes(name) ? order.indexOf(name) : order.length;
    this.#all.push(hold);
    this.#all.sort((a, b) => rankOf(a) - rankOf(b));
    this.#answers = answersOf(this.#all);
  }

  /** Called by page repair, in its constructor. */
  registerRepair(constraints: RepairConstraints): void {
    this.#repair = constraints;
  }

  /** What page repair demands of snapshots. There is no default, because it would permit the loss of data. */
  get repair(): RepairConstraints {
    invariant(this.#repair !== null, 'INTERNAL', 'page repair has not registered its constraints');
    return this.#repair;
  }

  /** Called before the first turn. A missing hold would silently permit what it exists to prevent. */
  assertComplete(): void {
    const missing = this.#order.filter((name) => this.#all.every((hold) => hold.name !== name));
    invariant(missing.length === 0, 'INTERNAL', `these holds are not registered: ${missing.join(', ')}`);
  }

  /** The registered holds, by precedence. */
  get all(): readonly NodeHold[] {
    return this.#all;
  }

  get applyLimit(): Index {
    return lowestIndex(this.#answers.applyLimit);
  }

  get stopsProposals(): boolean {
    return isAnyTrue(this.#answers.stopsProposals);
  }

  get stopsReads(): boolean {
    return isAnyTrue(this.#answers.stopsReads);
  }

  get stopsSnapshots(): boolean {
    return isAnyTrue(this.#answers.stopsSnapshots);
  }

  get readRefusal(): RequestRefusal | null {
    return firstRefusal(this.#answers.readRefusal);
  }

  get writeRefusal(): RequestRefusal | null {
    return firstRefusal(this.#answers.writeRefusal);
  }

  get proposalRefusal(): RequestRefusal | null {
    return firstRefusal(this.#answers.proposalRefusal);
  }

  /** Combines the checks that are in force. Null if there are none, so that commands need not be examined. */
  get commandCheck(): CommandCheck | null {
    let combined: CommandCheck | null = null;
    for (const answer of this.#answers.commandCheck) {
      const check = answer();
      if (check !== null) combined = combined === null ? check : inSequence(combined, check);
    }
    return combined;
  }

  get isOutOfService(): boolean {
    return isAnyTrue(this.#answers.isOutOfService);
  }

  get stopsLeading(): boolean {
    return isAnyTrue(this.#answers.stopsLeading);
  }

  /** The voters named by the first hold that names any. */
  get betterLeaders(): readonly NodeId[] {
    for (const answer of this.#answers.betterLeaders) {
      const voters = answer();
      if (voters.length > 0) return voters;
    }
    return NO_NODES;
  }

  /** Whether a hold would keep this node from serving as the leader. Its peers learn this from its reports. */
  get isUnfitToLead(): boolean {
    return this.isOutOfService || this.stopsLeading || this.betterLeaders.length > 0;
  }

  isPeerBlocked(peer: NodeId): boolean {
    return this.#answers.isPeerBlocked.some((answer) => answer(peer));
  }

  stopsSending(purpose: SendPurpose): boolean {
    return this.#answers.stopsSending.some((answer) => answer(purpose));
  }

  get stopsLastSnapshot(): boolean {
    return isAnyTrue(this.#answers.stopsLastSnapshot);
  }

  stopsDamagedInstall(offer: DamagedOffer): boolean {
    return this.#answers.stopsDamagedInstall.some((answer) => answer(offer));
  }

  get keepsLogAfter(): Index {
    return lowestIndex(this.#answers.keepsLogAfter);
  }

  get stopsNewVersion(): boolean {
    return isAnyTrue(this.#answers.stopsNewVersion);
  }

  newVersionAwaits(peer: NodeId, isLate: boolean): boolean {
    return this.#answers.newVersionAwaits.some((answer) => answer(peer, isLate));
  }
}

/**
 * Groups the holds' functions by method once, so that a check costs nothing for the holds that do not
 * implement it.
 */
function answersOf(holds: readonly Partial<HoldChecks>[]): Answers {
  const to = <Name extends CheckName>(name: Name): HoldChecks[Name][] =>
    holds.map((hold) => hold[name]).filter((answer) => answer !== undefined);
  return {
    applyLimit: to('applyLimit'),
    stopsProposals: to('stopsProposals'),
    stopsReads: to('stopsReads'),
    stopsSnapshots: to('stopsSnapshots'),
    readRefusal: to('readRefusal'),
    writeRefusal: to('writeRefusal'),
    proposalRefusal: to('proposalRefusal'),
    commandCheck: to('commandCheck'),
    isOutOfService: to('isOutOfService'),
    stopsLeading: to('stopsLeading'),
    betterLeaders: to('betterLeaders'),
    isPeerBlocked: to('isPeerBlocked'),
    stopsSending: to('stopsSending'),
    stopsLastSnapshot: to('stopsLastSnapshot'),
    stopsDamagedInstall: to('stopsDamagedInstall'),
    keepsLogAfter: to('keepsLogAfter'),
    stopsNewVersion: to('stopsNewVersion'),
    newVersionAwaits: to('newVersionAwaits'),
  };
}

function isAnyTrue(answers: readonly (() => boolean)[]): boolean {
  for (const answer of answers) if (answer()) return true;
  return false;
}

function firstRefusal(answers: readonly (() => RequestRefusal | null)[]): RequestRefusal | null {
  for (const answer of answers) {
    const refusal = answer();
    if (refusal !== null) return refusal;
  }
  return null;
}

function lowestIndex(answers: readonly (() => Index)[]): Index {
  let lowest = Infinity;
  for (const answer of answers) {
    lowest = Math.min(lowest, answer());
    // Later holds may access the state, which an earlier one may have declared unusable.
    if (lowest <= 0) break;
  }
  // Every comparison with NaN is false, so the node would hang without a finding.
  invariant(!Number.isNaN(lowest), 'INTERNAL', 'a hold has returned an index that is not a number');
  return lowest;
}

function inSequence(first: CommandCheck, second: CommandCheck): CommandCheck {
  return (bytes, start, end) => first(bytes, start, end) ?? second(bytes, start, end);
}
