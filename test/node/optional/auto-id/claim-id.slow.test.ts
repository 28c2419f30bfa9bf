// @shares-process
import t from '../../../support/tap.ts';
import type { Config, NodeId } from '../../../../lib/core/types.ts';
import { MemoryDisk } from '../../../../lib/log/disk/memory-disk.ts';
import { PeerFile } from '../../../../lib/log/directory/peer-file.ts';
import { IdClaim, type Ask } from '../../../../lib/node/optional/auto-id/claim-id.ts';
import { JoiningNodes } from '../../../../lib/node/0-base/peers/joining-nodes.ts';
import { systemRuntime } from '../../../../lib/util/runtime.ts';
import { bootstrapOf } from '../../../../lib/node/0-base/options/options.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import type { IntroduceRequest, Introduction } from '../../../../protocol/peer/introduction.ts';
import fc from '../../../support/fast-check.ts';

const quiet = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {} };
const addressOf = (id: NodeId): string => `10.0.0.${id}:1`;

/** Voters that give numbers, as members do, on disks that outlive them. */
class Voters {
  readonly config: Config;
  readonly disks = new Map<NodeId, MemoryDisk>();
  readonly #nodes = new Map<NodeId, JoiningNodes>();
  readonly down = new Set<NodeId>();
  /** Voters that have not heard of a leader since they started. */
  readonly unsure = new Set<NodeId>();

  constructor(ids: readonly NodeId[]) {
    this.config = bootstrapOf(ids.map((id) => ({ id, peerAddress: addressOf(id) })));
    for (const id of ids) {
      const disk = new MemoryDisk();
      disk.mkdir('data');
      this.disks.set(id, disk);
      this.restart(id);
    }
  }

  restart(id: NodeId): void {
    const memory = new PeerFile(this.disks.get(id)!, 'data');
    const { config, unsure } = this;
    const core = {
      config,
      get commitIndex() {
        return unsure.has(id) ? 0 : 5;
      },
    };
    const registry = { eviction: null, incarnationOf: (other: NodeId) => memory.incarnationOf(other) };
    this.#nodes.set(
      id,
      new JoiningNodes({ id, core, registry, memory, runtime: systemRuntime, logger: quiet }),
    );
  }

  introduce(id: NodeId, request: IntroduceRequest = {}): Introduction {
    if (this.down.has(id)) throw new CordwoodError('UNREACHABLE', `node ${id} is down`);
    return {
      clusterId: 'wood',
      nodeId: id,
      incarnation: `data-${id}`,
      peerAddress: addressOf(id),
      clientAddress: '',
      empty: false,
      config: this.config,
      configIndex: 0,
      ...this.#nodes.get(id)!.answer(request),
    };
  }

  get answering(): Introduction[] {
    return this.config.voters.filter((id) => !this.down.has(id)).map((id) => this.introduce(id));
  }

  readonly ask: Ask = (address, request) => {
    const id = this.config.members.find(({ peerAddress }) => peerAddress === address)!.id;
    return Promise.resolve().then(() => this.introduce(id, request));
  };
}

const claimOf = (name: string, ask: Ask): IdClaim =>
  new IdClaim({ incarnation: name, peerAddress: `${name}:1` }, ask);

t.test('new nodes get consecutive numbers', async (t) => {
  const voters = new Voters([1, 2, 3]);
  for (const [i, name] of ['a', 'b', 'c'].entries())
    t.strictSame(await claimOf(name, voters.ask).attempt(voters.answering), { id: 4 + i });
});

t.test('a number needs a majority, and none is lost while there is no majority', async (t) => {
  const voters = new Voters([1, 2, 3]);
  const claim = claimOf('a', voters.ask);
  voters.down.add(2).add(3);
  t.match(await claim.attempt(voters.answering), {
    id: null,
    why: /majority.*node 2 is down; node 3 is down/,
  });
  t.match(await claim.attempt(voters.answering), { id: null });
  voters.down.delete(3);
  t.strictSame(await claim.attempt(voters.answering), { id: 4 });
});

t.test('a voter without a leader gives no number, because it may have lost its data', async (t) => {
  const voters = new Voters([1, 2, 3]);
  voters.unsure.add(1).add(2);
  t.match(await claimOf('a', voters.ask).attempt(voters.answering), {
    id: null,
    why: /node 1 has not heard/,
  });
});

t.test('a node that has lost its data gives no numbers, even if it is needed for a majority', async (t) => {
  const voters = new Voters([1, 2]);
  const claim = new IdClaim({ incarnation: 'a', peerAddress: addressOf(2) }, voters.ask);
  voters.down.add(2);
  t.match(await claim.attempt(voters.answering), {
    id: null,
    why: /majority.*: node 2 used to run at this address$/,
  });
});

t.test('no two nodes get the same number, and each gets one, whichever voters are down', async () => {
  const step = fc.record({ who: fc.nat(4), down: fc.nat(6), unsure: fc.nat(6), restarts: fc.nat(6) });
  const run = async (steps: readonly { who: number; down: number; unsure: number; restarts: number }[]) => {
    const voters = new Voters([1, 2, 3, 4, 5]);
    const numbers = new Map<string, NodeId>();
    const claims = Array.from({ length: 5 }, (_, i) => ({
      name: `n${i}`,
      claim: claimOf(`n${i}`, voters.ask),
    }));
    const attempt = async ({ name, claim }: (typeof claims)[0]): Promise<void> => {
      const answering = voters.answering;
      if (numbers.has(name) || answering.length === 0) return;
      const { id } = await claim.attempt(answering);
      if (id !== null) numbers.set(name, id);
    };
    for (const { who, down, unsure, restarts } of steps) {
      const both = [attempt(claims[who]!), attempt(claims[(who + 1) % 5]!)];
      // While they ask, the voters change.
      await Promise.resolve();
      voters.down.clear();
      voters.unsure.clear();
      if (down > 0 && down < 6) voters.down.add(down);
      if (unsure > 0 && unsure < 6) voters.unsure.add(unsure);
      if (restarts > 0 && restarts < 6) voters.restart(restarts);
      await Promise.all(both);
    }
    voters.down.clear();
    voters.unsure.clear();
    for (let round = 0; numbers.size < 5 && round < 20; round++) await Promise.all(claims.map(attempt));
    return numbers.size === 5 && new Set(numbers.values()).size === 5;
  };
  await fc.assert(fc.property(fc.array(step, { maxLength: 12 }), run), { numRuns: 300 });
});
