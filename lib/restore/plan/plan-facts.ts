import type { Client } from '../../client/client.ts';
import type { CopySource, Destination } from '../../operations/data-copy.ts';
import type { Item } from '../copy/copy-sender.ts';
import type { Receipts } from '../copy/receipts.ts';
import type { TraceDeps } from './job-trace.ts';
import type { LaterLog } from './later-log.ts';

export type UnknownJobs = 'run' | 'fail' | 'skip';

/** The data of one namespace that is to be restored. */
export interface Selection {
  readonly namespace: string;
  readonly source: CopySource;
  readonly items: readonly Item[];
}

export interface PlanFacts extends TraceDeps {
  /** `undo` respects later cancellations. `replace` discards the jobs of the running queues, as a new cluster does. */
  readonly mode: 'undo' | 'merge' | 'replace';
  /** Null if the jobs go into a new cluster. */
  readonly client: Client | null;
  /** Present with a `client`. */
  readonly destination?: Destination;
  /** Whether the jobs go to another name. Such a copy has all of them, so the logs only say which ones it repeats. */
  readonly isBeside?: boolean;
  /** Whether the destination cluster made the backup, or descends from the cluster that did. */
  readonly isRelated: boolean;
  /** Null if the token does not permit notes. */
  readonly receipts: Receipts | null;
  /** See `laterLogs`. Empty for a file. */
  readonly logs: readonly LaterLog[];
  /** Whether finished jobs are restored, too. */
  readonly repeats: boolean;
  readonly unknownJobs?: UnknownJobs | undefined;
  readonly warn: (text: string) => void;
}
