import type { Index } from '../../core/types.ts';
import { type Finding, info } from '../../util/finding.ts';
import type { AnswerCheck } from '../answers/answer-check.ts';
import type { CommonDeps } from '../common-deps.ts';
import type { PageRepair } from '../repair/page-repair.ts';

export interface HoldsDeps extends Pick<CommonDeps, 'core' | 'log' | 'state'> {
  readonly amendments: { readonly limit: Index };
  readonly answers: Pick<AnswerCheck, 'holdsSnapshots' | 'holdsState' | 'limit'>;
  readonly applier: { readonly applied: Index };
  readonly pageRepair: Pick<PageRepair, 'holdsSnapshots' | 'isOutOfService' | 'limit' | 'state'>;
  readonly reclaimer: { readonly limit: Index };
  readonly rounds: { readonly limit: Index };
}

/** One reason for which a node may not go on. */
interface Hold {
  readonly name: string;
  /** Says why it is in force, and what ends it. */
  why(): string;
  /** Returns the last entry that may be applied. */
  entries?(): Index;
  /** Return whether it stops these. */
  reads?(): boolean;
  snapshots?(): boolean;
}

const allIf = (isHeld: boolean): Index => (isHeld ? 0 : Infinity);

/** Everything that can hold a node up. Two holds that wait for each other are a hang, so check a new one against all others. */
function holdsOf({
  amendments,
  answers,
  core,
  log,
  pageRepair,
  reclaimer,
  rounds,
  state,
}: HoldsDeps): Hold[] {
  const { pager } = state;
  return [
    {
      name: 'installation',
      why: () => 'a snapshot is replacing the state, until it has been read',
      entries: () => allIf(core.installing),
      reads: () => core.installing,
      snapshots: () => core.installing,
    },
    {
      name: 'half a command',
      why: () => 'a command has met a bad page, until a snapshot has replaced the state',
      entries: () => allIf(pager.lost !== null),
      reads: () => pager.lost !== null,
      snapshots: () => pager.failure !== null,
    },
    {
      name: 'page repair',
      why: () =>
        pageRepair.state === 'healthy'
          ? 'a peer may need an earlier state, until its repair has ended'
          : `the repair of pages is in the state "${pageRepair.state}", until the pages are back or known to be lost`,
      entries: () => pageRepair.limit,
      reads: () => pageRepair.isOutOfService,
      snapshots: () => pageRepair.holdsSnapshots,
    },
    {
      // A snapshot of an outdated state would free page files that the right one needs, once an operator has put that back.
      name: 'outdated log',
      why: () =>
        'the log is older than the other files, until the right one is back or a leader has replaced it',
      snapshots: () => core.quarantined && log.recovery.isOutdated === true && log.snapshots.commits === 0,
    },
    {
      name: 'answers',
      why: () => 'the nodes compare their answers, until they agree or the wrong state has been replaced',
      entries: () => (answers.holdsState ? 0 : answers.limit),
      reads: () => answers.holdsState,
      snapshots: () => answers.holdsSnapshots,
    },
    {
      name: 'amendment',
      why: () => 'a later entry may refuse a command, until a leader has committed it',
      entries: () => amendments.limit,
    },
    {
      name: 'page writes',
      why: () => 'changed pages fill the cache, until the disk has taken them',
      entries: () => allIf(pager.isBehind),
    },
    {
      name: 'disk space',
      why: () => 'the disk is nearly full, until a snapshot or an operator has made room',
      entries: () => reclaimer.limit,
    },
    {
      name: 'snapshot round',
      why: () => 'the members save the same entry, until this node has begun its snapshot',
      entries: () => rounds.limit,
    },
  ];
}

/** Says whether a node may apply entries, answer reads and take snapshots, and tells `explain` why not. */
export class Holds {
  readonly #deps: HoldsDeps;
  readonly #all: readonly Hold[];
  /** Those that were in force at the last sweep, and those that were at the one before it, too. */
  #recent: readonly Hold[] = [];
  #lasting: readonly Hold[] = [];

  constructor(deps: HoldsDeps) {
    this.#deps = deps;
    this.#all = holdsOf(deps);
  }

  /** The last entry that may be applied. */
  get limit(): Index {
    let limit = Infinity;
    for (const hold of this.#all) if (limit > 0) limit = Math.min(limit, hold.entries?.() ?? limit);
    return limit;
  }

  get stopsReads(): boolean {
    return this.#all.some((hold) => hold.reads?.() === true);
  }

  get stopsSnapshots(): boolean {
    return this.#all.some((hold) => hold.snapshots?.() === true);
  }

  /** Called once in an election timeout. Shorter holds are routine, and are not reported. */
  sweep(): void {
    const inForce = this.#all.filter((hold) => this.#stoppedBy(hold).length > 0);
    this.#lasting = inForce.filter((hold) => this.#recent.includes(hold));
    this.#recent = inForce;
  }

  findings(): Finding[] {
    const index = this.#deps.applier.applied + 1;
    return this.#lasting.flatMap((hold) => {
      const stops = this.#stoppedBy(hold);
      const message = `on hold at entry ${index} (${stops.join(', ')}): ${hold.why()}`;
      return stops.length === 0
        ? []
        : info('node', 'ON_HOLD', message, { data: { hold: hold.name, index, stops: stops.join() } });
    });
  }

  #stoppedBy(hold: Hold): string[] {
    const { applier, core } = this.#deps;
    const stopsEntries =
      applier.applied < core.commitIndex && (hold.entries?.() ?? Infinity) <= applier.applied;
    return [
      ...(stopsEntries ? ['entries'] : []),
      ...(['reads', 'snapshots'] as const).filter((what) => hold[what]?.() === true),
    ];
  }
}
