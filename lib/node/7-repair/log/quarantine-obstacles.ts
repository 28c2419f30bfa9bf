/** Sentences that tell an operator what a node in quarantine waits for. */
import type { NodeId } from '../../../core/types.ts';
import { namedNodes } from '../../../util/text.ts';

export function describeSilence(silent: readonly NodeId[]): string {
  return `This node is waiting for ${namedNodes(silent)}: start all members, with the same Cordwood version as this node`;
}

/** `others`: the other members that cannot tell where their logs ended. */
export function describeDoubt(others: readonly NodeId[]): string {
  const what =
    others.length === 0
      ? 'This node is the only voter and cannot tell where its log ended, so acknowledged writes may be missing'
      : `This node and ${namedNodes(others)} cannot tell where their logs ended, so acknowledged writes that only they stored may be missing`;
  return (
    `${what}. If files were deleted or replaced, stop the nodes and put the files back. Otherwise, if no leader is elected, ` +
    'stop all nodes and run cordwood recover with all their data directories, which accepts the possible loss'
  );
}
