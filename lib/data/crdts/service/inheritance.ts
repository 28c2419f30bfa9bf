import { isMember } from '../../../core/quorum.ts';
import type { InheritedJournal } from '../../../log/directory/journal-files.ts';
import type { CrdtData } from '../state/index.ts';
import type { CrdtState, StoredCrdts } from './crdt-files.ts';
import { type AntiEntropy, crdtPeers, type AntiEntropyDeps } from './anti-entropy.ts';
import { absorb, readJournalOf } from './salvage-crdts.ts';

/**
 * The CRDTs of a removed node, on their way into those of the node that has taken its place. A cluster without CRDTs
 * removes members that are down, and cannot know that one of them has accepted the first change while it was alone.
 */
export class Inheritance {
  readonly #deps: AntiEntropyDeps;
  readonly #source: InheritedJournal;
  readonly #old: CrdtState;

  static async read(deps: AntiEntropyDeps, source: InheritedJournal): Promise<Inheritance> {
    return new Inheritance(deps, source, await readJournalOf(source.read()));
  }

  private constructor(deps: AntiEntropyDeps, source: InheritedJournal, old: CrdtState) {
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
    const { path } = this.#source;
    if (wasGivenUp(this.#old.data, data)) {
      logger.warn(
        { path, needsOperator: true },
        'the removed node had CRDT changes that were discarded because its removal was forced',
      );
    } else {
      absorb(data, this.#old.data, (records) => journal.hear(records, 0, records.length));
      sync.hearKeys(this.#old.keys.encode());
      sync.changed();
      for (const peer of crdtPeers(this.#deps)) sync.ask(peer);
      logger.info({ path }, 'the CRDTs of the removed node are merged into those of the cluster');
    }
    await journal.synced();
    // A disk that has failed ends the wait, too.
    if (!journal.isAbandoned) this.#source.finish();
  }
}

/**
 * Whether the cluster has only the beginning of a replica's changes. It retires such a replica at the last change that
 * it has, and its nodes ignore later ones, so this node would differ from them forever.
 */
function wasGivenUp(old: CrdtData, current: CrdtData): boolean {
  return old.state.replicas.list.some(({ id, seen }) => {
    const known = current.state.replicas.at(id, 0);
    return seen > known.seen && (known.seen > 0 || known.retiredBy > 0);
  });
}
