import { type Right, Rights } from '../../../protocol/constants.ts';
import { allowsAllOf, type Grant } from '../../operations/grants.ts';

/** The client at the other end of a connection, or the sender of an HTTP request, as this node knows it. */
export interface Caller {
  /** A name from the `--auth` file, or `anonymous`. */
  readonly name: string;
  /** One bit for each permission, in the order of `Rights`. */
  readonly rights: number;
  /** How the caller has proved its name. */
  readonly via: 'token' | 'certificate' | 'none';
  /** The digest of the caller's token, if it has one. If it is removed from the file, the caller is no longer known. */
  readonly digest: string | null;
  /** Maximum number of the caller's connections to this node. */
  readonly connections: number;
  /**
   * How fast the caller may send requests; null if there is no limit. Callers without a name share the limit of their
   * address.
   */
  readonly rate: Rate | null;
  /** The namespace that the caller is confined to; absent if it may choose any. */
  readonly namespace?: string;
  /** All that it may do there; absent if its `rights` alone decide. */
  readonly only?: readonly Grant[];
  /** Set if it may write in every namespace, but drop none. */
  readonly mayDropNamespaces?: false;
  /** Set if it has no permissions because its certificate was rejected: the reason, with the remedy. */
  readonly lockout?: string;
}

export const ANONYMOUS = 'anonymous';

/** Returns the mask for `Caller.rights`. */
export function maskOfRights(rights: readonly Right[]): number {
  return rights.reduce((mask, right) => mask | (1 << Rights.indexOf(right)), 0);
}

export function rightsOf({ rights }: Caller): Right[] {
  return Rights.filter((_, i) => (rights & (1 << i)) !== 0);
}

/**
 * Decides whether `caller` may do something that needs `right`; null if it needs none. All protocols call this
 * function.
 */
export function mayDo(caller: Pick<Caller, 'rights'>, right: Right | null): boolean {
  return right === null || (caller.rights & (1 << Rights.indexOf(right))) !== 0;
}

/** Whether a caller is in the same namespace as before, and confined to no less of it. */
export function reachesAllOf(after: Caller, before: Caller): boolean {
  return after.namespace === before.namespace && allowsAllOf(after.only, before.only);
}

/** Average limits per second. Infinity if there is no limit. */
export interface Rate {
  readonly requestsPerSecond: number;
  readonly bytesPerSecond: number;
}

/** Returns null if neither is limited. */
export function rateOf(requestsPerSecond: number, bytesPerSecond: number): Rate | null {
  return requestsPerSecond === Infinity && bytesPerSecond === Infinity
    ? null
    : { requestsPerSecond, bytesPerSecond };
}
