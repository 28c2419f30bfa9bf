import type { AnyEvents, RunSteps, StepOptions } from '../extensions/workflows/types.ts';
import type { Transaction } from './transaction.ts';

/** What the code of a workflow gets. `Events` has the types of the events' values, by their names. */
export interface WorkflowRun<Events = AnyEvents> extends RunSteps<Events> {
  /**
   * A step that is a transaction. Its changes are committed together with its result, so they are made exactly once.
   *
   * @throws StepError after its last attempt
   */
  transaction<Result>(
    name: string,
    work: (transaction: Transaction) => Result | Promise<Result>,
    options?: Omit<StepOptions<Result>, 'timeLimitMs'>,
  ): Promise<Result>;
}

/** The code of a workflow. What it returns is the result of the run; if it throws, the run fails or is held. */
export type WorkflowCode<Input = unknown, Result = unknown, Events = AnyEvents> = (
  run: WorkflowRun<Events>,
  input: Input,
) => Result | Promise<Result>;
