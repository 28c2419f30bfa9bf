import { importAll } from '../../support/import-all.ts';

/** A bug that shows when a workload meets an event. */
export interface PairBug {
  readonly name: string;
  readonly seenIn: string;
  /** Each replaces an expression in a compiled file below lib, which is named without its ending. */
  readonly change: readonly (readonly [file: string, from: string, to: string])[];
  /** The file of the workload, below test and without its ending. */
  readonly file: string;
  readonly workload: string;
  readonly event: string;
  /** How the run must fail. */
  readonly failure: RegExp;
  /** The seed that found it last, with which the search begins. Default 1. */
  readonly foundBy?: number;
}

export const pairBugs: readonly PairBug[] = [
  {
    name: 'idempotency keys are kept as objects, and alone fill the memory',
    seenIn: 'here',
    change: [
      [
        'machine/sessions/replicated-state',
        'HEAP_BYTES_PER_SESSION * this.sessionCount',
        '512 * this.#runner.keyed.count',
      ],
    ],
    file: 'data/counters/counters.workload',
    workload: 'counters: many idempotency keys',
    event: 'member replaced',
    failure: /a call has failed with MEMORY_FULL/,
  },
  {
    name: 'a value that was popped for a caller who has left is refused by a full memory',
    seenIn: 'here',
    change: [
      ['node/4-serve-requests/writes/write-check', 'GIVE_BACK.equals(prefix)', 'false'],
      ['operations/while-connected', '!isRetryable(error)', 'true'],
    ],
    file: 'data/stacks/stacks.workload',
    workload: 'stacks: callers that hang up, RESP',
    event: 'memory full',
    failure: /acknowledged and lost/,
  },
  // A file `test/…/x.pair-bugs.ts` adds its own.
  ...(await importAll<{ bugs: readonly PairBug[] }>('pair-bugs')).flatMap(({ bugs }) => bugs),
];
