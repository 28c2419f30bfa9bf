import { SERVER_MACHINE } from '../util/default-machine.ts';

/** What is known of the data in a machine: from the machine itself, or from the welcome of its node. */
export interface Holdings {
  /** Undefined as long as no node has said it. */
  readonly name: string | undefined;
  /** See `StateMachine.keeps`. */
  readonly keeps?: readonly string[] | undefined;
}

export { SERVER_MACHINE };

/** The data type with the lowest ops, whose requests most custom machines would mistake for their own. */
const OLDEST_TYPE = 'stacks';

/**
 * Whether a machine holds the data type `type`, such as `maps`; undefined if it may pass such requests on to a part
 * without saying so. Clients send a request unless this is false, and HTTP only if it is true.
 */
export function holds({ name, keeps }: Holdings, type: string): boolean | undefined {
  // The server's nodes never listed what they keep, and its machine refuses operations that it lacks.
  if (name === SERVER_MACHINE || keeps?.includes(type) === true) return true;
  if (name === undefined) return undefined;
  return type === OLDEST_TYPE || keeps?.length === 0 ? false : undefined;
}

/** Returns the fields of a welcome from which a client learns the same. They are left out where they change nothing. */
export function announce({ name, keeps }: Holdings): {
  readonly machine: string | undefined;
  readonly keepsNothing: true | undefined;
  readonly keeps: readonly string[] | undefined;
} {
  return {
    machine: name,
    keepsNothing: keeps?.length === 0 ? true : undefined,
    keeps: name !== SERVER_MACHINE && keeps?.includes(OLDEST_TYPE) === true ? keeps : undefined,
  };
}

/** Returns the error message for a request that the machine would mistake for one of its own. */
export function lacking({ name }: Holdings, type: string): string {
  return (
    `the cluster runs the machine "${name}", which has no ${type}: use client.send() and ` +
    'client.ask(), or add the part for that data type to the machine with combine()'
  );
}
