import { commandStart } from '../../../protocol/client/write-frame.ts';
import { INDEPENDENT, Kind } from '../../../protocol/constants.ts';
import type { CordwoodError } from '../../../protocol/errors.ts';
import type { CallOptions, CommandOptions } from '../options.ts';
import { type CallDecode, type CallRoute, Ordering } from './call.ts';
import type { WatchedCaller } from './command-watch.ts';

/** A call whose frame, or first frame, is `bytes[start, end)`. */
export interface WrittenCall {
  readonly route: CallRoute;
  readonly decode: CallDecode<unknown>;
  readonly options: CommandOptions | undefined;
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
  readonly isSingle: boolean;
}

/** Returns the route of a call that the function of a transaction makes through `client`, or the error that refuses the call. */
export function routeOfWatched(
  caller: WatchedCaller,
  client: object,
  { route, decode, options, bytes, start, end, isSingle }: WrittenCall,
): CallRoute | CordwoodError {
  if (!route.isWrite || route.kind === Kind.admin || route.queue.urgent || isOfLibrary(options)) return route;
  if (route.ordering === Ordering.reservation) {
    caller.endHolds();
    return route;
  }
  const commandAt = commandStart(bytes, start, end);
  const isDeclared = options?.independent === true;
  const verdict = caller.admit({
    client,
    command: bytes.subarray(commandAt < 0 ? end : commandAt, end),
    idempotencyKey: options?.idempotencyKey,
    isRepeatable: isDeclared || decode.claims === true || decode.isCleanup === true,
    isIndependent: isDeclared && isSingle,
  });
  if (verdict === 'inOrder') return route;
  if (verdict !== 'overtaking') return verdict;
  return { ...route, isOrdered: false, ordering: Ordering.none, overtakes: true, flags: INDEPENDENT };
}

function isOfLibrary(options: CallOptions | undefined): boolean {
  return (options?.isRenewal ?? options?.isUpkeep ?? options?.awaitsAnswer ?? options?.isDeferrable) === true;
}
