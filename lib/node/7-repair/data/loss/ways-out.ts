import type { BadPage } from '../../../../bytes/paging/bad-pages.ts';
import type { Index, NodeId } from '../../../../core/types.ts';
import { PAGE_DIRECTORY } from '../../../../log/directory-layout.ts';
import { namedNodes } from '../../../../util/text.ts';

const FAULTS = {
  missing: 'is missing',
  cut: 'is truncated',
  forbidden: 'cannot be opened',
  'given up': 'has been declared lost',
} as const;

const GIVE_UP =
  'restore a backup, or stop all nodes and run cordwood recover, which lists the commands that it would drop';

/**
 * Tells the operator why a node waits at the entry `index`, and how to end that. `down`: the members that do not answer. A removal
 * cannot be taken back, so it is offered only if `removalHelps`.
 */
export function waysOut(index: Index, page: BadPage, down: readonly NodeId[], removalHelps: boolean): string {
  const { absence, file, isCorrupt, position } = page;
  const name = `${PAGE_DIRECTORY}/${file.number}.pages`;
  const fault =
    absence === null ? `${isCorrupt ? 'is damaged' : 'cannot be read'} at byte ${position}` : FAULTS[absence];
  const what = file.number === 0 ? 'data that was lost earlier' : `${name}, which ${fault}`;
  const cause =
    `entry ${index} needs ${what}, and no running member has a copy. ` +
    'Nothing has been dropped, and no later entry is applied';
  if (down.length > 0) {
    const start = `${cause}: start the members that are down (${namedNodes(down)}), which may have a copy`;
    return removalHelps
      ? `${start}, or remove them with ${down.map((id) => `cordwood member remove ${id}`).join(', ')}`
      : `${start}. Do not remove them: they may have acknowledged the entry ` +
          `to a client. If their directories are permanently lost, ${GIVE_UP}`;
  }
  const remedy = file.number === 0 ? '' : `${remedyFor(page, name)}, or `;
  return `${cause}, because it may have been acknowledged. Either ${remedy}${GIVE_UP}`;
}

function remedyFor({ absence, isCorrupt }: BadPage, name: string): string {
  if (absence === 'forbidden') return `give the node read and write access to ${name} and restart the node`;
  if (absence === null && !isCorrupt) return 'check the disk and the open file limit and restart the node';
  return `stop the node and put a good copy of its own ${name} back`;
}
