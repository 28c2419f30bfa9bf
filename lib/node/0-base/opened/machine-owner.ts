import { dispose, isDisposable } from '../../../machine/dispose.ts';
import type { StateMachine } from '../../../machine/state-machine.ts';
import { badOption } from '../../../util/check-options.ts';
import type { Logger } from '../../../util/logger.ts';

const claimed = new WeakSet<StateMachine>();
/** The disposable machines that a start has been given. */
const owned = new WeakSet<StateMachine>();

const refusal = (why: string): Error =>
  badOption('machine', `${why}: create a new state machine for each start`);

/** Whether a node has this machine, or has left data in it. */
export function isInUse(machine: StateMachine): boolean {
  return claimed.has(machine);
}

/**
 * Prevents a machine from being used by two nodes, or by one node twice. It would mix the states of both, and log
 * entries that are in no snapshot would be applied to a state that already contains them.
 *
 * @throws CordwoodError `BAD_OPTION`
 */
export function claimMachine(machine: StateMachine): void {
  if (claimed.has(machine)) throw refusal('holds the state of another node, or of an earlier start');
  claimed.add(machine);
}

/** Lets another start use a machine that has received no data. */
export function releaseMachine(machine: StateMachine): void {
  claimed.delete(machine);
}

/** Closes a machine that no node will use again. Never rejects: the program may have closed it already. */
export function closeMachine(machine: StateMachine, logger: Logger | undefined): Promise<void> {
  return dispose(machine).catch((err: unknown) =>
    logger?.warn({ err }, 'the state machine could not be closed'),
  );
}

/**
 * Runs the whole start of a node, and closes `machine` if no node results. A second start with the same machine is refused
 * before it can close that of the first.
 *
 * @throws CordwoodError `BAD_OPTION`
 */
export async function startWithMachine<Node>(
  machine: StateMachine,
  logger: Logger | undefined,
  start: () => Promise<Node>,
): Promise<Node> {
  if (!isDisposable(machine)) return start();
  if (owned.has(machine)) throw refusal('belongs to another node, or was closed after an earlier start');
  owned.add(machine);
  let node: Node | null = null;
  try {
    return (node = await start());
  } finally {
    if (node === null) await closeMachine(machine, logger);
  }
}
