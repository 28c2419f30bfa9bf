// @shares-process
import t from '../../../support/tap.ts';
import {
  type SnapshotFacts,
  type SnapshotReason,
  snapshotReason,
} from '../../../../lib/node/3-apply-writes/snapshots/snapshot-reason.ts';

const NO_COSTS = { isStartSlow: false, isGrown: false, freedBytes: 0, freesMuch: false };
const QUIET: SnapshotFacts = {
  index: 20,
  storedIndex: 10,
  triedIndex: 10,
  hasFailed: false,
  renewal: null,
  request: null,
  costs: NO_COSTS,
};
const grown = { ...NO_COSTS, isGrown: true };
const frees = { ...NO_COSTS, freedBytes: 1, freesMuch: true };

const CASES: [string, Partial<SnapshotFacts>, SnapshotReason | null][] = [
  ['nothing has happened', {}, null],
  ['the log has grown', { costs: grown }, 'long log'],
  ['a snapshot of this entry has been tried', { costs: grown, triedIndex: 20 }, null],
  ['a slow start is more urgent', { costs: { ...grown, isStartSlow: true } }, 'slow start'],
  ['a request', { request: 'requested', costs: grown }, 'requested'],
  ['a request with nothing to save', { request: 'requested', storedIndex: 20 }, null],
  [
    'a request that frees files',
    { request: 'disk nearly full', storedIndex: 20, costs: frees },
    'disk nearly full',
  ],
  ['unused files', { storedIndex: 20, costs: frees }, 'unused page files'],
  ['unused files after a failure', { costs: frees, hasFailed: true }, null],
  ['damage comes first', { renewal: { reason: 'damage', through: 20 }, request: 'requested' }, 'damage'],
  ['damage, with nothing new', { renewal: { reason: 'damage', through: 0 }, storedIndex: 20 }, 'damage'],
  ['damage in entries that are not applied yet', { renewal: { reason: 'damage', through: 21 } }, null],
];

for (const [name, facts, reason] of CASES) t.equal(snapshotReason({ ...QUIET, ...facts }), reason, name);
