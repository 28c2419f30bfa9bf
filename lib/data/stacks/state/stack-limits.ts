/**
 * Limits of the stack machine. They affect results, so **they must be the same on every node of a cluster, and never
 * change**: a node runs log entries again when it starts, and with a higher limit, a push that was refused before would
 * succeed. To change the limits, create a new cluster from a backup (docs/backup.md).
 */
export interface StackLimits {
  /** Maximum number of stacks. Default 1,000,000. */
  readonly maxStacks: number;
  /**
   * Maximum size of all stacks: the items with their length trailers, plus 256 bytes and the name for each stack.
   * The default, 4 GiB, holds only until an upgraded cluster has activated this release: then there is no limit.
   */
  readonly maxBytes: number;
}

export const defaultStackLimits: StackLimits = { maxStacks: 1_000_000, maxBytes: 4 * 1024 ** 3 };
