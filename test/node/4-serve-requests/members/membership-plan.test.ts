// @shares-process
import t from '../../../support/tap.ts';
import type { Config } from '../../../../lib/core/types.ts';
import { planMembership } from '../../../../lib/node/4-serve-requests/members/membership-plan.ts';
import { decodeConfig, encodeConfig, MAX_RETIRED } from '../../../../protocol/peer/config-codec.ts';

/** Returns the configuration of nodes 1 and 2, after `count` others were removed. */
function after(count: number): Config {
  const members = [1, 2].map((id) => ({ id, peerAddress: `host-${id}:1` }));
  const retired = Array.from({ length: count }, (_, i) => i + 10);
  return { voters: [1, 2], outgoing: [], learners: [], learnersNext: [], members, retired };
}

t.test('no member is added whose removal would make the configuration unreadable', async (t) => {
  t.equal(decodeConfig(encodeConfig(after(MAX_RETIRED))).retired!.length, MAX_RETIRED);
  t.throws(() => decodeConfig(encodeConfig(after(MAX_RETIRED + 1))), { code: 'PROTOCOL_ERROR' });

  const adding = { voters: [1, 2, 3], members: [{ id: 3, peerAddress: 'host-3:1' }] };
  t.strictSame(planMembership(after(MAX_RETIRED - 3), adding).joining, [3]);
  const full = after(MAX_RETIRED - 2);
  t.throws(() => planMembership(full, adding), { code: 'BAD_OPTION', message: /restore a backup/ });
  t.ok(planMembership(full, { voters: [1] }).changes, 'removals continue');
});

t.test('the refusal of a shared address names the member that has it', async (t) => {
  const at = (id: number, peerAddress: string) => ({ id, peerAddress });
  t.throws(() => planMembership(after(0), { voters: [2, 3], members: [at(3, 'host-2:1')] }), {
    code: 'BAD_OPTION',
    message: /^nodes 2 and 3 have the same address: replace or remove node 2 first, or give node 3 another/,
  });
  t.throws(() => planMembership(after(0), { voters: [1, 2], members: [at(1, 'host-2:1')] }), {
    message: /: replace or remove node 2 first, or give node 1 another address$/,
  });
  t.throws(() => planMembership(after(0), { voters: [3, 4], members: [at(3, 'new:1'), at(4, 'new:1')] }), {
    message: /: give each node its own address$/,
  });
});
