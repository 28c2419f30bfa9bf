import type { Identity } from '../../../../lib/log/directory/identity.ts';
import type { SlotLock, VolumeFiles } from '../../../../lib/node/optional/replicas/volume-files.ts';
import { SimStorage } from '../../../../lib/testing/cluster/sim-storage.ts';
import type { Simulation } from '../../../../lib/testing/cluster/simulation.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';

/** A data directory. Its log is the real one, on a disk in memory. */
export interface SimDirectory {
  readonly identity: Identity;
  readonly storage: SimStorage;
  /** The file that cannot be read. Only the start of the node notices a damaged log. */
  damage?: 'identity' | 'log' | undefined;
}

/** The process that uses a volume. */
export interface VolumeUser {
  /** Resolves after the time that a file operation takes; never, if the process ends meanwhile. */
  io(): Promise<void>;
}

/** What is in one `dataDir`. A lock ends with its process, and is not part of a copy. */
export class SimVolume {
  readonly directories: Map<number, SimDirectory> = new Map();
  readonly notes: Map<number, { readonly text: string; readonly writtenMs: number }> = new Map();
  list: string | undefined;
  readonly #locks = new Map<number, { readonly user: VolumeUser; readonly sinceMs: number }>();
  readonly #simulation: Simulation;

  constructor(simulation: Simulation) {
    this.#simulation = simulation;
  }

  create(slot: number, identity: Identity): SimDirectory {
    const directory = { identity, storage: new SimStorage(this.#simulation.random, () => undefined) };
    this.directories.set(slot, directory);
    return directory;
  }

  /** Returns a snapshot of the volume, whether or not it is in use. */
  copy(): SimVolume {
    const copy = new SimVolume(this.#simulation);
    for (const [slot, { identity, storage, damage }] of this.directories) {
      const directory = copy.create(slot, identity);
      directory.storage.disk = storage.disk.clone();
      directory.damage = damage;
    }
    for (const [slot, note] of this.notes) copy.notes.set(slot, note);
    copy.list = this.list;
    return copy;
  }

  unlockAll(user: VolumeUser): void {
    for (const [slot, lock] of this.#locks) if (lock.user === user) this.#locks.delete(slot);
  }

  filesFor(user: VolumeUser): VolumeFiles {
    const later = async <T>(action: () => T): Promise<T> => user.io().then(action);
    return {
      path: '/data',
      directoryOf: (slot) => `/data/${slot}`,
      slots: () =>
        later(() =>
          [...new Set([...this.directories.keys(), ...this.notes.keys(), ...this.#locks.keys()])].filter(
            (slot) => slot > 0,
          ),
        ),
      setAsideDirectories: () => later(() => []),
      contentOf: (slot) => {
        const directory = this.directories.get(slot);
        if (directory?.damage !== 'identity') return directory?.identity ?? null;
        return new CordwoodError('LOG_DAMAGED', `/data/${slot}/identity does not verify`);
      },
      setAside: (slot) => later(() => (this.directories.delete(slot), `/data/${slot}.removed`)),
      lock: (slot) => later(() => this.#lock(slot, user)),
      lockedSinceMs: (slot) => later(() => this.#locks.get(slot)?.sinceMs ?? null),
      readNote: (slot) => later(() => this.notes.get(slot) ?? null),
      writeNote: (slot, text) =>
        later(() => void this.notes.set(slot, { text, writtenMs: this.#simulation.nowMs })),
      agreeOn: (proposal) => later(() => (this.list ??= proposal)),
    };
  }

  #lock(slot: number, user: VolumeUser): SlotLock {
    if (this.#locks.has(slot)) throw new CordwoodError('DIRECTORY_LOCKED', `slot ${slot} is in use`);
    this.#locks.set(slot, { user, sinceMs: this.#simulation.nowMs });
    return { release: () => user.io().then(() => void this.#locks.delete(slot)) };
  }
}

export function slotOf(dataDir: string): number {
  return Number(dataDir.slice('/data/'.length));
}
