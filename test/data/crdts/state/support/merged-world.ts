import { copyOf } from '../../../../../protocol/byte-writer.ts';
import { MergedKind, MergedOp } from '../../../../../lib/data/crdts/operations.ts';
import { Census, encodeDrop } from '../../../../../lib/data/crdts/state/index.ts';
import fc from '../../../../support/fast-check.ts';
import { meet, MergedPeer } from './merged-peer.ts';
import { Oracle } from './oracle.ts';

const NODES = 3;
const NAMES = ['a', 'b'];
const KEYS = ['x', 'y', 'z'];

/** Three nodes, what is on its way between them, and what consensus has decided. */
export class World {
  readonly peers: MergedPeer[];
  readonly oracle: Oracle = new Oracle();
  readonly #sent: Uint8Array[] = [];
  /** What each node has changed since it started. */
  readonly #made = new Map<MergedPeer, Uint8Array[]>();
  readonly #decisions: Uint8Array[] = [];
  readonly #requests = new Map<MergedPeer, Uint8Array>();
  #copy: Pick<MergedPeer, 'snapshot' | 'journal'> | null = null;

  constructor(recentBytes: number) {
    this.peers = Array.from({ length: NODES }, (_, i) => new MergedPeer(i + 1, { recentBytes }));
  }

  change(node: number, command: unknown[], timeMs: number): void {
    const peer = this.peers[node]!;
    peer.timeMs = timeMs;
    this.#publish(peer, peer.try(...command).change);
  }

  /** Commands arrive in one turn. */
  turn(node: number, commands: readonly unknown[][]): void {
    const peer = this.peers[node]!;
    this.#publish(peer, peer.turn(commands));
  }

