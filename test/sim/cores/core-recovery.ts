import type { Config, EntryId, NodeId } from '../../../lib/core/types.ts';
import type { CheckedNode } from '../../../lib/testing/checks/core-checker.ts';
import type { ModelLog } from '../../../lib/testing/checks/model-log.ts';
import { below } from '../../../lib/testing/scenario.ts';
import type { World } from '../../../lib/testing/world.ts';
import type { CoreDisk } from './core-disk.ts';
import type { Packet } from './packet.ts';

/** `CoreNode` implements it. */
interface RecoveringNode extends CheckedNode {
  readonly disk: CoreDisk;
  readonly incarnation: number;
  act(action: () => void): void;
  after(delayMs: number, action: () => void): void;
  afterDiskWork(action: () => void): void;
  planTurn(delayMs: number): void;
}

interface RecoveryWorld extends Pick<World<RecoveringNode>, 'checker' | 'nodes' | 'random' | 'trace'> {
  send(from: RecoveringNode, to: NodeId, packet: Packet): void;
}

const ASK_INTERVAL_MS = 60;
const MAX_FETCH_MS = 1000;

/** Executes the recovery steps of one start of a core: stores, asks and fetches, and decides nothing. */
export class CoreRecovery {
  readonly #node: RecoveringNode;
  readonly #cluster: RecoveryWorld;
  #work: 'none' | 'fetch' | 'rebuild' | 'unmark' = 'none';
  #hasAsked = false;
  #leaderMaySupply = true;

  constructor(node: RecoveringNode, cluster: RecoveryWorld, bootstrap: Config) {
    this.#node = node;
    this.#cluster = cluster;
    const { core, disk } = node;
    const { random } = cluster;
    if (disk.damage === null) return;
    core.enterQuarantine({
      nonce: below(random, 2 ** 32) + 1,
      isDamaged: disk.damage === 'hole',
      ending: disk.ending,
      lacksOnlyVotes: disk.damage === 'votes',
      config: disk.newestConfig ?? bootstrap,
    });
    if (disk.hiddenLog === null) core.abandonRepair();
    else node.after(random.between(0, 2 * MAX_FETCH_MS), () => (this.#leaderMaySupply = false));
  }

  get #members(): NodeId[] {
    return this.#cluster.nodes.map(({ id }) => id).filter((id) => id !== this.#node.id);
  }

  turn(): void {
    const { core } = this.#node;
    if (!core.quarantined || this.#work === 'rebuild' || this.#work === 'unmark') return;
    core.keepDamagedLog(this.#leaderMaySupply);
    const step = core.recover(this.#members);
    // The core has raised its term.
    if (core.state.hardStateDirty) this.#node.planTurn(0);
    if (step === null || step.kind === 'mark') return;
    if (step.kind === 'unmark') this.#unmark();
    else this.#ask();
    if (step.kind === 'rebuild' && this.#work === 'none') this.#fetch();
  }

  /** Answers once the queued writes are durable, as the log of a real node does. `life` names the start that has asked. */
  answer(to: NodeId, life: number): void {
    const node = this.#node;
    node.disk.afterWrites(() => {
      const report = { ...node.disk.reportedEnd, term: node.core.term };
      this.#cluster.send(node, to, { kind: 'endAnswer', life, report });
    });
  }

  /** Returns the log that the core wants rebuilt; null if it wants none, or no disk has that log. */
  fetchedLog(): ModelLog | null {
    const step = this.#node.core.recover(this.#members);
    return step?.kind === 'rebuild' ? this.#logUpTo(step.end) : null;
  }

  #ask(): void {
    const node = this.#node;
    if (this.#hasAsked) return;
    this.#hasAsked = true;
    for (const id of this.#members)
      this.#cluster.send(node, id, { kind: 'endQuery', life: node.incarnation });
    node.after(ASK_INTERVAL_MS, () => node.act(() => (this.#hasAsked = false)));
  }

  #unmark(): void {
    const { core, disk, id } = this.#node;
    this.#work = 'unmark';
    this.#node.afterDiskWork(() => {
      disk.clearDamage();
      core.markCleared();
      this.#work = 'none';
      this.#cluster.trace(`${id} leaves its quarantine`);
    });
  }

  #fetch(): void {
    const node = this.#node;
    this.#work = 'fetch';
    const rebuild = (): void => {
      if (this.#work !== 'fetch') return;
      const log = this.fetchedLog();
      this.#work = log === null ? 'none' : 'rebuild';
      if (log !== null) node.afterDiskWork(() => this.#replaceLog(log));
    };
    node.after(this.#cluster.random.between(0, MAX_FETCH_MS), () => node.act(rebuild));
  }

  #replaceLog(log: ModelLog): void {
    const node = this.#node;
    node.core.logRebuilt(node.disk.replaceLog(log));
    Object.assign(node.log, log.clone());
    this.#work = 'none';
    this.#cluster.trace(`${node.id} has rebuilt its log up to ${log.lastIndex}/${log.lastTerm}`);
  }

  /** Returns the entries from the snapshot up to `end`; null if no disk has that entry. Compacted entries count as available. */
  #logUpTo(end: EntryId): ModelLog | null {
    const { nodes, checker } = this.#cluster;
    const base = this.#node.log;
    const source = nodes
      .map(({ disk }) => disk.hiddenLog ?? disk.log)
      .find((log) => log.termAt(end.index) === end.term);
    const isCommitted = checker.committed[end.index]?.term === end.term;
    const log = base.clone();
    if (end.index <= base.prevIndex) return log;
    if (source === undefined && !isCommitted) return null;
    // The snapshot has replaced a log that does not lead to it.
    if ((source?.get(base.prevIndex)?.term ?? base.prevTerm) !== base.prevTerm) return log;
    while (log.lastIndex < end.index)
      log.append(source?.get(log.lastIndex + 1) ?? checker.committed[log.lastIndex + 1]!);
    return log;
  }
}
