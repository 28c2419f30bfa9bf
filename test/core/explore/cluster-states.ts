/**
 * The states of a cluster, and the moves between them. A state is a *row* of numbers: one for each node, one for each link
 * from one node to another, one for the history, and one for the events that may still happen.
 */
import type { NodeId } from '../../../lib/core/types.ts';
import type { Input, Receive } from './inputs.ts';
import { checkLogs, type History, NO_HISTORY, observe } from './invariants.ts';
import { type NodeState, NodeStates, type NodeStep, type Unique } from './node-states.ts';
import { Numbered } from './numbered.ts';
import { nodesOf, type Scope, type Setup } from './scope.ts';

export type Row = Int32Array;

/** A further message displaces the oldest. */
const LINK_CAPACITY = 2;
/** The remaining count of each event has two bits. */
const MAX_TIMES = 3;

/** A value with its known successors, by the number of whatever changes it. */
interface Linked<T> extends Unique<T> {
  readonly next: Map<number, Linked<T>>;
}
type Link = Linked<readonly Unique<Receive>[]>;

export class ClusterStates {
  readonly width: number;
  readonly nodes: NodeStates;
  /** The move that is being tried, which is the culprit if a `Violation` is thrown. */
  readonly move: { node: NodeState | null; input: Input | null; step: NodeStep | null } = {
    node: null,
    input: null,
    step: null,
  };
  readonly #scope: Scope;
  readonly #size: number;
  readonly #historyAt: number;
  readonly #budgetAt: number;
  readonly #eventInputs: readonly (readonly Unique<Input>[])[];
  readonly #wait: Unique<Input> | null;
  readonly #links = new Numbered<Link>();
  readonly #histories = new Numbered<Linked<History>>();
  readonly #next: Row;

