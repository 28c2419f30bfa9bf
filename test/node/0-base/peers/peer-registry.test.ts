import t from '../../../support/tap.ts';
import type { Config, Member } from '../../../../lib/core/types.ts';
import {
  type MemberLocator,
  PeerRegistry,
  type PeerMemory,
} from '../../../../lib/node/0-base/peers/peer-registry.ts';
import { adviceFor } from '../../../../lib/node/8-api/status/finding-advice.ts';
import { bootstrapOf } from '../../../../lib/node/0-base/options/options.ts';
import { systemRuntime, type Runtime } from '../../../../lib/util/runtime.ts';
import { type PeerIntroduction, STANDARD_PEER_FEATURES } from '../../../../protocol/peer/peer-handshake.ts';

const member = (id: number): Member => ({ id, peerAddress: `10.0.0.${id}:1` });
const configOf = (ids: number[], retired?: number[]): Config => ({
  ...bootstrapOf(ids.map(member)),
  ...(retired === undefined ? {} : { retired }),
});
const hello = (from: number, incarnation: string, configIndex = 0): PeerIntroduction => ({
  clusterId: 'c',
  from,
  to: 1,
  incarnation,
  clientAddress: '',
  maxFrameBytes: 1 << 20,
  features: STANDARD_PEER_FEATURES,
  release: '0.14.0',
  peerAddress: `10.0.0.${from}:1`,
  configIndex,
});

/** A memory that outlives the registry, not the process. */
function volatileMemory(): PeerMemory {
  const known = new Map<number, string>();
  return {
    get known() {
      return [...known];
    },
    incarnationOf: (id) => known.get(id),
    remember: (id, incarnation) => {
      known.set(id, incarnation);
    },
  };
}

interface Made {
  readonly registry: PeerRegistry;
  readonly errors: string[];
  /** Whom it is connected to. */
  peers(): number[];
  /** Where it looks for a peer. */
  addressOf(id: number): string | undefined;
  /** Runs every timer that is set. */
  elapse(): void;
  readonly clock: { ms: number };
}

function make(
  config: Config,
  configIndex = 0,
  memory: PeerMemory = volatileMemory(),
  isFresh: () => boolean = () => true,
  isCommitted: () => boolean = () => true,
): Made {
  const timers: (() => void)[] = [];
  const clock = { ms: 1000 };
  const runtime: Runtime = {
    ...systemRuntime,
    now: () => clock.ms,
    timer: (_delayMs, callback) => {
      timers.push(callback);
      return () => undefined;
    },
  };
  const errors: string[] = [];
  const nothing = (): void => undefined;
  const logger = {
    debug: nothing,
    info: nothing,
    warn: nothing,
    error: (_fields: object, message: string) => errors.push(message),
  };
  const registry = new PeerRegistry(
    {
      id: 1,
      cluster: { clusterId: 'c', clusterIdentity: 'ours' },
      memory,
      logger,
      runtime,
      isFresh,
      hasServed: () => false,
      graceMs: 100,
      isCommitted,
      onEvicted: nothing,
    },
    config,
    configIndex,
  );
  let peers: readonly Member[] = [];
  registry.open((members) => {
    peers = members;
  });
  return {
    registry,
    errors,
    peers: () => peers.map(({ id }) => id).sort(),
    addressOf: (id) => peers.find((peer) => peer.id === id)?.peerAddress,
    clock,
    elapse: () => {
      for (const timer of timers.splice(0)) timer();
    },
  };
}

t.test('only the first directory that was met under an id is accepted', async (t) => {
  const memory = volatileMemory();
  const { registry } = make(configOf([1, 2, 3]), 0, memory);
  t.equal(registry.judge(hello(2, 'first')), null);
  t.equal(registry.judge(hello(2, 'first')), null);
  t.match(registry.judge(hello(2, 'second')), { code: 'INCARNATION_CHANGED' });
  t.match(make(configOf([1, 2, 3]), 0, memory).registry.judge(hello(2, 'second')), {
    code: 'INCARNATION_CHANGED',
  });
});

t.test('a node of a cluster with equal settings is refused, whatever configuration it has', async (t) => {
  const { registry, peers } = make(configOf([1, 2, 3]), 5);
  for (const id of [2, 4])
    t.match(registry.judge({ ...hello(id, 'twin', 9), clusterIdentity: 'theirs' }), {
      code: 'WRONG_CLUSTER',
    });
  t.strictSame(peers(), [2, 3]);
  t.equal(
    registry.judge({ ...hello(2, 'two'), clusterIdentity: 'ours' }),
    null,
    'the twin has left no record',
  );
  t.equal(registry.judge(hello(3, 'three')), null, 'a member that lags knows no identity yet');
});

