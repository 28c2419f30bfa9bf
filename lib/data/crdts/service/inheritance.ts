import { isMember } from '../../../core/quorum.ts';
import type { InheritedJournal } from '../../../log/directory/journal-files.ts';
import type { CrdtData } from '../state/index.ts';
import type { KnownReplica } from '../state/replicas.ts';
import type { CrdtState, StoredCrdts } from './crdt-files.ts';
import { type AntiEntropy, crdtPeers, type AntiEntropyDeps } from './anti-entropy.ts';
import { absorb, readJournalOf } from './salvage-crdts.ts';

/**
 * The CRDTs of a removed node, on their way into those of the node that has taken its place. A cluster without CRDTs
 * removes members that are down, and cannot know that one of them has accepted the first change while it was alone.
 * A node inherits in the same way from its own earlier journals, which the disk could not read (`UnreadJournals`).
 */
export class Inheritance {
  readonly #deps: AntiEntropyDeps;
  readonly #source: InheritedJournal;
  readonly #old: CrdtState;
  /** Whether the source must be kept, because the next start may read more of it. */
  readonly #isPartial: boolean;

  static async read(deps: AntiEntropyDeps, source: InheritedJournal): Promise<Inheritance> {
    return new Inheritance(deps, source, await readJournalOf(source.read()), false);
  }

  /** Reads as much as possible of one of the node's own journals. Resolves to an empty list if the disk fails. */
  static async retry(deps: AntiEntropyDeps, source: InheritedJournal): Promise<Inheritance[]> {
    const text =
      'an earlier CRDT journal cannot be read completely. The next start tries again: check the disk';
    try {
      const journal = source.read();
      const old = await readJournalOf(journal);
      if (!journal.isWhole) deps.logger.warn({ path: source.path }, text);
      return [new Inheritance(deps, source, old, !journal.isWhole)];
    } catch (error) {
      deps.logger.warn({ path: source.path, err: error }, text);
      return [];
    }
  }

  private constructor(deps: AntiEntropyDeps, source: InheritedJournal, old: CrdtState, isPartial: boolean) {
    this.#isPartial = isPartial;
    this.#deps = deps;
    this.#source = source;
    this.#old = old;
  }

  /** Whether this node knows what the cluster has, so that `merge` can tell whether the old changes still fit. */
  isDue(sync: AntiEntropy): boolean {
    const { core, id } = this.#deps;
    if (!isMember(core.config, id) || core.configIndex > core.commitIndex) return false;
    return core.leader === id || sync.isEqual(core.leader);
  }

  /** Merges the old changes, and resolves when they are on the disk. Doing this again after a crash changes nothing. */
  async merge({ data, journal }: StoredCrdts, sync: AntiEntropy): Promise<void> {
    const { logger } = this.#deps;
    const { path, isOwn = false } = this.#source;
    const behind = replicasBehind(data, this.#old.data);
    if (isOwn && behind.some(({ retiredBy }) => retiredBy > 0)) {
      logger.warn(
        { path, needsOperator: true },
        'an earlier CRDT journal has changes that the cluster no longer accepts. Delete its folder if you do not need them',
      );
      return;
    }
    if (!isOwn && behind.some(wasGivenUp)) {
      logger.warn(
        { path, needsOperator: true },
        'the removed node had CRDT changes that were discarded because its removal was forced',
      );
    } else if (!isOwn || behind.length > 0) {
      absorb(data, this.#old.data, (records) => journal.hear(records, 0, records.length));
      sync.hearKeys(this.#old.keys.encode());
      sync.changed();
      for (const peer of crdtPeers(this.#deps)) sync.ask(peer);
      logger.info(
        { path },
        `the CRDTs of ${isOwn ? 'an earlier journal' : 'the removed node'} are merged into those of the cluster`,
      );
    }
    await journal.synced();
    // `synced` also resolves if the disk has failed, and then the source must be kept.
    if (!journal.isAbandoned && !this.#isPartial) this.#source.finish();
  }
}

/**
 * Whether the cluster has only the beginning of a replica's changes. It retires such a replica at the last change that
 * it has, and its nodes ignore later ones, so this node would differ from them forever.
 */
function wasGivenUp({ seen, retiredBy }: KnownReplica): boolean {
  return seen > 0 || retiredBy > 0;
}

/** Returns the replicas of `current` of which `old` has more changes. */
function replicasBehind(current: CrdtData, old: CrdtData): KnownReplica[] {
  return old.state.replicas.list.flatMap(({ id, seen }) => {
    const known = current.state.replicas.at(id, 0);
    return seen > known.seen ? [known] : [];
  });
}
