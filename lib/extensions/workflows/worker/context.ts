import type { ReplayCheck } from '../../../util/replay-checks.ts';
import type { ClosedClientGrace } from '../../../data/queues/client/worker/closed-client-grace.ts';
import type { Attempt } from '../../../data/transactions/client/attempt.ts';
import type { Definition } from '../client/definition.ts';
import type { RunStore } from '../client/run-store.ts';
import type { WorkflowWorkOptions } from '../types.ts';
import type { FailureCount } from './failure-count.ts';

/** `client.transaction`, whose handle has data types that this folder does not know. */
export type Transact = <Result>(
  work: (handle: { readonly attempt: Attempt }) => Promise<Result>,
) => Promise<Result>;

/** What all runs of one worker share. */
export interface WorkerContext {
  readonly store: RunStore;
  readonly definition: Definition;
  readonly transact: Transact;
  readonly startedMs: number;
  readonly closedClients: ClosedClientGrace;
  readonly failures: FailureCount;
  /** Returns the check of a test node that replays after every step. */
  readonly replayCheck: () => ReplayCheck | undefined;
  /** Like `onError`, but only the first call counts. */
  readonly onStall: (error: Error, id: string) => void;
  readonly onFailed: WorkflowWorkOptions['onFailed'];
  /** Reports an error to the program. Never throws. */
  readonly onError: NonNullable<WorkflowWorkOptions['onError']>;
}
