// @shares-process
import t from '../../../support/tap.ts';
import type { Config } from '../../../../lib/core/types.ts';
import {
  aboutMissingVoters,
  aboutQuorum,
  type CountingNode,
} from '../../../../lib/node/4-serve-requests/members/quorum-view.ts';

/** Node 1 leads five voters, which are in the zones a, b, c, a and b. */
function nodeOf(
  settings: Partial<Config>,
  down: readonly number[],
  role: 'leader' | 'follower',
): CountingNode {
  const voters = [1, 2, 3, 4, 5];
  const members = voters.map((id) => ({ id, peerAddress: `host-${id}:1`, zone: 'abcab'[id - 1]! }));
  const config = { voters, outgoing: [], learners: [], learnersNext: [], members, ...settings };
  return {
    core: { config, role, leader: 1, quarantined: false, termCommitted: true },
    options: { id: 1 },
    liveness: { canVote: (id) => !down.includes(id), isLive: (id) => !down.includes(id) },
  };
}

t.test('explain shows what the remaining voters cannot do, and the command that solves it', async (t) => {
  const cases: readonly [Partial<Config>, number[], string | null, RegExp][] = [
    [{}, [], null, /any 2 voters/],
    [{}, [2, 3], null, /none may fail$/],
    [{}, [2, 3, 4], 'COPIES_UNREACHABLE', /they need 3 copies, and only nodes 1 and 5 can store a copy$/],
    [{ copies: 4 }, [2], null, /none may fail$/],
    [{ copies: 4 }, [2, 3], 'COPIES_UNREACHABLE', /nodes 1, 4 and 5 can .* member set --copies majority$/],
    [{ copies: 5 }, [2], 'COPIES_UNREACHABLE', /member set --copies 4$/],
    [{ copies: 2 }, [2], null, /2 more may fail as long as the leader stays up$/],
    [{ copies: 2 }, [2, 3], 'NO_SUCCESSOR', /needs 4 votes, and .* member set --copies majority$/],
    [{ copies: 2 }, [2, 3, 4], 'NO_SUCCESSOR', /only nodes 1 and 5 can vote$/],
    [{ copies: 2, zones: 3 }, [2, 3, 4, 5], 'COPIES_UNREACHABLE', /only node 1 can store a copy, in a$/],
    [{ copies: 2, zones: 2 }, [2, 3, 5], 'COPIES_UNREACHABLE', /in a\. .* member set --zones 1$/],
    [{ zones: 3 }, [3], 'COPIES_UNREACHABLE', /3 copies in 3 zones, .* in a, b\. .* set --zones 2$/],
    [{ copies: 5, zones: 3 }, [3], 'COPIES_UNREACHABLE', /member set --copies 4 --zones 2$/],
  ];
  for (const [settings, down, code, message] of cases) {
    const name = `${JSON.stringify(settings)} without ${down.join(', ')}`;
    const [finding] = aboutMissingVoters(nodeOf(settings, down, 'leader'));
    t.equal(finding?.code ?? null, code, name);
    t.match((finding ?? aboutQuorum(nodeOf(settings, down, 'leader'))[0])?.message, message, name);
    t.strictSame(aboutMissingVoters(nodeOf(settings, down, 'follower')), [], 'a follower cannot tell');
  }
});
