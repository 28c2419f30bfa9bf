/** Watches a replay of a workflow. Resolves to the clock or source of randomness that its code has used, if any. */
export type ReplayCheck = (replay: () => Promise<unknown>) => Promise<string | undefined>;

/** The checks of the test nodes in this process that have `replayWorkflows`, by the ids of their clusters. */
export const replayChecks: Map<string, ReplayCheck> = new Map();
