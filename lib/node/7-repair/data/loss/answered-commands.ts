import type { LoggedCommand } from '../../../../../protocol/peer/peer-repair.ts';
import type { Index, NodeId } from '../../../../core/types.ts';
import { isOfTick } from '../../../../machine/timer-pauses.ts';
import type { CommonDeps } from '../../../1-sensors/common-deps.ts';

/**
 * Returns the offset up to which an entry's commands have run if it fails at `offset`. A tick runs before all
 * commands.
 */
export function positionOf(offset: number): number {
  return isOfTick(offset) ? 0 : offset;
}

type AnsweredCommandsDeps = Pick<CommonDeps, 'core' | 'log' | 'options'>;

/**
 * Tracks which commands this node, or a removed member, may have answered. In doubt, a command counts as
 * answered.
 */
export class AnsweredCommands {
  /** The last entry that had been applied before a snapshot replaced the state. */
  servedIndex: Index = 0;
  readonly #deps: AnsweredCommandsDeps;
  /** The furthest command that has met a bad page. */
  #furthest: LoggedCommand = { index: 0, offset: 0 };
  /** The last command that has met a bad page while this node was leading, in an entry of its own term. */
  #ofClients: LoggedCommand = { index: 0, offset: 0 };
  /** For each peer, the last entry that this process has sent to it or got from it. */
  readonly #shared = new Map<NodeId, Index>();

  constructor(deps: AnsweredCommandsDeps) {
    this.#deps = deps;
  }

  /** Called for each append that goes to `peer` or comes from it. */
  share(peer: NodeId, last: Index): void {
    if (last > (this.#shared.get(peer) ?? 0)) this.#shared.set(peer, last);
  }

  /** Called when `command` has met a bad page. All earlier commands have run. */
  stoppedAt(command: LoggedCommand): void {
    const { core } = this.#deps;
    if (core.role === 'leader' && command.index > core.termStartIndex) this.#ofClients = command;
    if (!this.#hasRun(command)) this.#furthest = command;
  }

  /**
   * Returns the last committed entry in this node's log; 0 if `command` or a later one may have been answered. The members that
   * are `leaving` count as removed.
   */
  unansweredThrough(command: LoggedCommand, leaving: readonly NodeId[] = []): Index {
    const { core, log, options } = this.#deps;
    const { hardState, lastIndex } = log.recovery;
    // A leader may answer an entry that only its followers have stored.
    const mayHaveLed = core.termAt(command.index) < hardState.term + (hardState.vote === options.id ? 1 : 0);
    if (command.index <= lastIndex || mayHaveLed || this.#hasRun(command)) return 0;
    // A removed member cannot be asked, so it counts as having applied every entry that it had.
    for (const [peer, last] of this.#shared)
      if (
        last >= command.index &&
        (leaving.includes(peer) || !core.config.members.some(({ id }) => id === peer))
      )
        return 0;
    return Math.min(core.commitIndex, core.lastIndex);
  }

  /** See `RepairNotice.answeredBefore`. */
  answeredBefore(command: LoggedCommand): number | undefined {
    const { index, offset } = this.unansweredThrough(command) === 0 ? command : this.#ofClients;
    return index === command.index && positionOf(offset) > 0 ? offset : undefined;
  }

  /** See `RepairNotice.termEnd`. A leader that restarts or rewinds ends its term, so later entries have not been answered. */
  termEnd(index: Index): Index {
    const { core } = this.#deps;
    const term = core.termAt(index);
    for (let last = Math.min(core.commitIndex, core.lastIndex); index < last;) {
      const middle = Math.ceil((index + last) / 2);
      if (core.termAt(middle) === term) index = middle;
      else last = middle - 1;
    }
    return index;
  }

  #hasRun({ index, offset }: LoggedCommand): boolean {
    const furthest = this.#furthest;
    return (
      index <= this.servedIndex ||
      (index === furthest.index && positionOf(offset) < positionOf(furthest.offset))
    );
  }
}
