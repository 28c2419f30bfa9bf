import { isProxy } from 'node:util/types';
import { UnreadablePage } from '../bytes/paging/bad-pages.ts';
import {
  ATTACH,
  AUTOMATIC_FEATURES,
  BUILT_IN_PARTS,
  type BuiltInPart,
  CLASSIFY,
  EMPTY_ANSWER,
  type EmptyAnswer,
  LACKS_MAKES_ROOM,
  type SpaceUse,
  TOPIC_OF,
  VERSIONS,
  WORK,
} from './abilities.ts';
import { ask, type Askable, descend, type Having, holdersOf, NOBODY, route } from './router.ts';
import type { MachineContext, MachineVersion } from './state-machine.ts';
import { inScope } from './topics.ts';
import type { CommandWaiters, WorkContext } from './work-context.ts';
import type { QueueReport } from '../../protocol/client/work-list.ts';
import { noteMistake } from './faults/callback-faults.ts';

/* Lookups on a whole machine that need more than one call of `ask`. */

/** See `ATTACH`. */
export function attach(machine: Askable, context: MachineContext, prefix: string): void {
  for (const holder of holdersOf(machine, ATTACH)) holder.machine[ATTACH](context, prefix);
}

/** Returns the defined machines in this one. */
export function versionsOf(machine: Askable): readonly MachineVersion[] {
  return machine[VERSIONS] ?? [...holdersOf(machine, VERSIONS)].flatMap((holder) => holder.machine[VERSIONS]);
}

/** Returns this package's parts in a machine. */
export function builtInPartsOf(machine: Askable): readonly BuiltInPart[] {
  return [...holdersOf(machine, BUILT_IN_PARTS)].flatMap((holder) => holder.machine[BUILT_IN_PARTS]);
}

/** Returns those of the `inactive` features of a machine that need no command to be activated. */
export function automaticFeaturesOf(machine: Askable, inactive: readonly string[]): readonly string[] {
  if (machine.featureOf === undefined) return inactive;
  const automatic = [...holdersOf(machine, AUTOMATIC_FEATURES)].flatMap(
    (holder) => holder.machine[AUTOMATIC_FEATURES],
  );
  return inactive.filter((feature) => automatic.includes(feature));
}

/** Returns the topic that a request has for the node, see `TOPIC_OF`. */
export function topicIn(machine: Askable, bytes: Uint8Array, start: number, end: number): number | null {
  const to = route(machine, TOPIC_OF, bytes, start, end);
  if (to === null) return null;
  const { scope } = to;
  const topic = to.machine[TOPIC_OF](bytes, to.start, end);
  return topic === null ? null : inScope(scope, topic);
}

/** See `EMPTY_ANSWER`. A proxy passes the ability on, but may have an `apply` that must see each command. */
export function emptyAnswerOf(
  machine: Askable,
  bytes: Uint8Array,
  start: number,
  end: number,
  timeMs: number,
): EmptyAnswer | null {
  const to = isProxy(machine) ? null : route(machine, EMPTY_ANSWER, bytes, start, end, true);
  return to === null || isProxy(to.machine) ? null : to.machine[EMPTY_ANSWER](bytes, to.start, end, timeMs);
}

/** Whether the part that gets a command has no `makesRoom`. */
export function lacksMakesRoom(machine: Askable, bytes: Uint8Array, start: number, end: number): boolean {
  const { machine: part, start: inner } = descend(machine, LACKS_MAKES_ROOM, bytes, start, end);
  return part !== NOBODY && (part[LACKS_MAKES_ROOM]?.(bytes, inner, end) ?? part.makesRoom === undefined);
}

/** Returns what a command does to the size of the data; null if its part does not say. */
export function spaceUseOf(machine: Askable, bytes: Uint8Array, start: number, end: number): SpaceUse | null {
  let use: SpaceUse | undefined;
  try {
    use = ask(machine, CLASSIFY, bytes, start, end);
    // A proxy passes the ability on, but may have a `makesRoom` for commands of its own, which no part knows.
    if (use === undefined || use === 'adds') use = spaceUseByMakesRoom(machine, bytes, start, end) ?? use;
  } catch (error) {
    // A user's `makesRoom` may throw for a command that its `apply` would refuse.
    noteMistake(machine, 'makesRoom', error);
  }
  return use ?? (lacksMakesRoom(machine, bytes, start, end) ? null : 'adds');
}

/** Returns undefined unless `makesRoom` says yes. */
export function spaceUseByMakesRoom(
  machine: Askable,
  bytes: Uint8Array,
  start: number,
  end: number,
): SpaceUse | undefined {
  return machine.makesRoom?.(bytes, start, end) === true ? 'frees' : undefined;
}

/** Describes the queues of all parts, see `WORK`. */
export function* workOf(machine: Askable, context: WorkContext): Generator<QueueReport> {
  for (const queues of workByNamespace(machine, context).values()) yield* queues;
}

/** Like `workOf`, for each namespace. Nothing is read before it is needed. Each part learns of the clients that wait for it. */
export function workByNamespace(
  machine: Askable,
  { timeMs, waiters: all }: WorkContext,
): Map<string | undefined, Generator<QueueReport>> {
  const byPart = new Map<Askable, CommandWaiters[]>();
  for (const { command, ...others } of all ?? []) {
    const to = route(machine, WORK, command, 0, command.length);
    if (to === null) continue;
    if (!byPart.has(to.machine)) byPart.set(to.machine, []);
    byPart.get(to.machine)!.push({ command: command.subarray(to.start), ...others });
  }
  const parts = new Map<string | undefined, Having<typeof WORK>[]>();
  for (const { machine: part, namespace } of holdersOf(machine, WORK))
    parts.set(namespace, [...(parts.get(namespace) ?? []), part]);
  function* queuesOf(namespace: string | undefined): Generator<QueueReport> {
    let unreadable: UnreadablePage | undefined;
    for (const part of parts.get(namespace)!)
      try {
        for (const queue of part[WORK]({ timeMs, waiters: all && (byPart.get(part) ?? []) }))
          yield namespace === undefined ? queue : { ...queue, namespace };
      } catch (error) {
        if (!(error instanceof UnreadablePage)) throw error;
        unreadable = error;
      }
    if (unreadable !== undefined) throw unreadable;
  }
  return new Map([...parts.keys()].map((namespace) => [namespace, queuesOf(namespace)]));
}
