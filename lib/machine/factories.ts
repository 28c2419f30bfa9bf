/** Returns the new machine that stands for one of the `contents`. */
export type Remake = <Machine extends object>(contained: Machine) => Machine;

interface Factory {
  readonly make: (remake: Remake) => object;
  readonly contents: readonly object[];
}

const FACTORIES = new WeakMap<object, Factory>();

/**
 * Records how to make a new, empty machine or part like this one. A class must do so only for itself: a subclass may
 * apply commands differently.
 *
 * @param contents the other machines that it was given
 */
export function withFactory<Machine extends object>(
  machine: Machine,
  make: Factory['make'],
  contents: readonly (object | undefined)[] = [],
): Machine {
  FACTORIES.set(machine, { make, contents: contents.filter((one) => one !== undefined) });
  return machine;
}

/** Returns a function that creates empty machines like this one; null if it has a part that the package did not make. */
export function factoryOf<Machine extends object>(machine: Machine): (() => Machine) | null {
  if (!hasFactory(machine)) return null;
  return () => {
    // Each machine is made only once, because parts may share another part, as maps share the locks.
    const made = new Map<object, object>();
    const remake: Remake = (old) => {
      if (!made.has(old)) made.set(old, FACTORIES.get(old)!.make(remake));
      return made.get(old) as typeof old;
    };
    return remake(machine);
  };
}

function hasFactory(machine: object): boolean {
  return FACTORIES.get(machine)?.contents.every(hasFactory) === true;
}
