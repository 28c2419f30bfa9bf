import type { BadPage } from '../../../bytes/paging/bad-pages.ts';
import type { Index, NodeId } from '../../../core/types.ts';
import { PAGE_DIRECTORY } from '../../../log/directory-layout.ts';
import { namedNodes } from '../../../util/text.ts';

const FAULTS = { missing: 'is missing', cut: 'is cut short', forbidden: 'cannot be opened' } as const;

/** Tells the operator why a node waits at the entry `index`, and how to end that. `down`: the members that do not answer. */
export function waysOut(index: Index, { absence, file, position }: BadPage, down: readonly NodeId[]): string {
  const name = `${PAGE_DIRECTORY}/${file.number}.pages`;
  const fault = absence === null ? `is damaged at byte ${position}` : FAULTS[absence];
  const what = file.number === 0 ? 'data that was lost earlier' : `${name}, which ${fault}`;
  const cause = `entry ${index} needs ${what}, and no running member has a copy. Nothing has been dropped, and nothing after it is applied`;
  if (down.length > 0) {
    const commands = down.map((id) => `cordwood member remove ${id}`).join(', ');
    return `${cause}: start the members that are down (${namedNodes(down)}), which may have one, or give them up with ${commands}`;
  }
  const putBack =
    absence === 'forbidden'
      ? `let the node read and write ${name}`
      : `stop the node and put a good ${name} back`;
  return (
    `${cause}, because it may have been acknowledged. Either ${file.number === 0 ? '' : `${putBack}, or `}restore a backup, ` +
    'or stop all nodes and run cordwood recover, which lists the commands that it would drop'
  );
}
