import { Lane } from '../../../protocol/constants.ts';
import {
  type EffectsAnswer,
  type EffectsQuestion,
  encodeEffectsAnswer,
  encodeEffectsQuestion,
} from '../../../protocol/peer/peer-effects.ts';
import type { Index, NodeId } from '../../core/types.ts';
import { EFFECTS_LEVEL } from '../../machine/engine-levels.ts';
import { type EntryEffects, firstDifference } from '../../machine/effects.ts';
import { engineFeature } from '../../machine/features.ts';
import type { CommonDeps } from '../common-deps.ts';

/** The most entries in a question. */
const MAX_ENTRIES = 16_384;
/** An answer names no keys of further changes once it has named this many, so that it fits into a frame. */
const MAX_KEYS = 2048;

/** Where this node and another first differ. */
export interface Difference {
  readonly index: Index;
  /** Equal for two other nodes that have done the same with that entry. */
  readonly outcome: string;
  /** Names the command and the key. */
  readonly text: string;
  /** Which of the two nodes has given that command's answer to the client, if one of them has. */
  readonly answeredBy: 'own' | 'other' | null;
}

export type EffectsExchangeDeps = Pick<
  CommonDeps,
  'state' | 'transport' | 'registry' | 'runtime' | 'electionTimeoutMs'
>;

/** Finds the command and the key in which two nodes differ, from what both remember of their last entries. */
export class EffectsExchange {
  readonly #deps: EffectsExchangeDeps;
  readonly #asked = new Map<NodeId, (difference: Difference | null) => void>();

  constructor(deps: EffectsExchangeDeps) {
    this.#deps = deps;
  }

  /**
   * Compares the entries up to `through` with those of `peer`. Calls `done` once, within an election timeout, and at once
   * if there is nothing to ask. It gets null if the difference was not found.
   */
  ask(peer: NodeId, through: Index, done: (difference: Difference | null) => void): void {
    const { electionTimeoutMs, registry, runtime, transport } = this.#deps;
    this.#asked.get(peer)?.(null);
    const run = this.#history.filter(({ index }) => index <= through).slice(-MAX_ENTRIES);
    if (run.length === 0 || !registry.supports(peer, engineFeature(EFFECTS_LEVEL))) {
      done(null);
      return;
    }
    const end = (difference: Difference | null): void => {
      cancel();
      this.#asked.delete(peer);
      done(difference);
    };
    const cancel = runtime.timer(electionTimeoutMs, () => end(null));
    this.#asked.set(peer, end);
    const question = { first: run[0]!.index, digests: run.map(({ digest }) => digest) };
    transport.send(peer, Lane.data, [encodeEffectsQuestion(question)]);
    transport.flush();
  }

  handleQuestion(peer: NodeId, { first, digests }: EffectsQuestion): void {
    const { state, transport } = this.#deps;
    const entry = this.#history.find(({ index, digest }) => (digests[index - first] ?? digest) !== digest);
    let keys = 0;
    const changes = (entry === undefined ? [] : state.effects!.changesOf(entry)).map((change) =>
      (keys += change.writes.length) > MAX_KEYS ? { ...change, writes: [] } : change,
    );
    const answer = { index: entry?.index ?? 0, isAnswered: entry?.isAnswered ?? false, changes };
    transport.send(peer, Lane.data, [encodeEffectsAnswer(answer)]);
    transport.flush();
  }

  handleAnswer(peer: NodeId, { index, isAnswered, changes }: EffectsAnswer): void {
    const own = this.#history.find((entry) => entry.index === index);
    const text = own && firstDifference(this.#deps.state.effects!.changesOf(own), changes, index);
    const answeredBy = isAnswered ? 'other' : own?.isAnswered === true ? 'own' : null;
    const outcome = changes.map(({ digest }) => digest).join();
    this.#asked.get(peer)?.(text ? { index, outcome, text, answeredBy } : null);
  }

  /** Ends all questions. */
  close(): void {
    for (const end of [...this.#asked.values()]) end(null);
  }

  get #history(): readonly EntryEffects[] {
    return this.#deps.state.effects?.history ?? [];
  }
}
