import type { TestCluster } from '../../support/cluster/test-cluster.ts';
import type { Nemesis } from '../../support/cluster/nemesis.ts';
import { Random } from '../../support/random.ts';
import { cordwood, type Finished } from '../../support/run-program.ts';
import type { TestNode } from '../../support/cluster/test-node.ts';
import { pause, until } from '../../support/until.ts';

/** How long a change may wait for nodes that are down. */
const CHANGE_MS = 20_000;
const ZONES = ['a', 'b', 'c'];

/**
 * Changes what a write needs, and the members, by the command, as an operator would, and whatever happens to the nodes
 * meanwhile. The first nodes of the cluster always stay voters; others come and go, and suffer what all nodes do.
 */
export class QuorumOperator {
  /** Changes of what a write needs, and of members, that were executed. */
  settings = 0;
  moves = 0;
  /** How often the command said no, by what it said. */
  readonly refusals: Map<string, number> = new Map();
  readonly #cluster: TestCluster;
  readonly #nemesis: Nemesis;
  readonly #random: Random;
  readonly #args: readonly string[];
  readonly #firstNodes: number;
  #newcomer: TestNode | null = null;
  /** What the last change said on stderr. */
  #said = '';
  #isOver = false;
  #work: Promise<void> = Promise.resolve();

  /** @param args what nodes that join are started with */
  constructor(cluster: TestCluster, nemesis: Nemesis, seed: number, args: readonly string[]) {
    this.#cluster = cluster;
    this.#nemesis = nemesis;
    this.#random = new Random(seed);
    this.#args = args;
    this.#firstNodes = cluster.nodes.length;
  }

  /** Puts the voters into zones, adds one more, and continues from then on until `finish`. */
  async start(): Promise<void> {
    const zones = this.#cluster.nodes.map(({ id }) => `${id}=${ZONES[id % ZONES.length]!}`);
    await this.#retry(['set', '--zone', zones.join(','), '--copies', '2', '--zones', '2']);
    this.#newcomer = await this.#cluster.add(this.#args);
    await this.#retry(this.#addition(this.#newcomer));
    this.#work = this.#keepChanging();
    // `finish` waits for it, and fails with it.
    this.#work.catch(() => {});
  }

  /** Ends with the majorities of the beginning, and with a node that has come meanwhile, if it is a member by now. */
  async finish(): Promise<void> {
    this.#isOver = true;
    await this.#work;
    await this.#retry(['set', '--copies', 'majority', '--zones', '1']);
    const node = this.#newcomer;
    if (node !== null && !(await this.#isMember(node))) await this.#cluster.remove(node);
  }

  async #keepChanging(): Promise<void> {
    while (!this.#isOver) {
      await pause(this.#random.below(100));
      if (this.#random.next() < 0.5) await this.#set();
      else if (this.#newcomer === null || !(await this.#isMember(this.#newcomer))) await this.#add();
      else await this.#remove(this.#newcomer);
    }
  }

  async #set(): Promise<void> {
    const copies = this.#random.below(this.#firstNodes + 1);
    const zones = 1 + this.#random.below(ZONES.length);
    const text = copies === 0 ? 'majority' : `${copies}`;
    if (await this.#change(['set', '--copies', text, '--zones', `${zones}`])) this.settings++;
  }

  /** A new node joins, or one whose addition has failed tries again. */
  async #add(): Promise<void> {
    const node = (this.#newcomer ??= await this.#cluster.add(this.#args));
    await until('a new node', () => node.status());
    const added = this.#change(this.#addition(node));
    // It dies in the middle of this, or soon afterwards.
    await pause(this.#random.below(3000));
    await this.#nemesis.kill(node);
    if (await added) this.moves++;
    else if (this.#said.includes('ID_RETIRED')) {
      // It had been removed, and the answer was lost.
      this.#newcomer = null;
      await this.#cluster.remove(node);
    }
  }

  #addition(node: TestNode): string[] {
    return ['add', `${node.id}`, this.#cluster.peerAddress(node), '--zone', 'a'];
  }

  async #remove(node: TestNode): Promise<void> {
    if (!(await this.#change(['remove', `${node.id}`]))) return;
    this.moves++;
    this.#newcomer = null;
    await this.#cluster.remove(node);
  }

  async #isMember({ id }: TestNode): Promise<boolean> {
    const leader = await this.#cluster.leader();
    return (await leader.status())?.config.members.some((member) => member.id === id) === true;
  }

  async #change(args: readonly string[]): Promise<boolean> {
    const { code, stderr } = await this.#run(args);
    this.#said = stderr;
    if (code === 0) return true;
    const why = stderr.trim().replace(/\d+/g, 'N').slice(0, 100);
    this.refusals.set(why, (this.refusals.get(why) ?? 0) + 1);
    return false;
  }

  #run(args: readonly string[]): Promise<Finished> {
    const addr = this.#cluster.addresses.join(',');
    return cordwood(['member', ...args, '--timeout', `${CHANGE_MS}ms`, '--addr', addr]);
  }

  async #retry(args: readonly string[]): Promise<void> {
    let last = '';
    await until(
      () => `cordwood member ${args.join(' ')}: ${last}`,
      async () => {
        const { code, stderr } = await this.#run(args);
        last = stderr;
        return code === 0;
      },
    );
  }
}
