/** Returns the new machine that stands for one of the `ingredients`. */
export type Remake = <Machine extends object>(ingredient: Machine) => Machine;

interface Recipe {
  readonly make: (remake: Remake) => object;
  readonly ingredients: readonly object[];
}

const RECIPES = new WeakMap<object, Recipe>();

/**
 * Records how to make a new, empty machine or part like this one. A class must do so only for itself: a subclass may
 * apply commands differently.
 *
 * @param ingredients the other machines that it was given
 */
export function withRecipe<Machine extends object>(
  machine: Machine,
  make: Recipe['make'],
  ingredients: readonly (object | undefined)[] = [],
): Machine {
  RECIPES.set(machine, { make, ingredients: ingredients.filter((one) => one !== undefined) });
  return machine;
}

/** Returns a function that creates empty machines like this one; null if it has a part that the package did not make. */
export function factoryOf<Machine extends object>(machine: Machine): (() => Machine) | null {
  if (!hasRecipe(machine)) return null;
  return () => {
    // Parts may share another, as maps do the locks.
    const made = new Map<object, object>();
    const remake: Remake = (old) => {
      if (!made.has(old)) made.set(old, RECIPES.get(old)!.make(remake));
      return made.get(old) as typeof old;
    };
    return remake(machine);
  };
}

function hasRecipe(machine: object): boolean {
  return RECIPES.get(machine)?.ingredients.every(hasRecipe) === true;
}
