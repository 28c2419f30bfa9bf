// One row of slow-peer.soak.test.ts.
import t from '../support/tap.ts';
import { SKIP as skip } from '../operations/support/crowds.ts';
import { checkSlowPeer } from './support/slow-peer.ts';

t.test("a slow follower does not make the leader keep others' writes", { skip }, (t) =>
  checkSlowPeer(t, { fault: 'slow', valueBytes: 3_000_000, firstMb: 60 }),
);
