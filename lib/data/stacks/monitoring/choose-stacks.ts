/** A program with a stack for each customer must not overwhelm the monitoring system. */
export const MAX_DESCRIBED = 200;
/**
 * The smallest backlog that gets a stack described. Consumers create a stack for each value in progress, and
 * its metric series would end at once.
 */
export const MIN_BACKLOG = 2;
/**
 * The share of the limit that is reserved for each reason to describe a stack, so that one reason cannot
 * crowd out the others.
 */
export const RESERVED_SHARE = 0.1;

export interface StackFigures {
  readonly name: string;
  readonly waiting: number;
  readonly taken: number;
  readonly failed: number;
  /** Null if the locks cannot be read. */
  readonly workers: number | null;
}

export function isStranded({ taken, workers }: StackFigures): boolean {
  return taken > 0 && workers === 0;
}

/**
 * Failed values count even without a worker, which may have exited, as one started by cron or an autoscaler
 * does.
 */
export function hasFailures({ failed }: StackFigures): boolean {
  return failed > 0;
}

export function isWorked({ taken, workers }: StackFigures): boolean {
  return taken > 0 || (workers ?? 0) > 0;
}

/**
 * Chooses up to `limit` stacks: those with findings, those with workers, and the largest. Among equals, the order of `all` decides.
 * A stack that `isShown` already gives way only to a clearly larger one, so that the series do not change with every push.
 */
export function chooseStacks(
  all: readonly StackFigures[],
  limit: number,
  isShown: (stack: StackFigures) => boolean,
): Set<StackFigures> {
  const largest = all
    .flatMap((stack) => {
      if (isShown(stack)) return [{ stack, weight: 1.25 * stack.waiting + 1.5 }];
      return stack.waiting >= MIN_BACKLOG ? [{ stack, weight: stack.waiting }] : [];
    })
    .sort((a, b) => b.weight - a.weight)
    .map(({ stack }) => stack);
  const groups = [all.filter(isStranded), all.filter(hasFailures), all.filter(isWorked), largest];
  const chosen = new Set(groups.flatMap((group) => group.slice(0, limit * RESERVED_SHARE)));
  for (const group of groups) for (const stack of group) if (chosen.size < limit) chosen.add(stack);
  return chosen;
}
