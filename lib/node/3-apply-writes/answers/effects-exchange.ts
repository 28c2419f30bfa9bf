import { Lane, PeerKind } from '../../../../protocol/constants.ts';
import {
  decodeEffectsAnswer,
  type EffectsAnswer,
  type EffectsQuestion,
  encodeEffectsAnswer,
  encodeEffectsQuestion,
  type Standing,
} from '../../../../protocol/peer/peer-effects.ts';
import type { Index, NodeId } from '../../../core/types.ts';
import type { Divergence } from '../../../log/directory/answer-files.ts';
import { type EntryEffects, firstDifference } from '../../../machine/effects.ts';
import type { PeerFrames } from '../../0-base/hooks/hooks.ts';
import type { AnsweredBy } from './divergence.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';

/** The maximum number of entries in one query. */
const MAX_ENTRIES = 16_384;
/** An answer names no keys of further changes once it has named this many, so that it fits into a frame. */
const MAX_KEYS = 2048;
/** For so many heartbeats, a peer is asked again because it may not have applied the entry. */
const MAX_REPEATS = 3;
/** For so many heartbeats, a peer that has just started may catch up before it is asked. */
const CATCH_UP_HEARTBEATS = 100;
/** A heartbeat in which that peer is not connected counts as this many, because it may be down. */
const SILENCE_COST = 5;
/** For so many heartbeats, a node that is about to stop tries to tell a peer why. */
const LAST_HEARTBEATS = 20;

/** Where this node and another first differ. */
export interface Difference {
  /** 0 if one of them has forgotten the entry, so that only `answeredBy` is known. */
  readonly index: Index;
  /** What the other has done with that entry; null if it does not say. */
  readonly digest: number | null;
  /** Equal for two other nodes that have done the same with that entry. */
  readonly outcome: string;
  /** Names the command and the key; empty if they are not known. */
  readonly text: string;
  readonly answeredBy: AnsweredBy;
  /** The standing of the other node's result, if it has reported one. */
  readonly standing?: Standing | undefined;
  /** Who has led since that entry, if the other knows. */
  readonly leaders?: readonly NodeId[] | undefined;
}

/** `gap` says why nothing was compared. */
type Done = (difference: Difference | null, gap?: 'unanswered' | 'abstains') => void;

export type EffectsExchangeDeps = Pick<
  CommonDeps,
  'state' | 'connected' | 'transport' | 'reports' | 'options' | 'runtime' | 'electionTimeoutMs'
>;

/** Finds the command and the key in which two nodes differ, from what both remember of their last entries. */
export class EffectsExchange {
  readonly peerFrames: PeerFrames = {
    kinds: [PeerKind.effectsAnswer],
    handle: (from, _kind, ...frame) => this.handleAnswer(from, decodeEffectsAnswer(...frame)),
  };
  readonly #deps: EffectsExchangeDeps;
  /** Pending queries by peer, oldest first: a peer answers them in order. */
  readonly #asked = new Map<NodeId, Done[]>();
  /** The last index at which each peer has had the same sum as this node. */
  readonly agreed: Map<NodeId, Index> = new Map();
  readonly #repeats = new Set<() => void>();
  /** The peers that have not acknowledged the last message that this node sends before it stops. */
  readonly #unheard = new Set<NodeId>();
  #isClosed = false;

  constructor(deps: EffectsExchangeDeps) {
    this.#deps = deps;
  }

  /**
   * Compares the entries up to `through` with those of `peer`. Unless the node closes, it calls `done` once, within an election timeout, and at once
   * if there is nothing to ask. It gets null if the difference was not found.
   */
  ask(peer: NodeId, through: Index, done: Done, isPaused?: true): void {
    const { electionTimeoutMs, runtime } = this.#deps;
    const run = this.#history.filter(({ index }) => index <= through).slice(-MAX_ENTRIES);
    if (run.length === 0) {
      done(null);
      return;
    }
    const end: Done = (difference, gap) => {
      cancel();
      if (this.#isClosed) return;
      this.#asked.set(
        peer,
        this.#asked.get(peer)!.filter((other) => other !== end),
      );
      done(difference, gap);
    };
    const cancel = runtime.timer(electionTimeoutMs, () => end(null, 'unanswered'));
    this.#asked.set(peer, [...(this.#asked.get(peer) ?? []), end]);
    this.#send(peer, encodeEffectsQuestion({ ...queryOf(run), isPaused }));
  }