  constructor(scope: Scope) {
    const size = (this.#size = nodesOf(scope).length);
    if (scope.events.some(({ times }) => times > MAX_TIMES))
      throw new RangeError('an event happens too often');
    this.#scope = scope;
    this.#historyAt = size * size;
    this.#budgetAt = this.#historyAt + 1;
    this.width = this.#budgetAt + 1;
    this.nodes = new NodeStates(scope);
    this.#eventInputs = scope.events.map(({ inputs }) => inputs.map((input) => this.nodes.unique(input)));
    const hasTimeouts = this.#eventInputs.flat().some(({ value }) => value.kind === 'timeout');
    this.#wait = hasTimeouts ? this.nodes.unique({ kind: 'wait' }) : null;
    this.#next = new Int32Array(this.width);
    // Both get the number 0, with which a new row is filled.
    this.#linkOf([]);
    this.#historyOf(NO_HISTORY);
  }

  /** Returns the state in which the search begins. */
  initial(): Row {
    const scope = this.#scope;
    const ids = nodesOf(scope);
    const row = new Int32Array(this.width);
    for (const id of ids) row[this.#at(id, id)] = this.nodes.initial(id).number;
    const setup = this.#setupOf(row);
    setup.input(1, { kind: 'campaign' }).settle(...ids);
    for (const peer of ids.slice(1)) setup.input(1, { kind: 'heartbeat', peer }).settle(...ids);
    scope.given?.(setup);
    row[this.#budgetAt] = scope.events.reduce((budget, { times }, i) => budget | (times << (2 * i)), 0);
    return row;
  }

  nodesIn(row: Row): NodeState[] {
    const nodes: NodeState[] = [];
    for (let id = 1; id <= this.#size; id++) nodes.push(this.#node(row, id));
    return nodes;
  }

  /** @throws Violation */
  check(row: Row): void {
    checkLogs(this.nodesIn(row), this.#histories.all[row[this.#historyAt]!]!.value);
  }

  /**
   * Calls `visit` with each state that can follow `row`, always in the same order. The visited row is reused.
   *
   * @throws Violation
   */
  expand(row: Row, visit: (next: Row) => void): void {
    const { events, reorders } = this.#scope;
    const nodes = this.nodesIn(row);
    const next = this.#next;
    /** `changedAt` and `value`: what else the move changes in the row. */
    const attempt = (node: NodeState, input: Unique<Input>, changedAt = 0, value = row[0]!): void => {
      const step = this.#step(node, input);
      if (step === null) return;
      for (let i = 0; i < row.length; i++) next[i] = row[i]!;
      next[changedAt] = value;
      this.#apply(next, step);
      visit(next);
    };
    const budget = row[this.#budgetAt]!;
    for (const node of nodes) {
      for (const input of node.ownInputs) attempt(node, input);
      if (this.#wait !== null && !node.isLeader) attempt(node, this.#wait);
      for (const other of nodes) {
        if (other === node) continue;
        if (node.asksMembers && other.report !== null) attempt(node, other.report);
        const at = this.#at(other.id, node.id);
        const link = this.#links.all[row[at]!]!;
        // Loss needs no move of its own, because a message may stay on its link forever.
        for (let i = 0; i < link.value.length; i++)
          attempt(node, link.value[i]!, at, this.#without(link, reorders ? 1 << i : (2 << i) - 1).number);
      }
      for (let i = 0; i < events.length; i++) {
        if (((budget >> (2 * i)) & MAX_TIMES) === 0 || !events[i]!.nodes.includes(node.id)) continue;
        const left = budget - (1 << (2 * i));
        for (const input of this.#eventInputs[i]!) attempt(node, input, this.#budgetAt, left);
        if (events[i]!.adopts)
          for (const other of nodes)
            if (other !== node) for (const offer of other.offers) attempt(node, offer, this.#budgetAt, left);
      }
    }
  }

  /** Nodes are on the diagonal of the table of links. */
  #at(from: NodeId, to: NodeId): number {
    return (from - 1) * this.#size + to - 1;
  }

  #node(row: Row, id: NodeId): NodeState {
    return this.nodes.all[row[this.#at(id, id)]!]!;
  }

  #step(node: NodeState, input: Unique<Input>): NodeStep | null {
    const { move } = this;
    move.node = node;
    move.input = input.value;
    move.step = null;
    return (move.step = this.nodes.step(node, input));
  }

  #apply(row: Row, { next, sent, observations }: NodeStep): void {
    const { id } = next;
    row[this.#at(id, id)] = next.number;
    for (const seen of observations) {
      const history = this.#histories.all[row[this.#historyAt]!]!;
      let after = history.next.get(seen.number);
      if (after === undefined)
        history.next.set(seen.number, (after = this.#historyOf(observe(history.value, seen.value))));
      row[this.#historyAt] = after.number;
    }
    for (const packet of sent) {
      const { to } = packet.value;
      if (this.#isSpent(packet, this.#node(row, to))) continue;
      const link = this.#links.all[row[this.#at(id, to)]!]!;
      let longer = link.next.get(packet.number);
      if (longer === undefined)
        link.next.set(packet.number, (longer = this.#linkOf([...link.value, packet].slice(-LINK_CAPACITY))));
      row[this.#at(id, to)] = longer.number;
    }
    for (let from = 1; from <= this.#size; from++) {
      if (from === id) continue;
      const link = this.#links.all[row[this.#at(from, id)]!]!;
      let spent = 0;
      for (let i = 0; i < link.value.length; i++) if (this.#isSpent(link.value[i]!, next)) spent |= 1 << i;
      if (spent !== 0) row[this.#at(from, id)] = this.#without(link, spent).number;
    }
  }

  /** Whether the receiver ignores the message, and has left the term or the election to which the message belongs. */
  #isSpent(packet: Unique<Receive>, receiver: NodeState): boolean {
    const { kind, term } = packet.value.message;
    if (term >= receiver.durableTerm + (kind === 'voteResponse' ? 1 : 0)) return false;
    try {
      return this.nodes.step(receiver, packet) === null;
    } catch {
      // The message stays, and fails again when it is delivered in a move of its own.
      return false;
    }
  }

  /** `positions` has one bit for each message to remove. */
  #without(link: Link, positions: number): Link {
    let shorter = link.next.get(-positions);
    if (shorter === undefined)
      link.next.set(
        -positions,
        (shorter = this.#linkOf(link.value.filter((_, i) => (positions & (1 << i)) === 0))),
      );
    return shorter;
  }

  #linkOf(value: Link['value']): Link {
    return this.#links.get(value.map(({ number }) => number).join(), (number) => ({
      number,
      value,
      next: new Map(),
    }));
  }

  #historyOf(value: History): Linked<History> {
    return this.#histories.get(JSON.stringify(value), (number) => ({ number, value, next: new Map() }));
  }

  #setupOf(row: Row): Setup {
    const run = (id: NodeId, input: Unique<Input>): boolean => {
      const step = this.#step(this.#node(row, id), input);
      if (step !== null) this.#apply(row, step);
      return step !== null;
    };
    const deliver = (from: NodeId, to: NodeId): boolean => {
      const link = this.#links.all[row[this.#at(from, to)]!]!;
      if (link.value.length === 0) return false;
      row[this.#at(from, to)] = this.#without(link, 1).number;
      run(to, link.value[0]!);
      return true;
    };
    const sync = (id: NodeId): boolean =>
      this.#node(row, id).ownInputs.some((input) => input.value.kind === 'sync' && run(id, input));
    const setup: Setup = {
      input: (id, input) => {
        if (!run(id, this.nodes.unique(input))) throw new Error(`${input.kind} has no effect on node ${id}`);
        return setup;
      },
      deliver: (from, to) => {
        if (!deliver(from, to)) throw new Error(`there is no message from node ${from} to node ${to}`);
        return setup;
      },
      settle: (...ids) => {
        while (ids.some((from) => ids.some((to) => (from === to ? sync(from) : deliver(from, to)))));
        return setup;
      },
      drop: () => {
        for (let at = 0; at < this.#historyAt; at++) if (at % (this.#size + 1) !== 0) row[at] = 0;
        return setup;
      },
    };
    return setup;
  }
}