t.test('a member that has moved is tried at its new and its old address in turn', async (t) => {
  const { registry, addressOf, clock } = make(configOf([1, 2, 3]), 5);
  const old = '10.0.0.2:1';
  const says = (configIndex: number): string | undefined => {
    registry.judge({ ...hello(2, 'two', configIndex), peerAddress: '10.0.0.9:1' });
    return addressOf(2);
  };
  t.equal(says(5), old, 'it knows no better');
  t.equal(says(7), '10.0.0.9:1');
  t.equal(says(7), '10.0.0.9:1', 'on its other connections, too');
  clock.ms += 100;
  t.equal(says(7), old, 'nobody answered there');
  clock.ms += 100;
  t.equal(says(7), '10.0.0.9:1');
  registry.connected.add(2);
  clock.ms += 100;
  t.equal(says(8), '10.0.0.9:1', 'it answers');
  registry.follow(configOf([1, 2, 3]), 8);
  t.equal(addressOf(2), old, 'the configuration has arrived');
});

t.test('the number of guests is limited, and further ones are not remembered', async (t) => {
  const memory = volatileMemory();
  const { registry, peers } = make(configOf([1, 2, 3]), 5, memory);
  for (let id = 4; id < 1000; id++) registry.judge(hello(id, `directory ${id}`, 7));
  t.equal(peers().length, 2 + 64);
  t.equal(registry.judge(hello(4, 'directory 4', 8)), null, 'a guest may come again');
  t.match(registry.judge(hello(999, 'directory 999', 7)), { code: 'UNKNOWN_PEER' });
  t.equal(memory.incarnationOf(999), undefined);
  t.equal(registry.judge(hello(2, 'directory 2')), null, 'members are always let in');
});

t.test('a member that was never met is accepted only with the directory in the configuration', async (t) => {
  const config = { ...configOf([1, 2]), members: [member(1), { ...member(2), incarnation: 'true' }] };
  const { registry } = make(config, 7);
  t.match(registry.judge(hello(2, 'false')), { code: 'INCARNATION_CHANGED' });
  t.equal(registry.judge(hello(2, 'true')), null);
});

t.test('a peer that cannot be recorded is refused', async (t) => {
  const memory: PeerMemory = {
    known: [],
    incarnationOf: () => undefined,
    remember: () => {
      throw new Error('disk full');
    },
  };
  t.match(make(configOf([1, 2]), 0, memory).registry.judge(hello(2, 'x')), { code: 'DISK_FULL' });
});

t.test('strangers are refused, but members of newer configurations are not', async (t) => {
  const { registry, peers } = make(configOf([1, 2]), 10);
  t.match(registry.judge(hello(3, 'x')), { code: 'UNKNOWN_PEER' });
  t.match(registry.judge(hello(3, 'x', 10)), { code: 'UNKNOWN_PEER' });
  t.strictSame(peers(), [2]);
  t.equal(registry.judge(hello(3, 'x', 11)), null);
  t.strictSame(peers(), [2, 3], 'it can be answered');
  registry.follow(configOf([1, 2]), 11);
  t.strictSame(peers(), [2], 'the newer configuration has come, and it is not in it');
});

t.test('while its own configuration is uncommitted, a node accepts members of any other', async (t) => {
  let committed = false;
  const { registry, peers } = make(configOf([1, 2], [3]), 13, volatileMemory(), undefined, () => committed);
  t.equal(registry.judge(hello(4, 'x', 10)), null, 'it may know better, and at a lower index');
  t.strictSame(peers(), [2, 4]);
  t.equal(registry.judge(hello(3, 'x', 10)), null, 'it is about to be removed, and may be needed until then');
  registry.follow(configOf([1, 2, 4]), 10);
  t.strictSame(peers(), [2, 4]);
  committed = true;
  t.match(registry.judge(hello(5, 'x', 9)), { code: 'UNKNOWN_PEER' });
});

t.test('a removed member stays connected for a moment, and is then refused', async (t) => {
  const { registry, peers, elapse } = make(configOf([1, 2, 3]));
  registry.follow(configOf([1, 2], [3]), 5);
  t.strictSame(peers(), [2, 3]);
  t.ok(
    registry.peers.some(({ id }) => id === 3),
    'its socket may still send from the memory of records',
  );
  elapse();
  t.strictSame(peers(), [2]);
  t.match(registry.judge(hello(3, 'x', 9)), { code: 'NODE_REMOVED' });
  t.match(registry.objectionTo(3, 'y'), { code: 'ID_RETIRED' });
});

t.test('a removed node stops taking part, unless its removal is undone', async (t) => {
  const back = make(configOf([1, 2, 3]));
  back.registry.follow(configOf([2, 3]), 5);
  back.registry.follow(configOf([1, 2, 3]), 0);
  back.elapse();
  t.equal(back.registry.eviction, null);
  const gone = make(configOf([1, 2, 3]));
  gone.registry.follow(configOf([2, 3], [1]), 5);
  t.strictSame(gone.peers(), [2, 3]);
  gone.elapse();
  t.match(gone.registry.eviction, { code: 'NODE_REMOVED' });
  t.strictSame(gone.peers(), []);
  t.match(gone.registry.judge(hello(2, 'x')), { code: 'UNKNOWN_PEER' }, 'and does not pass its fate on');
});

