// @shares-process
// Which changes of a replica's settings are taken for another cluster.
import t from '../../../support/tap.ts';
import type { Identity } from '../../../../lib/log/directory/identity.ts';
import { clusterIdOf } from '../../../../lib/node/8-api/status/cluster-list.ts';
import { refuseOtherCluster } from '../../../../lib/node/optional/replicas/other-cluster.ts';
import type { Note } from '../../../../lib/node/optional/replicas/volume.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';

const [OLD, NEW] = [['old:1'], ['new:1']];
const members = [{ id: 1, peerAddress: 'old:1' }];
const identity = {
  clusterId: clusterIdOf({ clusterName: 'first', members }),
  members,
} as unknown as Identity;

/** @param list null for `voters` */
function outcome(note: Note, isCurrent: boolean, clusterName: string, list: string[] | null): string {
  const slot = { slot: 1, identity, unreadable: null, note, isHeld: isCurrent, isCurrent, votes: 1 };
  const own = { clusterName, hasNames: list === null, list: list ?? [] };
  try {
    return refuseOtherCluster([slot], own, { directoryOf: String }) === null ? 'starts' : 'warns';
  } catch (error) {
    return CordwoodError.is(error) ? error.code : String(error);
  }
}

t.test('data with another name is refused', async (t) => {
  const named = { clusterName: 'production', list: OLD };
  const unnamed = { ...named, clusterName: '' };
  const cases: [string, string, ...Parameters<typeof outcome>][] = [
    ['a new list', 'starts', named, true, 'production', NEW],
    ['no name on both sides', 'starts', unnamed, true, '', OLD],
    ['a new list without names', 'warns', unnamed, true, '', NEW],
    ['a name for data without one', 'WRONG_CLUSTER', unnamed, true, 'staging', OLD],
    ['another name at the same address', 'WRONG_CLUSTER', named, false, 'staging', OLD],
    ['another name and list', 'WRONG_CLUSTER', named, false, 'staging', NEW],
    ['another name with voters', 'WRONG_CLUSTER', { clusterName: 'production' }, false, 'staging', null],
    ['no name', 'WRONG_CLUSTER', named, false, '', OLD],
    ['no name with voters', 'WRONG_CLUSTER', { clusterName: 'production' }, true, '', null],
    ['the name that the data was created with and has given up', 'WRONG_CLUSTER', named, false, 'first', NEW],
    ['a note without a name, and the first name', 'starts', {}, true, 'first', null],
    ['a note without a name, and another name', 'WRONG_CLUSTER', {}, false, 'staging', OLD],
    ['a note without a name, and no name', 'WRONG_CLUSTER', {}, false, '', null],
  ];
  for (const [what, expected, ...start] of cases) t.equal(outcome(...start), expected, what);
});

t.test('a replica refuses a directory of another name that came without its note', async (t) => {
  const slot = { slot: 1, identity, unreadable: null, note: {}, isHeld: false, isCurrent: false, votes: 1 };
  const unnamed = {
    ...slot,
    identity: { ...identity, clusterId: clusterIdOf({ clusterName: '', members }) },
  };
  const renamed = { ...slot, slot: 2, note: { clusterName: 'staging' } };
  const files = { directoryOf: String };
  for (const list of [[], OLD, NEW]) {
    const own = { clusterName: 'staging', hasNames: list.length === 0, list };
    t.throws(() => refuseOtherCluster([slot], own, files), { code: 'WRONG_CLUSTER' });
    t.equal(refuseOtherCluster([slot], { ...own, clusterName: 'first' }, files), null);
    t.equal(refuseOtherCluster([slot], { ...own, formerClusterName: 'first' }, files), null);
    t.throws(() => refuseOtherCluster([unnamed], own, files), /the directory has no clusterName/);
    t.equal(refuseOtherCluster([unnamed], { ...own, formerClusterName: '' }, files), null, 'a first name');
    const unused = { ...slot, note: { clusterName: '' } };
    t.equal(refuseOtherCluster([unused, renamed], own, files), null, 'a slot has missed the first name');
    t.doesNotThrow(
      () => refuseOtherCluster([slot, renamed], own, files),
      'a renamed cluster has lost a note',
    );
  }
});
