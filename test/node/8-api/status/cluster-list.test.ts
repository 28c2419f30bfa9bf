// @shares-process
import t from '../../../support/tap.ts';
import { checkList, clusterIdOf } from '../../../../lib/node/8-api/status/cluster-list.ts';
import { resolveOptions, type ResolvedOptions } from '../../../../lib/node/0-base/options/options.ts';
import type { Identity } from '../../../../lib/log/directory/identity.ts';
import { checkStoredName } from '../../../../lib/node/start/cluster-name.ts';
import type { Recovery } from '../../../../lib/log/log-store.ts';
import type { Member } from '../../../../lib/core/types.ts';
import { StackMachine } from '../../../../lib/data/stacks/state/stack-machine.ts';

const options = (cluster: string[], clusterName?: string): ResolvedOptions =>
  resolveOptions({ id: 1, cluster, clusterName, dataDir: 'd', machine: new StackMachine() });

const EMPTY_LOG = { configs: [], damage: null, doubt: null, snapshot: null } as unknown as Recovery;

const identityOf = (members: readonly Member[], clusterId: string): Identity => ({
  clusterId,
  nodeId: 1,
  incarnation: 'i',
  members,
  createdMs: 0,
});

t.test('the same list may be written in another way', async (t) => {
  const plain = options(['a:1', '[::1]:2']);
  t.equal(clusterIdOf(options(['http://A:1/', '[0:0::1]:2'])), clusterIdOf(plain));
  // Earlier versions kept the case, and their directories continue.
  const old = [{ id: 1, peerAddress: 'A:1' }];
  const identity = identityOf(old, clusterIdOf({ clusterName: 'x', members: old }));
  t.not(identity.clusterId, clusterIdOf(options(['a:1'], 'x')));
  checkList('d', identity, EMPTY_LOG, options(['a:1'], 'x'));
  checkStoredName('d', identity, options(['a:1'], 'x'));
  t.throws(() => checkStoredName('d', identity, options(['a:1'], 'y')), {
    code: 'WRONG_CLUSTER',
    message: /the directory has another clusterName, but this node has the clusterName "y"/,
  });
});

t.test('the id of a cluster never changes, because directories store it', async (t) => {
  t.equal(clusterIdOf(options(['127.0.0.1:22101'])), '8ff0693d22902fc995a04aac336779de');
});

t.test('for a different list, the error shows both lists and the possible solutions', async (t) => {
  const begun = options(['a:1', 'b:1']);
  const identity = identityOf(begun.members, clusterIdOf(begun));
  const refusal = (cluster: string[]): string => {
    try {
      checkList('d', identity, EMPTY_LOG, options(cluster));
    } catch (error) {
      return (error as Error).message;
    }
    return 'none';
  };
  t.match(
    refusal(['a:1', 'b:1', 'c:1']),
    /--cluster a:1,b:1, .* a:1,b:1,c:1; to add nodes.*member add 3 c:1$/,
  );
  t.match(refusal(['a:1', 'x:1']), /a:1,b:1, .* a:1,x:1; .*--peer-listen/);
  t.equal(refusal(['a:1', 'b:1']), 'none');
});