t.test('until a removal is committed, it has no effect on the removed node', async (t) => {
  let committed = false;
  const { registry, peers, elapse } = make(
    configOf([1, 2, 3]),
    0,
    volatileMemory(),
    undefined,
    () => committed,
  );
  registry.follow(configOf([2], [1, 3]), 5);
  elapse();
  t.equal(registry.eviction, null);
  t.strictSame(peers(), [2]);
  t.equal(registry.judge(hello(3, 'x')), null, 'its vote may be needed');
  committed = true;
  t.match(registry.judge(hello(3, 'x')), { code: 'NODE_REMOVED' });
  registry.turnedAway(2, 'NODE_REMOVED', 'node 1 was removed');
  t.match(registry.eviction, { code: 'NODE_REMOVED' });
});

t.test('a removed replica gets other advice than a node with a fixed ID', async (t) => {
  const adviceOf = (locator: MemberLocator | null): string => {
    const { registry } = make(configOf([1, 2, 3]));
    registry.locator = locator;
    registry.turnedAway(2, 'NODE_REMOVED', 'node 1 was removed');
    const message = registry.removal!;
    const { steps } = adviceFor({ code: 'NODE_REMOVED', message, node: 1, about: 1, addresses: [] });
    return [message, ...steps].join(' ');
  };
  t.match(adviceOf(null), /Stop it.*--join Stop this node/);
  t.equal(
    adviceOf({ addressOf: () => null, heardFrom: () => undefined, isExcused: () => false }),
    'the cluster has removed node 1, as it does after a long absence. Restart this replica: it joins as a new node',
  );
});

t.test('a node whose number belongs to another directory ends its connections, once', async (t) => {
  const { registry, peers, errors } = make(configOf([1, 2, 3]));
  registry.turnedAway(2, 'UNKNOWN_PEER', 'who?');
  t.equal(registry.eviction, null);
  registry.turnedAway(2, 'INCARNATION_CHANGED', 'not you');
  registry.turnedAway(3, 'INCARNATION_CHANGED', 'not you');
  t.strictSame(peers(), []);
  t.equal(errors.length, 1);
  const message = errors[0]!;
  t.match(message, /old directory.*cordwood member replace/s);
  t.match(message, /In a program, .* a new id, join: true .* client\.admin\.replace\(1\)/);
  t.strictSame(
    adviceFor({ code: 'INCARNATION_CHANGED', message, node: 1, about: 1, addresses: [] }),
    { steps: [], command: 'cordwood member replace 1' },
    'no steps repeat the advice of the message',
  );
});

t.test('a single peer that is wrong does not silence a node that has served', async (t) => {
  const { registry, peers, errors } = make(configOf([1, 2, 3]), 0, volatileMemory(), () => false);
  registry.turnedAway(2, 'INCARNATION_CHANGED', 'not you');
  t.strictSame(peers(), [2, 3]);
  t.equal(registry.eviction, null);
  t.equal(errors.length, 1);
  t.match(errors[0], /restored or recovered since, .*: stop this node/);
  t.notMatch(errors[0], /lacks the votes/);
});

t.test('once the members have agreed on a node’s directory, a returning node cannot bar it', async (t) => {
  let agreed = false;
  const { registry, errors } = make(configOf([1, 2, 3]), 0, volatileMemory(), () => !agreed);
  agreed = true;
  registry.turnedAway(3, 'INCARNATION_CHANGED', 'not you');
  t.equal(registry.eviction, null);
  t.equal(errors.length, 1);
  agreed = false;
  registry.turnedAway(3, 'INCARNATION_CHANGED', 'not you');
  t.match(registry.eviction, { code: 'INCARNATION_CHANGED' });
});

t.test('a node that is too old is refused, and one of the previous release is not', async (t) => {
  const { registry } = make(configOf([1, 2, 3]));
  const features = STANDARD_PEER_FEATURES.filter((feature) => feature !== 'stops');
  const { release: _, ...unnamed } = hello(2, 'a');
  for (const old of [{ ...hello(2, 'a'), features }, unnamed, { ...unnamed, release: '0.9.0' }])
    t.match(registry.judge(old), {
      code: 'INCOMPATIBLE_VERSION',
      message: /^node 2 runs a version before 0\.14\.0, .* stop all nodes/,
    });
  t.equal(registry.judge(hello(2, 'a')), null);
  t.equal(registry.judge({ ...hello(3, 'b'), release: '0.15.0' }), null);
  t.strictSame([registry.factsOf(2)!.release, registry.factsOf(3)!.release], ['0.14.0', '0.15.0']);
});
