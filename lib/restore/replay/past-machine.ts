import path from 'node:path';
import { pathToFileURL } from 'node:url';
import { drain } from '../../backup/repository.ts';
import { builtInMachine } from '../../built-in/machine.ts';
import { writeText } from '../../bytes/msgpack-in-place.ts';
import { SlabPool } from '../../bytes/slab-pool.ts';
import { UsageError } from '../../command-line/exit-codes.ts';
import type { AnswerRecord } from '../../log/directory/answer-files.ts';
import { WORK } from '../../machine/abilities.ts';
import type { MachinePart } from '../../machine/combined/combine.ts';
import { CLUSTER_FEATURES, covers, isLevel, supportedFeatures } from '../../machine/features.ts';
import { endsOf } from '../../machine/router.ts';
import type { ChangeObserver } from '../../machine/sessions/machine-changes.ts';
import type { StateMachine } from '../../machine/state-machine.ts';
import { VERSION } from '../../util/version.ts';
import { readU32 } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { CordwoodError, messageOf } from '../../../protocol/errors.ts';
import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';

/** The ops of `definePart`. */
const [FIRST_OWN_OP, LAST_OP] = [500, 1023];

export const GIVE_MACHINE =
  "Give --machine FILE, a module whose default export is a function that returns your nodes' state machine";

export function knownFeatures(machine: StateMachine): string[] {
  return [...supportedFeatures(machine), ...CLUSTER_FEATURES];
}

/**
 * Checks the shape of the pool too, because a custom machine may use `pools` for something else: see `adapt`.
 */
function isPoolOfOtherVersion(pool: unknown): boolean {
  return typeof pool === 'object' && pool !== null && 'pageTo' in pool && !(pool instanceof SlabPool);
}

/**
 * Resolves to the machine that the `--machine` module creates. `anyVersion` is for `restore`, which has
 * always accepted a machine from any version of Cordwood.
 */
export async function importMachine(
  file: string,
  { anyVersion = false }: { anyVersion?: boolean } = {},
): Promise<StateMachine> {
  try {
    const module = (await import(pathToFileURL(path.resolve(file)).href)) as { default?: unknown };
    if (typeof module.default !== 'function') throw new Error('its default export is not a function');
    const machine = (await (module.default as () => unknown)()) as Partial<StateMachine> | undefined;
    if (typeof machine?.snapshot !== 'function')
      throw new Error('the exported function does not return a state machine');
    if (!anyVersion && Array.isArray(machine.pools) && machine.pools.some(isPoolOfOtherVersion))
      throw new Error(
        `the module imports a different version of cordwood than this command uses. Install ${VERSION} for the module`,
      );
    return machine as StateMachine;
  } catch (error) {
    throw new UsageError(`--machine ${file} cannot be used: ${messageOf(error)}`);
  }
}

/**
 * Returns a factory of machines for further replays. The factory resolves to undefined if the module reuses a
 * part, because a replay would then overwrite the state in `first`.
 */
export function furtherMachines(
  file: string | undefined,
  first: StateMachine | undefined,
): () => Promise<StateMachine | undefined> {
  return async () => {
    if (file === undefined) return undefined;
    const parts = new Set(Array.from(endsOf(first!, WORK), ({ machine }) => machine));
    const next = await importMachine(file, { anyVersion: true });
    return [...endsOf(next, WORK)].some(({ machine }) => parts.has(machine)) ? undefined : next;
  };
}

/** Returns the names of the parts that `features` has, and the built-in machine has not. */
export function ownPartsIn(features: readonly string[]): string[] {
  const known = knownFeatures(builtInMachine());
  return features.filter((feature) => !/[.:]/.test(feature) && !covers(known, feature));
}

/**
 * Refuses a backup that has a higher level of the engine or of a built-in part than this version. Its content may have
 * another format, which would look like damage.
 *
 * @throws CordwoodError `INCOMPATIBLE_VERSION`
 */
export function refuseLaterLevels(features: readonly string[], known: readonly string[]): void {
  const own = ownPartsIn(features);
  const supported = [...known, ...knownFeatures(builtInMachine())];
  const later = features.filter(
    (feature) => isLevel(feature) && !covers(supported, feature) && !own.includes(feature.split('.')[0]!),
  );
  if (later.length === 0) return;
  throw new CordwoodError(
    'INCOMPATIBLE_VERSION',
    `the backup uses ${later.join(', ')}, which needs a later version of Cordwood than ${VERSION}. Nothing was changed. ` +
      'Upgrade this command to the version that the cluster runs',
  );
}

/** Returns the built-in machine, with a part for each name that skips its data and refuses its commands. */
export function withStandIns(names: readonly string[]): StateMachine {
  const refuse: MachinePart['apply'] = (_bytes, _start, _end, out) => {
    writeText(out, 'Unknown operation.');
    return Status.badCommand;
  };
  const parts = names.map((name, i): MachinePart => ({
    name,
    ops: [LAST_OP - i, LAST_OP - i],
    version: 2 ** 32 - 1,
    oldestVersion: 0,
    apply: refuse,
    query: refuse,
    snapshot: () => ({ chunks: () => [], release: () => undefined }),
    restore: drain,
  }));
  return builtInMachine({ parts });
}

/**
 * Compares the answers of replayed commands with their answers in the cluster. A custom part changes no
 * built-in data, so that data can usually be computed without the part. However, the part's timers consume
 * revisions, which may decide a later compare-and-set.
 */
export class AnswerComparison implements ChangeObserver {
  /** Entries with commands whose answers the backup lacks. */
  unchecked = 0;
  readonly #hasStandIns: boolean;
  /**
   * For each command of this entry: whether it belongs to a custom part. Such data is not restored, so its
   * answers may differ, for example if they depend on a clock.
   */
  #skipped: boolean[] = [];

  constructor(hasStandIns: boolean) {
    this.#hasStandIns = hasStandIns;
  }

  onCommand(command: Uint8Array, status: number): void {
    this.#skipped.push((!this.#hasStandIns || status === Status.badCommand) && isOwn(command));
  }

  onTick(): void {}

  onRestore(): void {}

  /** Called after each entry, with the digests of its changes. Without a record, only the real machine is trusted. */
  agrees(digests: Uint8Array, record: AnswerRecord | undefined): boolean {
    const skipped = this.#skipped;
    this.#skipped = [];
    if (record === undefined) {
      if (skipped.length > 0) this.unchecked++;
      return skipped.length === 0 || !this.#hasStandIns;
    }
    // Each command has a 4-byte digest. If a timer has written, its digest precedes those of the commands.
    const [own, old] = [digests, record.digests].map(({ length }) => length - 4 * skipped.length) as [
      number,
      number,
    ];
    return (
      (old === 0 || old === 4) &&
      own >= 0 &&
      skipped.every((is, i) => is || readU32(digests, own + 4 * i) === readU32(record.digests, old + 4 * i))
    );
  }
}

function isOwn(command: Uint8Array): boolean {
  try {
    const [op] = decodeValue(command) as unknown[];
    return typeof op === 'string' || (typeof op === 'number' && op >= FIRST_OWN_OP);
  } catch {
    return false;
  }
}