  /** Some of the changes arrive, in an order of their own, and as one message. */
  deliver(node: number, picks: readonly number[]): void {
    if (this.#sent.length === 0) return;
    const records = picks.map((pick) => this.#sent[pick % this.#sent.length]!);
    const next = this.peers[node]!.receive(Buffer.concat(records));
    if (next !== null) this.#requests.set(this.peers[node]!, next);
  }

  /** The next change of another node arrives that is new here. */
  hear(node: number, from: number): void {
    const peer = this.peers[node]!;
    for (const change of this.#made.get(this.peers[from]!) ?? []) {
      const length = peer.journal.length;
      const next = peer.receive(change);
      if (next !== null || peer.journal.length > length) return;
    }
  }

  /** Some requests and their answers, so that comparisons stop anywhere. */
  ask(node: number, other: number, maxBytes: number, count: number): void {
    const peer = this.peers[node]!;
    if (node === other) return;
    for (; count > 0; count--) {
      const request = this.#requests.get(peer) ?? peer.data.syncRequest();
      const answer = this.peers[other]!.data.answer(request, maxBytes);
      const next = answer === null ? null : peer.receive(answer);
      if (next === null) this.#requests.delete(peer);
      else this.#requests.set(peer, next);
    }
  }

  drop(name: string, kind: MergedKind): void {
    this.#decisions.push(encodeDrop(kind, name));
    this.oracle.dropped(this.#decisions.length, kind, name);
  }

  /** The leader proposes what a census finds. */
  census(leader: number): void {
    const { data } = this.peers[leader]!;
    if (data.lastDecision < this.#decisions.length) return;
    const census = new Census(data);
    const members = this.peers.map(({ id }) => id);
    for (const peer of this.peers) census.heard(peer.id, peer.data.syncRequest());
    const due = census.due(members);
    this.#decisions.push(...due);
    // What all have is not sent again.
    if (due.length > 0) this.#sent.length = 0;
  }

  /** A node applies the next entries of the log. */
  learn(node: number, count: number): void {
    const peer = this.peers[node]!;
    for (; count > 0 && peer.data.lastDecision < this.#decisions.length; count--) {
      const number = peer.data.lastDecision + 1;
      peer.decide(number, this.#decisions[number - 1]!);
    }
  }

  step(node: number): void {
    this.#publish(this.peers[node]!, this.peers[node]!.step());
  }

  save(node: number): void {
    this.peers[node]!.save();
  }

  async restart(node: number): Promise<void> {
    this.#forget(this.peers[node]!);
    await this.peers[node]!.restart();
  }

  /** Copies a node's directory, or starts a node from the copy when all have what it has. */
  async copy(node: number): Promise<void> {
    const peer = this.peers[node]!;
    if (this.#copy === null) {
      this.#copy = { snapshot: [...peer.snapshot], journal: [...peer.journal] };
      return;
    }
    this.settle();
    this.#forget(peer);
    await peer.restart(this.#copy);
    this.#copy = null;
  }

  /** Everything arrives everywhere. */
  settle(): void {
    for (let node = 0; node < NODES; node++) this.learn(node, Infinity);
    meet(this.peers, 300);
  }

  #forget(peer: MergedPeer): void {
    this.#requests.delete(peer);
    this.#made.delete(peer);
  }

  #publish(peer: MergedPeer, change: Uint8Array): void {
    if (change.length === 0) return;
    this.#sent.push(copyOf(change));
    this.#made.set(peer, [...(this.#made.get(peer) ?? []), copyOf(change)]);
    this.oracle.made(change);
  }
}

/** A method of the world, and its arguments. */
export type Step = readonly [Exclude<keyof World, 'peers' | 'oracle'>, ...unknown[]];

const node = fc.nat(NODES - 1);
const name = fc.constantFrom(...NAMES);
const key = fc.constantFrom(...KEYS);
const command = fc.oneof(
  fc.tuple(fc.constant(MergedOp.add), name, fc.integer({ min: -5, max: 5 })),
  fc.tuple(fc.constantFrom(MergedOp.setAdd, MergedOp.setRemove, MergedOp.mapDelete), name, key),
  fc.tuple(fc.constant(MergedOp.mapPut), name, key, fc.nat(99)),
);
const kind = fc.constantFrom(...Object.values(MergedKind));
const picks = fc.array(fc.nat(200), { minLength: 1, maxLength: 6 });

function step(weight: number, act: Step[0], ...args: fc.Arbitrary<unknown>[]): fc.WeightedArbitrary<Step> {
  return { weight, arbitrary: fc.tuple(fc.constant(act), ...args) };
}

/** Everything that can happen. */
const anything = fc.oneof(
  step(12, 'change', node, command, fc.nat(3)),
  step(4, 'turn', node, fc.array(command, { maxLength: 5 })),
  step(6, 'deliver', node, picks),
  step(8, 'ask', node, node, fc.constantFrom(1, 100, 1000), fc.integer({ min: 1, max: 5 })),
  step(1, 'drop', name, kind),
  step(2, 'census', node),
  step(3, 'learn', node, fc.integer({ min: 1, max: 3 })),
  step(1, 'step', node),
  step(1, 'save', node),
  step(2, 'restart', node),
  step(1, 'copy', node),
  step(1, 'settle'),
);

/** Nodes that compare their whole states, slice by slice, while one map changes. */
const comparing = fc.oneof(
  step(
    6,
    'change',
    node,
    fc.tuple(fc.constant(MergedOp.mapPut), fc.constant('a'), key, fc.nat(99)),
    fc.nat(3),
  ),
  step(3, 'change', node, fc.tuple(fc.constant(MergedOp.mapDelete), fc.constant('a'), key), fc.nat(3)),
  step(6, 'hear', node, node),
  step(10, 'ask', node, node, fc.constant(1), fc.integer({ min: 1, max: 4 })),
);

/** Nodes that count, while the counters are dropped. */
const dropping = fc.oneof(
  step(4, 'change', node, fc.constant([MergedOp.add, 'a', 1]), fc.constant(0)),
  step(1, 'drop', fc.constant('a'), fc.constant(MergedKind.counter)),
  step(4, 'census', node),
  step(10, 'learn', node, fc.constant(2)),
  step(2, 'hear', node, node),
);

/** What happens, and how many bytes of recent changes nodes keep. */
export const stories: fc.Arbitrary<[Step[], number]> = fc.oneof(
  fc.tuple(fc.array(anything, { maxLength: 60, size: 'max' }), fc.constantFrom(1, 1 << 20)),
  fc.tuple(fc.array(comparing, { maxLength: 40, size: 'max' }), fc.constant(1)),
  fc.tuple(fc.array(dropping, { maxLength: 60, size: 'max' }), fc.constant(1 << 20)),
);

/** Tells a story. Throws if the nodes do not come to the state that the changes mean. */
export async function tell([steps, recentBytes]: readonly [readonly Step[], number]): Promise<void> {
  const world = new World(recentBytes);
  for (const [act, ...args] of steps) await Reflect.apply(world[act], world, args);
  world.settle();
  const expected = JSON.stringify(world.oracle.content);
  const [first] = world.peers;
  for (const { id, data, content } of world.peers) {
    const found = JSON.stringify(content);
    if (found !== expected) throw new Error(`node ${id} has ${found}, not ${expected}`);
    if (String(data.hash) !== String(first!.data.hash)) throw new Error('the hashes differ');
    const { lacks, leads, differs } = first!.data.compare(data.syncRequest());
    if (lacks || leads || differs) throw new Error('everything has arrived, and the nodes see a difference');
  }
}

/** Tells some stories that follow from a seed. */
export async function mergedChaos(seed: number): Promise<void> {
  for (const story of await fc.sample(stories, { seed, numRuns: 20 })) await tell(story);
}
