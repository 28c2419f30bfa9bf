// Which slot and which address a replica should take, given what is on its volume. The rule: data comes first. A
// replica runs the node whose directory it finds, wherever that node ran before, and takes an empty slot only if no
// directory is free. These functions are pure; `SlotFinder` acts on their answers.
import { MAX_MEMBERS } from '../../../../protocol/constants.ts';
import type { Outlook } from '../auto-id/choose-id.ts';
import { positionOf } from '../auto-id/next-step.ts';
import type { Placement } from './placement.ts';
import { nameOfSlot, type SlotState } from './volume.ts';

/** Slot numbers stay small, because empty slots are taken from the bottom. */
const MAX_SLOT = 2 * MAX_MEMBERS;

/** Stands for any free port of the replica's host. */
export const ANY_PORT = 'any port';

export interface Candidate {
  readonly state: SlotState;
  /** The addresses to try, in this order. */
  readonly addresses: readonly string[];
}

/**
 * Returns the free directories, in the order in which they are needed: voters first. After ten replicas have stopped,
 * three that start must find the three voters among ten directories.
 *
 * @param isDesperate whether to include those that are better left alone: one that has failed to start, and one that
 * another host of the list is expected to take
 */
export function freeDirectories(
  slots: readonly SlotState[],
  placement: Placement,
  isDesperate: boolean,
): Candidate[] {
  const withData = slots.filter(({ identity }) => identity !== null);
  // A single directory is more likely on a disk that has moved than on a volume that hosts share.
  const isReserved = (state: SlotState): boolean => withData.length > 1 && isOfOtherHost(state, placement);
  const isAvoided = (state: SlotState): boolean => state.note.damage !== undefined || isReserved(state);
  const rankOf = (state: SlotState): number[] => [
    Number(isAvoided(state)),
    -Math.min(state.votes, 1),
    -Number(wasOwn(state, placement)),
    -state.votes,
    -Number(placement.addresses.includes(placement.list[state.slot - 1] ?? '')),
    state.slot,
  ];
  return withData
    .filter((state) => !state.isHeld && (isDesperate || !isAvoided(state)))
    .sort((a, b) => compare(rankOf(a), rankOf(b)))
    .map((state) => ({ state, addresses: addressesFor(state, slots, placement) }));
}

/** Returns the empty slots in which the replica would have one of the addresses that it prefers. */
export function preferredEmptySlots(slots: readonly SlotState[], placement: Placement): Candidate[] {
  const { addresses, hasNames, isFixed, list } = placement;
  const spares = spareSlots(slots, placement);
  const taken = addressesOf(slots.filter((state) => state.isHeld || (hasNames && state.identity !== null)));
  return addresses.flatMap((address) => {
    if (!isFixed && taken.includes(address)) return [];
    // The lock of the slot at the address's position in the list decides between replicas that want that
    // address.
    const position = positionOf(address, list);
    const own = position === 0 ? null : stateOf(position, slots);
    if (own !== null && isEmpty(own)) return [{ state: own, addresses: [address] }];
    const isContested = hasNames || (own?.isHeld === true && !own.isCurrent);
    return isContested || spares.length === 0 ? [] : [{ state: spares[0]!, addresses: [address] }];
  });
}

/** Returns the empty slots in which the replica would be beyond the list. */
export function furtherEmptySlots(slots: readonly SlotState[], placement: Placement): Candidate[] {
  if (placement.isFixed) return [];
  return spareSlots(slots, placement).map((state) => ({ state, addresses: [lastResort(state, placement)] }));
}

/** Returns the slots in which the previous process of this replica may still run. */
export function predecessors(slots: readonly SlotState[], placement: Placement): SlotState[] {
  const isUnknown = ({ isCurrent }: SlotState): boolean => placement.isFixed && !isCurrent;
  return slots.filter((state) => state.isHeld && (wasOwn(state, placement) || isUnknown(state)));
}

/**
 * Returns what the replica in the empty slot `own` knows before it asks the others. A new cluster may begin only if all
 * other data on the volume belongs to running initial members of that very cluster, which are asked as well.
 */
export function outlookOf(own: number, slots: readonly SlotState[], { newClusterId }: Placement): Outlook {
  const withData = slots.filter((state) => state.slot !== own && hasData(state));
  // A directory is unreadable for a moment while it is being created.
  const isBeginning = ({ identity, isCurrent }: SlotState): boolean =>
    isCurrent && (identity === null || (identity.clusterId === newClusterId && identity.joined !== true));
  return {
    further: addressesOf(withData.filter(({ isCurrent }) => isCurrent)),
    mayBegin: withData.every(isBeginning),
  };
}

/** The address that the node in a slot had last; undefined if that is not known. */
export function lastAddressOf({ identity, note }: SlotState): string | undefined {
  return note.peerAddress ?? identity?.members.find(({ id }) => id === identity.nodeId)?.peerAddress;
}

export function hasData({ identity, unreadable }: SlotState): boolean {
  return identity !== null || unreadable !== null;
}

/**
 * Returns the addresses to try for a slot. A node keeps its last address if it can, and otherwise avoids the
 * addresses of other directories.
 */
function addressesFor(state: SlotState, slots: readonly SlotState[], placement: Placement): string[] {
  const { addresses, hasNames, isFixed, list } = placement;
  if (isFixed) return [...addresses];
  const others = slots.filter((other) => other !== state && (other.isHeld || other.identity !== null));
  const taken = addressesOf(others);
  const last = lastAddressOf(state) ?? '';
  if (hasNames) return [last === '' || taken.includes(last) ? lastResort(state, placement) : last];
  const unused = [list[state.slot - 1] ?? '', ...addresses].filter((address) => !taken.includes(address));
  return [...new Set([last, ...unused].filter((address) => addresses.includes(address))), ANY_PORT];
}

function lastResort({ slot }: SlotState, { hasNames, list }: Placement): string {
  return hasNames ? nameOfSlot(slot, list) : ANY_PORT;
}

/** Whether the last process in this slot was an earlier one of this very replica. */
function wasOwn(state: SlotState, { addresses, hostName, instance, isFixed }: Placement): boolean {
  if (isFixed) return lastAddressOf(state) === addresses[0];
  const { note } = state;
  return instance !== undefined && note.instance === instance && (note.machine ?? hostName) === hostName;
}

function isOfOtherHost(state: SlotState, { addresses, list }: Placement): boolean {
  const last = lastAddressOf(state) ?? '';
  return list.includes(last) && !addresses.includes(last);
}

function addressesOf(slots: readonly SlotState[]): string[] {
  return slots.flatMap((state) => lastAddressOf(state) ?? []);
}

function spareSlots(slots: readonly SlotState[], { list }: Placement): SlotState[] {
  const numbers = Array.from({ length: MAX_SLOT - list.length }, (_, i) => list.length + 1 + i);
  return numbers.map((slot) => stateOf(slot, slots)).filter(isEmpty);
}

function stateOf(slot: number, slots: readonly SlotState[]): SlotState {
  const unused = { identity: null, unreadable: null, note: {}, isHeld: false, isCurrent: false, votes: 0 };
  return slots.find((state) => state.slot === slot) ?? { slot, ...unused };
}

function isEmpty(state: SlotState): boolean {
  return !state.isHeld && !hasData(state);
}

function compare(a: readonly number[], b: readonly number[]): number {
  return a.map((value, i) => value - b[i]!).find((difference) => difference !== 0) ?? 0;
}
