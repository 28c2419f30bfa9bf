import type { Attempt } from '../../transactions/client/attempt.ts';
import type { Definition } from '../client/definition.ts';
import type { RunStore } from '../client/run-store.ts';
import type { WorkflowWorkOptions } from '../types.ts';

/** `client.transaction`, whose handle has data types that this folder does not know. */
export type Transact = <Result>(
  work: (handle: { readonly attempt: Attempt }) => Promise<Result>,
) => Promise<Result>;

/** What all runs of one worker share. */
export interface WorkerContext {
  readonly store: RunStore;
  readonly definition: Definition;
  readonly transact: Transact;
  readonly onFailed: WorkflowWorkOptions['onFailed'];
  /** It does not throw. */
  readonly onError: NonNullable<WorkflowWorkOptions['onError']>;
}
