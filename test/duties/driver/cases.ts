import type { DutyCase } from '../support/duty-case.ts';
import { connectionCases } from './connections.ts';
import { readCases } from './reads.ts';
import { recoveryCases } from './recovery.ts';
import { replicationCases } from './replication.ts';
import { snapshotCases } from './snapshots.ts';

export const driverCases: readonly DutyCase[] = [
  ...replicationCases,
  ...readCases,
  ...recoveryCases,
  ...snapshotCases,
  ...connectionCases,
];