  /** Like `ask`, for a peer that may be behind. Followers hear of a commit at different times, which must not decide a verdict. */
  askOnceApplied(peer: NodeId, through: Index, done: Done, repeats: number = MAX_REPEATS): void {
    const { reports } = this.#deps;
    const isBehind = (reports.of(peer)?.checkIndex ?? 0) < through;
    this.ask(peer, through, (difference, gap) => {
      if (!isBehind || repeats === 0 || gap !== undefined || (difference?.index ?? 0) > 0) {
        done(difference, gap);
        return;
      }
      this.#afterHeartbeat(() => this.askOnceApplied(peer, through, done, repeats - 1));
    });
  }

  /** Like `ask`, when the peer has reported that it has applied all those entries. If it does not, `done` gets null. */
  askOnceReported(peer: NodeId, through: Index, done: Done, repeats: number = CATCH_UP_HEARTBEATS): void {
    const { connected, reports } = this.#deps;
    const isUp = connected.has(peer);
    const again = (left: number): void => {
      if (left <= 0) done(null, 'unanswered');
      else this.#afterHeartbeat(() => this.askOnceReported(peer, through, done, left));
    };
    if (!isUp || (reports.of(peer)?.checkIndex ?? 0) < through) again(repeats - (isUp ? 1 : SILENCE_COST));
    else
      this.ask(peer, through, (difference, gap) => {
        // Reports come on another lane, which may be connected first.
        if (gap === 'unanswered') again(repeats - CATCH_UP_HEARTBEATS / MAX_REPEATS);
        else done(difference, gap);
      });
  }

