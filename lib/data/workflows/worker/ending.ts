import type { Message } from '../layout.ts';
import type { Step } from './step.ts';

/** Why an execution is over. */
export type Ending =
  | { readonly kind: 'done'; readonly result: unknown }
  | {
      readonly kind: 'failed';
      readonly error: unknown;
      readonly retryFrom: number;
      /** If a retry would repeat no step: the failed steps that the code has got over. */
      readonly deadEnd?: readonly string[] | undefined;
    }
  | { readonly kind: 'continued'; readonly input: unknown; readonly unread?: readonly Message[] }
  /** All its branches wait. The records of `unsaved` must be stored with that. */
  | { readonly kind: 'parked'; readonly runAt: number; readonly unsaved: readonly Step[] }
  /** The worker cannot go on, for a reason that is not the run's. */
  | { readonly kind: 'broken'; readonly error: unknown };
