import type { KindOfRun } from '../soak/kinds.ts';
import { caseOf, nameOf, runMishap } from './mishap-run.ts';

export const kinds: Readonly<Record<string, KindOfRun>> = {
  mishaps: {
    chunk: 8,
    run: (seed, { trace }) =>
      runMishap(caseOf(seed), seed, trace).catch((cause: unknown) => {
        throw new Error(`${nameOf(caseOf(seed))}: ${(cause as Error).message}`, { cause });
      }),
  },
};
