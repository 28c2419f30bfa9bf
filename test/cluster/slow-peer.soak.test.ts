// Whatever one slow or frozen peer makes the leader keep must not grow with the amount that is written.
import t from '../support/tap.ts';
import { SKIP as skip } from '../operations/support/crowds.ts';
import { checkSlowPeer, type SlowPeer } from './support/slow-peer.ts';

t.setTimeout(3_600_000);

/** The largest value that fits into a request. */
const MAX_BYTES = (4 << 20) - 64;
const LARGE = { valueBytes: 1_000_000, firstMb: 100 };

const ROWS: Readonly<Record<string, Omit<SlowPeer, 'fault'>>> = {
  'values of 64 B': { valueBytes: 64, firstMb: 20 },
  'values of 100 kB': { valueBytes: 100_000, firstMb: 100 },
  'values of 1 MB': LARGE,
  'the largest values': { valueBytes: MAX_BYTES, firstMb: 100 },
  TLS: { ...LARGE, hasTls: true },
  'a learner': { ...LARGE, isLearner: true },
  CRDTs: { valueBytes: 60_000, firstMb: 60, isMerged: true },
  'a backup that nobody reads': { ...LARGE, beside: 'a backup' },
};

for (const fault of ['slow', 'frozen'] as const)
  for (const [name, row] of Object.entries(ROWS))
    t.test(`a ${fault} peer, ${name}`, { skip }, (t) => checkSlowPeer(t, { ...row, fault }));

t.test('a slow peer that forwards requests', { skip }, (t) =>
  checkSlowPeer(t, { ...LARGE, firstMb: 50, fault: 'slow', beside: 'forwarded requests' }),
);
