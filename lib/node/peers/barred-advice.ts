import type { NodeId } from '../../core/types.ts';

/**
 * Returns the message of a node whose directory is not the one that the others know, with advice for its operator.
 *
 * @param hasServed whether the node has taken part in decisions since it started with its empty directory
 */
export function replacedMessage(id: NodeId, why: string, hasServed: boolean): string {
  const what = `the cluster knows node ${id} by another data directory: this one has forgotten what the other promised. `;
  // Nodes that know the old directory would have refused this one. So the nodes with which it made decisions had lost
  // theirs, too.
  const way = hasServed
    ? 'Nodes with empty directories have begun a new cluster beside the old data, and what was written since is in their ' +
      'directories only. Nothing is deleted. Stop all nodes and keep all directories; if the old ones are lost for good, ' +
      'cordwood recover makes one cluster out of what is left (docs/recovery.md, “Two histories”)'
    : 'Start the node with its old directory. If that is lost and a majority of the nodes is whole, start this one with --id ' +
      `auto and an empty directory, and run: cordwood member replace ${id}. Without a majority use cordwood recover ` +
      '(docs/recovery.md, “Quorum lost”)';
  return `${what}${way}. ${firstSentence(why)}`;
}

/**
 * Returns the message of a node with data whose directory is not the one that a peer knows. It has forgotten nothing:
 * the cluster has gone on without it.
 */
export function supersededMessage(id: NodeId, why: string): string {
  return (
    `the cluster knows node ${id} by another data directory, and refuses this one. If the cluster was restored or recovered ` +
    'since, this directory is one of the old cluster: stop this node. Otherwise, nodes with empty directories have begun a ' +
    'new cluster beside the old data: stop all nodes and keep all directories (docs/recovery.md, “Two histories”). ' +
    firstSentence(why)
  );
}

/** The other node continues with advice of its own, which is about the cluster without this node. */
function firstSentence(why: string): string {
  return `(${why.split('. ', 1)[0]})`;
}

/** Returns the message of a removed node about itself. */
export function removedMessage(id: NodeId): string {
  return (
    `node ${id} was removed from the cluster and takes no part any more. Stop it; to use the machine again, start it ` +
    'with an empty directory, a number never used before, and --join'
  );
}
