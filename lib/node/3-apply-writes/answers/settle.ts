import { CordwoodError } from '../../../../protocol/errors.ts';
import type { NodeId } from '../../../core/types.ts';
import type { AnswerFiles } from '../../../log/directory/answer-files.ts';

/** An operator's choice between nodes that disagree. */
export interface Settlement {
  /** The node whose history stays. */
  readonly keep: NodeId;
  /** Whether that node may replay its log to other results than it has answered. */
  readonly acceptOtherReplay?: boolean | undefined;
}

/**
 * Records a settlement on stopped nodes: each but the chosen one fetches the state when it starts. Their own states stay
 * until then, so another settlement can still take this one's place.
 *
 * @throws CordwoodError `STATE_DIVERGED`, before any change, if the chosen node cannot catch up
 */
export function settle(
  nodes: readonly { readonly id: NodeId; readonly answers: AnswerFiles }[],
  { keep, acceptOtherReplay = false }: Settlement,
): void {
  if (nodes.some(({ answers }) => answers.readDivergence()?.lateNode === keep))
    throw new CordwoodError(
      'STATE_DIVERGED',
      `nothing was changed: the other nodes have compacted the log entries that node ${keep} lacks. To keep ` +
        "that node's history without the later writes, run cordwood recover with its data directory alone",
    );
  for (const { id, answers } of nodes) {
    const lateNode = answers.readDivergence()?.lateNode;
    if (id !== keep)
      answers.noteDivergence({
        index: 0,
        term: 0,
        digest: null,
        peer: keep,
        isUndecidable: false,
        isSettled: true,
        lateNode,
      });
    else if (acceptOtherReplay) answers.endDivergence(0);
    else answers.removeDivergence();
  }
}