  #afterHeartbeat(repeat: () => void): void {
    const { options, runtime } = this.#deps;
    const cancel = runtime.timer(options.heartbeatMs, () => {
      this.#repeats.delete(cancel);
      repeat();
    });
    this.#repeats.add(cancel);
  }

  /** Tells `peer` the result that a third node gave its clients, if it is known. That node may be down. */
  testify(peer: NodeId, { index, digest, sum, peer: answerer }: Divergence): void {
    if (digest === null && sum === undefined) return;
    const digests = digest === null ? [] : [digest];
    this.#send(
      peer,
      encodeEffectsQuestion({ first: index, digests, sum, answered: [index], isWitness: true, answerer }),
    );
  }

  /** Tells `peer` that its snapshot contradicts this node's answer to the entry at `index`. */
  refuseSnapshot(peer: NodeId, index: Index, done: () => void): void {
    this.#tellLast(peer, { first: index, digests: [], refusesSnapshot: true }, done);
  }

  /** Shows `peer` what this node has done and answered, so that it can come to the same verdict when this one has stopped. */
  showHistory(peer: NodeId, done: () => void): void {
    const run = this.#history.slice(-MAX_ENTRIES);
    if (run.length === 0) done();
    else this.#tellLast(peer, queryOf(run), done);
  }

  /**
   * Repeats a query until `peer` has answered or stopped. The peer's frames may arrive here before the lane
   * to it is connected.
   */
  #tellLast(peer: NodeId, query: EffectsQuestion, done: () => void, repeats: number = LAST_HEARTBEATS): void {
    const { connected } = this.#deps;
    const wasConnected = connected.has(peer);
    this.#unheard.add(peer);
    this.#send(peer, encodeEffectsQuestion(query));
    this.#afterHeartbeat(() => {
      if (repeats === 0 || !this.#unheard.has(peer) || (wasConnected && !connected.has(peer))) done();
      else this.#tellLast(peer, query, done, repeats - 1);
    });
  }

  /**
   * Answers a peer's query, and returns the difference that the query reveals; null if there is none, or if
   * this node `abstains`.
   */
  handleQuery(
    peer: NodeId,
    { first, digests, answered = [], isWitness }: EffectsQuestion,
    abstains: boolean,
    factsOf: (index: Index) => Pick<EffectsAnswer, 'standing' | 'leaders'>,
  ): Difference | null {
    const differing = (abstains ? [] : this.#history).filter(
      ({ index, digest }) => (digests[index - first] ?? digest) !== digest,
    );
    const [entry] = differing;
    const answeredThere = new Set(answered);
    const askerHasAnswered = differing.some(({ index }) => answeredThere.has(index));
    const senderHasAnswered = entry
      ? differing.some(({ isAnswered }) => isAnswered)
      : !abstains && this.#hasAnsweredSince(peer);
    let keys = 0;
    const changes = (entry === undefined ? [] : this.#deps.state.effects!.changesOf(entry)).map((change) =>
      (keys += change.writes.length) > MAX_KEYS ? { ...change, writes: [] } : change,
    );
    const { index = 0, isAnswered = false, digest = 0 } = entry ?? {};
    if (isWitness !== true)
      this.#send(
        peer,
        encodeEffectsAnswer({
          index,
          isAnswered,
          changes,
          digest,
          senderHasAnswered,
          askerHasAnswered,
          abstains: abstains || undefined,
          ...(entry && factsOf(index)),
        }),
      );
    if (entry === undefined) return null;
    const answeredBy = whoHasAnswered(senderHasAnswered, askerHasAnswered);
    return { index, digest: digests[index - first]!, outcome: '', text: '', answeredBy };
  }

  handleAnswer(peer: NodeId, answer: EffectsAnswer): void {
    this.#unheard.delete(peer);
    this.#asked.get(peer)?.[0]?.(
      this.#differenceIn(peer, answer),
      answer.abstains === true ? 'abstains' : undefined,
    );
  }

  #differenceIn(peer: NodeId, answer: EffectsAnswer): Difference | null {
    const { index, changes, digest, standing, leaders } = answer;
    const otherHasAnswered = answer.isAnswered || answer.senderHasAnswered;
    const own = this.#history.find((entry) => entry.index === index);
    const text = own && firstDifference(this.#deps.state.effects!.changesOf(own), changes, index);
    if (text) {
      const answeredBy = whoHasAnswered(own.isAnswered || answer.askerHasAnswered, otherHasAnswered);
      return {
        index,
        digest,
        outcome: changes.map((change) => change.digest).join(),
        text,
        answeredBy,
        standing,
        leaders,
      };
    }
    const answeredBy = whoHasAnswered(this.#hasAnsweredSince(peer), otherHasAnswered);
    // Both may have led since, and have answered only entries on which they agree.
    if (answeredBy === null || answeredBy === 'both') return null;
    return { index: 0, digest: null, outcome: '', text: '', answeredBy };
  }

  /** Whether this node has answered a client since it last agreed with `peer`, which may have restarted and forgotten. */
  #hasAnsweredSince(peer: NodeId): boolean {
    return (this.#deps.state.effects?.answeredIndex ?? 0) > (this.agreed.get(peer) ?? Infinity);
  }

  #send(peer: NodeId, frame: Uint8Array): void {
    const { transport } = this.#deps;
    transport.send(peer, Lane.data, [frame]);
    transport.flush();
  }

  /**
   * Drops all pending queries without calling back. A verdict without their answers might outvote the one
   * node that is right.
   */
  close(): void {
    this.#isClosed = true;
    for (const cancel of this.#repeats) cancel();
    for (const end of [...this.#asked.values()].flat()) end(null);
  }

  get #history(): readonly EntryEffects[] {
    return this.#deps.state.effects?.history ?? [];
  }
}

function queryOf(run: readonly EntryEffects[]): EffectsQuestion {
  const answered = run.filter(({ isAnswered }) => isAnswered).map(({ index }) => index);
  return { first: run[0]!.index, digests: run.map(({ digest }) => digest), answered };
}

function whoHasAnswered(own: boolean, other: boolean): AnsweredBy {
  if (own) return other ? 'both' : 'own';
  return other ? 'other' : null;
}
