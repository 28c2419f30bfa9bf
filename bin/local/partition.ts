import { UsageError } from '../../lib/command-line/exit-codes.ts';

/** Groups of node IDs. A node can reach only the nodes of its own group. */
export type Partition = readonly (readonly number[])[];

const EXAMPLE = 'for example: partition 1,2 3,4,5';

/** Parses the arguments of `cordwood local partition`, one for each group. */
export function parsePartition(words: readonly string[]): Partition {
  return words.map((word) => {
    if (!/^\d{1,9}(?:,\d{1,9})*$/.test(word))
      throw new UsageError(
        `${JSON.stringify(word)} is not a group of node IDs. Separate the IDs with commas and the groups with spaces, ${EXAMPLE}`,
      );
    return word.split(',').map(Number);
  });
}

/** Explains why `groups` is not a partition of the nodes 1 to `nodeCount`. Returns null if it is one. */
export function partitionProblem(groups: Partition, nodeCount: number): string | null {
  if (nodeCount === 1) return 'a cluster of one node cannot be partitioned';
  const listed = groups.flat();
  const all = Array.from({ length: nodeCount }, (_, i) => i + 1);
  const unknown = listed.find((id) => !all.includes(id));
  if (unknown !== undefined) return `node ${unknown} does not exist: the nodes are 1 to ${nodeCount}`;
  const repeated = listed.find((id, i) => listed.indexOf(id) !== i);
  if (repeated !== undefined)
    return `node ${repeated} is listed more than once: every node must be in exactly one group`;
  const missing = all.filter((id) => !listed.includes(id));
  if (missing.length > 0) {
    const subject = missing.length === 1 ? `node ${missing[0]} is` : `nodes ${missing.join(', ')} are`;
    return `${subject} not in any group. List every node, for example: partition ${[...groups, missing].join(' ')}`;
  }
  if (groups.length < 2)
    return `a partition needs at least two groups, for example: partition 1 ${all.slice(1).join(',')}`;
  return null;
}

export function describePartition(groups: Partition): string {
  return `the network is partitioned: ${groups.join(' | ')}`;
}
