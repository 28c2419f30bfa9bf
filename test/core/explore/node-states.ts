/**
 * The distinct states of single nodes, and the steps between them. They are few compared with the states of a cluster, so the
 * core runs only once for each state and input. A node is rebuilt by replaying its inputs, which needs no copy of a core.
 */
import type { NodeId, Term } from '../../../lib/core/types.ts';
import { coreKeyIn } from './core-key.ts';
import type { Entry } from './entry.ts';
import type { Input, Receive } from './inputs.ts';
import type { Observation } from './invariants.ts';
import { emptyNode, type Lasting, ModelNode } from './model-node.ts';
import { Numbered } from './numbered.ts';
import type { Scope } from './scope.ts';

/** The one object for all equal values. */
export interface Unique<T> {
  readonly number: number;
  readonly value: T;
}

export interface NodeState {
  readonly number: number;
  readonly id: NodeId;
  readonly isLeader: boolean;
  readonly term: Term;
  readonly durableTerm: Term;
  readonly log: Entry;
  readonly ownInputs: readonly Unique<Input>[];
  readonly asksMembers: boolean;
  readonly report: Unique<Input> | null;
  readonly offers: readonly Unique<Input>[];
  /** One way to this state: the start of a process, and its inputs. */
  readonly started: Lasting;
  readonly inputs: readonly Input[];
  /** By the number of the input. Null if that input has no effect. */
  readonly steps: Map<number, NodeStep | null>;
}

export interface NodeStep {
  readonly next: NodeState;
  readonly sent: readonly Unique<Receive>[];
  readonly observations: readonly Unique<Observation>[];
}

export class NodeStates {
  readonly all: readonly NodeState[];
  readonly #scope: Scope;
  readonly #coreKey: ReturnType<typeof coreKeyIn>;
  readonly #states = new Numbered<NodeState>();
  readonly #values = new Numbered<Unique<unknown>>();

  constructor(scope: Scope) {
    this.all = this.#states.all;
    this.#scope = scope;
    this.#coreKey = coreKeyIn(scope);
  }

  unique<T>(value: T): Unique<T> {
    return this.#values.get(JSON.stringify(value), (number) => ({ number, value })) as Unique<T>;
  }

  initial(id: NodeId): NodeState {
    return this.#stateOf(new ModelNode(this.#scope, id, emptyNode(this.#scope)), []);
  }

  /** @throws Violation */
  step(state: NodeState, input: Unique<Input>): NodeStep | null {
    let step = state.steps.get(input.number);
    if (step === undefined) state.steps.set(input.number, (step = this.#run(state, input.value)));
    return step;
  }

  replay({ id, started, inputs }: NodeState): ModelNode {
    const node = new ModelNode(this.#scope, id, started);
    for (const input of inputs) node.handle(input);
    return node;
  }

  #run(state: NodeState, input: Input): NodeStep | null {
    const node = this.replay(state);
    const { core } = node;
    const { sent, observations } = node.handle(input);
    const next = this.#stateOf(node, node.core === core ? [...state.inputs, input] : []);
    if (next === state && sent.length === 0 && observations.length === 0) return null;
    return {
      next,
      sent: sent.map((m) => this.unique(m)),
      observations: observations.map((o) => this.unique(o)),
    };
  }

  #stateOf(node: ModelNode, inputs: readonly Input[]): NodeState {
    const { id, core, log, started } = node;
    return this.#states.get(node.key + this.#coreKey(core.state), (number) => {
      const { report } = node;
      return {
        number,
        id,
        isLeader: core.role === 'leader',
        term: core.term,
        durableTerm: core.state.durableTerm,
        log,
        ownInputs: node.ownInputs.map((input) => this.unique(input)),
        asksMembers: node.asksMembers,
        report: report && this.unique(report),
        offers: this.#scope.events.some(({ adopts }) => adopts) ? node.offers.map((o) => this.unique(o)) : [],
        started,
        inputs,
        steps: new Map(),
      };
    });
  }
}
