import { Status } from '../../../../protocol/constants.ts';
import type { Index, NodeId } from '../../../core/types.ts';
import { PREFETCH } from '../../../machine/abilities.ts';
import { descend } from '../../../machine/router.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { CommandCheck, NodeHold, RequestRefusal } from '../../0-base/holds/node-hold.ts';
import type { AnswerRecorder } from '../../0-base/opened/answer-recorder.ts';

/**
 * Clients retry this refusal, because most differences end within moments, when the faulty node stops or
 * fetches another state.
 */
const DIVERGED: RequestRefusal = {
  status: Status.busy,
  message:
    'the nodes disagree about this state machine, so its commands are refused: run cordwood explain for the next step',
};

export interface AnswersHoldDeps extends Pick<CommonDeps, 'core' | 'machine' | 'reports'> {
  readonly answerRecorder: Pick<AnswerRecorder, 'isChecking'> | null;
}

/** The current result of comparing answers. `AnswerCheck` documents each member. */
export interface AnswerFacts {
  readonly limit: Index;
  readonly holdsState: boolean;
  readonly holdsSnapshots: boolean;
  readonly refusesCommands: boolean;
  readonly isWrong: boolean;
  readonly isInDoubt: boolean;
  readonly mayDiffer: boolean;
  readonly chosenNode: NodeId | undefined;
  awaitsComparison(peer: NodeId): boolean;
}

/** Returns the restrictions on a node whose state differs from that of another node, or may differ. */
export function answersHold(answers: AnswerFacts, deps: AnswersHoldDeps): NodeHold {
  const { answerRecorder, core, machine, reports } = deps;
  const refuseUserCommands: CommandCheck = (bytes, start, end) =>
    descend(machine, PREFETCH, bytes, start, end).machine.isStable !== true ? DIVERGED : null;
  return {
    name: 'answers',
    why: () =>
      'the nodes are comparing the results of their commands; the hold ' +
      'ends when they agree or the incorrect state has been replaced',
    applyLimit: () => (answers.holdsState ? 0 : answers.limit),
    stopsReads: () => answers.holdsState,
    stopsSnapshots: () => answers.holdsSnapshots,
    commandCheck: () => (answers.refusesCommands ? refuseUserCommands : null),
    stopsLeading: () => answers.isWrong,
    stopsSending: (purpose) => {
      // A state that the operator has rejected must not replace that of the chosen node, which may be behind.
      if (purpose === 'catch-up') return answers.chosenNode !== undefined;
      if (purpose === 'completion') return answers.mayDiffer;
      return answers.holdsSnapshots;
    },
    // A state that may be wrong must not replace the entries from which the next start could compute the right one.
    stopsLastSnapshot: () => answers.isInDoubt,
    stopsNewVersion: () => answerRecorder?.isChecking === true,
    // Activating a version drops the old entries and excludes the old code. A former leader that has only just returned
    // would get a snapshot in place of what it has told its clients, and no node would see the difference.
    newVersionAwaits: (peer, isLate) => {
      // A member that has started from a snapshot has no sum before the next entry, which an idle cluster never writes.
      const hasNoSum = reports.of(peer)?.checkIndex === 0 && core.progressOf(peer)?.match === core.lastIndex;
      return answers.awaitsComparison(peer) && !(isLate && hasNoSum && !answers.holdsSnapshots);
    },
  };
}
