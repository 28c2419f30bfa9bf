import { CordwoodError } from '../../../protocol/errors.ts';
import { DEFAULT_NAMESPACE } from '../../../protocol/namespaces.ts';
import { NESTED } from '../abilities.ts';
import { isLevel, isOfEngine, isShared } from '../features.ts';
import { factoryOf } from '../factories.ts';
import { type Askable, CONTENTS } from '../router.ts';
import type { SnapshotView, StateMachine } from '../state-machine.ts';
import { CombinedSnapshot, type Section } from './combined-snapshot.ts';

/**
 * Returns a view of `machine` as it would be if only one namespace had ever been used. `features` are the active ones.
 *
 * @throws CordwoodError `NOT_FOUND`; `UNSUPPORTED` for a machine with a part of which no empty one can be made
 */
export function snapshotOfNamespace(
  machine: StateMachine,
  features: readonly string[],
  namespace: string,
): SnapshotView {
  const combined = unwrapped(machine);
  const own = membersOf(combined);
  const nested = own.find((member) => member[NESTED] !== undefined)?.[NESTED];
  const isDefault = namespace === DEFAULT_NAMESPACE;
  if (isDefault && nested === undefined) return machine.snapshot();
  if (!isDefault && nested?.usage().some(({ name }) => name === namespace) !== true)
    throw new CordwoodError('NOT_FOUND', `there is no namespace ${namespace}`);
  const ofMachine = features.filter((feature) => !isOfEngine(feature));
  // Every part gets its section, or a node that returns to this snapshot would keep what the part has held since.
  const members = isDefault ? own : membersOf(emptyLike(combined, ofMachine));
  const sections = (members as readonly (Askable & Section)[]).map((member): Section => {
    if (member[NESTED] === undefined) return member;
    const { name, version } = member;
    return { name, version, snapshot: () => nested!.snapshotOf(namespace), restore: () => Promise.resolve() };
  });
  return new CombinedSnapshot(
    sections,
    ofMachine.filter((feature) => !isLevel(feature) && !isShared(feature)),
  );
}

/** Returns the base and the active parts of a combined machine. */
function membersOf(machine: Askable): Askable[] {
  return Array.from(machine[CONTENTS]?.children(true) ?? [], (child) => child.machine);
}

/** Returns the combined machine inside any wrappers. */
function unwrapped(machine: Askable): Askable {
  const [first, second] = membersOf(machine);
  return second === undefined && first?.[CONTENTS] !== undefined ? unwrapped(first) : machine;
}

function emptyLike(machine: Askable, features: readonly string[]): Askable {
  const empty = factoryOf(machine)?.();
  if (empty === undefined)
    throw new CordwoodError(
      'UNSUPPORTED',
      'a state machine that uses a custom class can be backed up only as a whole: omit the namespace',
    );
  for (const feature of features) empty.activate?.(feature);
  return empty;
}
