// @shares-process
// Which changes of a replica's settings are taken for another cluster.
import t from '../../support/tap.ts';
import type { Identity } from '../../../lib/log/directory/identity.ts';
import { clusterIdOf } from '../../../lib/node/peers/cluster-list.ts';
import { refuseOtherCluster } from '../../../lib/node/replicas/other-cluster.ts';
import type { Note } from '../../../lib/node/replicas/volume.ts';
import { CordwoodError } from '../../../protocol/errors.ts';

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
    return refuseOtherCluster([slot], own, { mark: 'here', directoryOf: String }) === null
      ? 'starts'
      : 'warns';
  } catch (error) {
    return CordwoodError.is(error) ? error.code : String(error);
  }
}

t.test('only what cannot be a change of the same cluster is refused', async (t) => {
  const named = { clusterName: 'production', list: OLD, volume: 'here' };
  const unnamed = { ...named, clusterName: '' };
  const cases: [string, string, ...Parameters<typeof outcome>][] = [
    ['a new list', 'starts', named, true, 'production', NEW],
    ['a first name', 'starts', unnamed, true, 'production', OLD],
    ['a new list without names', 'warns', unnamed, true, '', NEW],
    ['another name at the same address', 'WRONG_CLUSTER', named, false, 'staging', OLD],
    [
      'no name for data that was created with one',
      'WRONG_CLUSTER',
      { ...named, clusterName: 'first' },
      false,
      '',
      OLD,
    ],
    ['the same with voters', 'WRONG_CLUSTER', { clusterName: 'first', volume: 'here' }, true, '', null],
    [
      'no name for data whose id does not show one, as after a join or restore',
      'WRONG_CLUSTER',
      named,
      false,
      '',
      OLD,
    ],
    ['a later name that is taken back', 'warns', { ...named, wasUnnamed: true }, true, '', OLD],
    ['another name on a volume of an earlier version', 'warns', {}, false, 'staging', OLD],
    ['no name with voters', 'WRONG_CLUSTER', { ...named, list: undefined }, true, '', null],
    ['no name again with voters', 'warns', { ...named, list: undefined, wasUnnamed: true }, true, '', null],
    ['a first name with voters', 'warns', { ...unnamed, list: undefined }, true, 'staging', null],
    ['voters on a volume of an earlier version', 'warns', {}, true, 'staging', null],
    ['voters on their own volume of an earlier version', 'starts', {}, true, 'first', null],
    ['a copy', 'warns', { ...named, volume: 'there' }, false, 'staging', NEW],
    ['a strict one', 'WRONG_CLUSTER', { ...named, volume: 'there', isStrict: true }, false, 'staging', NEW],
    [
      'a strict name that is taken back',
      'WRONG_CLUSTER',
      { ...named, wasUnnamed: true, isStrict: true },
      false,
      '',
      OLD,
    ],
    ['a copy from an earlier version', 'warns', {}, false, 'staging', NEW],
    ['the name that the data was created with and has given up', 'WRONG_CLUSTER', named, false, 'first', NEW],
    ['another name and list', 'WRONG_CLUSTER', named, false, 'staging', NEW],
    ['another name with voters', 'WRONG_CLUSTER', { ...named, list: undefined }, false, 'staging', null],
    ['a volume in use on another host', 'WRONG_CLUSTER', { ...named, volume: 'there' }, true, 'staging', NEW],
    ['a volume in use by an earlier version', 'WRONG_CLUSTER', {}, true, 'staging', NEW],
  ];
  for (const [what, expected, ...start] of cases) t.equal(outcome(...start), expected, what);
});

t.test('a strict replica refuses a directory of another name that came without its note', async (t) => {
  const slot = { slot: 1, identity, unreadable: null, note: {}, isHeld: false, isCurrent: false, votes: 1 };
  const unnamed = {
    ...slot,
    identity: { ...identity, clusterId: clusterIdOf({ clusterName: '', members }) },
  };
  const renamed = { ...slot, slot: 2, note: { clusterName: 'staging' } };
  const files = { mark: 'here', directoryOf: String };
  for (const list of [[], OLD, NEW]) {
    const own = { clusterName: 'staging', isStrict: true, hasNames: list.length === 0, list };
    t.throws(() => refuseOtherCluster([slot], own, files), { code: 'WRONG_CLUSTER' });
    t.equal(refuseOtherCluster([slot], { ...own, clusterName: 'first' }, files), null);
    t.equal(refuseOtherCluster([slot], { ...own, formerClusterName: 'first' }, files), null);
    t.doesNotThrow(() => refuseOtherCluster([unnamed], own, files), 'a first name');
    t.doesNotThrow(
      () => refuseOtherCluster([slot, renamed], own, files),
      'a renamed cluster has lost a note',
    );
  }
});
