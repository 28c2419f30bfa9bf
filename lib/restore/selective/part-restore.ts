import type { Client } from '../../client/client.ts';
import type { Origin } from '../copy/copy-progress.ts';
import type { PlanFacts, Selection } from '../plan/plan-facts.ts';

/** The state that was read. */
export interface Read extends Origin, Pick<PlanFacts, 'logs'> {
  readonly text: string;
  /** Whether it is the latest state of a continuous backup. A repeat must then name the entry, or it would read later changes. */
  readonly isLatest: boolean;
}

/** The data that `cordwood restore` has selected, and the running cluster that gets it. */
export interface PartRestore extends Selection {
  readonly client: Client;
  readonly origin: Read;
}
