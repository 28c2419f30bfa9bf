import type { Amendment, Config, Member, Decision, NodeId } from '../../lib/core/types.ts';
import { CordwoodError } from '../errors.ts';
import { decodeValue, encodeValue } from '../msgpack/msgpack.ts';

/** A configuration with more members than this is damaged, whatever the limit was in the version that wrote it. */
const MOST_MEMBERS = 1024;
const LONGEST_ADDRESS = 1024;
const MAX_INCARNATION_LENGTH = 128;
/** The most former members that a configuration may list. No version can read one with more. */
export const MAX_RETIRED = 65_536;
const MAX_ZONE_LENGTH = 64;
/** Maximum number of decisions about CRDTs in a configuration, and maximum size of each. */
const MAX_DECISIONS = 1024;
const MAX_DECISION_BYTES = 4096;
const MAX_FEATURES = 64;
const MAX_FEATURE_LENGTH = 64;

/**
 * Encodes a configuration as config entries and snapshots contain it: a msgpack array `[voters, outgoing, learners,
 * learnersNext, [[id, peerAddress, incarnation?], …], retired?, settings?]`. `settings` is a map. It also contains the
 * zones of the members. A node refuses settings that it does not know.
 */
export function encodeConfig(config: Config): Uint8Array {
  const members = config.members.map(({ id, peerAddress, incarnation }) =>
    incarnation === undefined ? [id, peerAddress] : [id, peerAddress, incarnation],
  );
  const parts: unknown[] = [config.voters, config.outgoing, config.learners, config.learnersNext, members];
  const settings = settingsOf(config);
  if (config.retired !== undefined || settings !== null) parts.push(config.retired ?? []);
  if (settings !== null) parts.push(settings);
  return encodeValue(parts);
}

function settingsOf(config: Config): Record<string, unknown> | null {
  const { features, copies, zones, outgoingCopies, members, decisions, amendment } = config;
  const memberZones = members.flatMap(({ id, zone }) => (zone === undefined ? [] : [[id, zone]]));
  const settings = {
    features,
    copies,
    zones,
    outgoingCopies,
    memberZones: memberZones.length === 0 ? undefined : memberZones,
    decisions: decisions?.map(({ number, what }) => [number, what]),
    amendment: amendment && [amendment.index, amendment.outcome, ...(amendment.skipsIds ? [true] : [])],
  };
  // Those that are undefined are not written.
  return Object.values(settings).some((value) => value !== undefined) ? settings : null;
}

/** Returns the configuration in the form that every version can read. */
export function withoutSettings(config: Config): Config {
  const { voters, outgoing, learners, learnersNext, members, retired } = config;
  const plain = members.map(({ zone: _, ...member }) => member);
  const known = { voters, outgoing, learners, learnersNext, members: plain };
  return retired === undefined ? known : { ...known, retired };
}

/**
 * Decodes the configuration in exactly `bytes[start, end)`.
 *
 * @throws CordwoodError `PROTOCOL_ERROR` for anything that `encodeConfig` would not have written
 */
export function decodeConfig(bytes: Uint8Array, start = 0, end: number = bytes.length): Config {
  const parts = decodeValue(bytes, start, end);
  if (!Array.isArray(parts) || parts.length < 5 || parts.length > 7)
    throw bad('not an array of five to seven');
  const [voters, outgoing, learners, learnersNext, members, retired, settings] = parts as unknown[];
  const gone = parts.length === 5 ? [] : idsOf(retired, 'retired', MAX_RETIRED);
  const { memberZones, ...set } = parts.length === 7 ? readSettings(settings) : {};
  return {
    voters: idsOf(voters, 'voters'),
    outgoing: idsOf(outgoing, 'outgoing'),
    learners: idsOf(learners, 'learners'),
    learnersNext: idsOf(learnersNext, 'learnersNext'),
    members: membersOf(members).map((member) => {
      const zone = memberZones?.get(member.id);
      return zone === undefined ? member : { ...member, zone };
    }),
    ...(parts.length === 6 || gone.length > 0 ? { retired: gone } : {}),
    ...set,
  };
}

interface Settings extends Pick<
  Config,
  'features' | 'copies' | 'zones' | 'outgoingCopies' | 'decisions' | 'amendment'
> {
  readonly memberZones?: ReadonlyMap<NodeId, string>;
}

function readSettings(value: unknown): Settings {
  if (typeof value !== 'object' || value === null || Object.getPrototypeOf(value) !== Object.prototype)
    throw bad('the settings are not a map');
  const { features, copies, zones, outgoingCopies, memberZones, decisions, amendment, ...unknown } =
    value as Record<string, unknown>;
  const [strange] = Object.keys(unknown);
  if (strange !== undefined)
    throw bad(
      `the setting ${JSON.stringify(strange)} is not known here (if a newer version of Cordwood wrote it, use that version)`,
    );
  return {
    ...(features === undefined ? {} : { features: featuresOf(features) }),
    ...(copies === undefined ? {} : { copies: countOf(copies, 'copies') }),
    ...(zones === undefined ? {} : { zones: countOf(zones, 'zones') }),
    ...(outgoingCopies === undefined ? {} : { outgoingCopies: countOf(outgoingCopies, 'outgoingCopies') }),
    ...(memberZones === undefined ? {} : { memberZones: zonesOf(memberZones) }),
    ...(decisions === undefined ? {} : { decisions: decisionsOf(decisions) }),
    ...(amendment === undefined ? {} : { amendment: amendmentOf(amendment) }),
  };
}

function amendmentOf(value: unknown): Amendment {
  const parts = Array.isArray(value) ? (value as unknown[]) : [];
  const skipsIds = parts.length === 3 && parts[2] === true;
  const [index, outcome] = parts.length === 2 || skipsIds ? parts : [];
  if (typeof index !== 'number' || !Number.isSafeInteger(index) || index < 1)
    throw bad('an amendment names no entry');
  if (outcome !== null && !(outcome instanceof Uint8Array))
    throw bad('the outcome of an amendment is not bytes');
  return { index, outcome: outcome && Uint8Array.from(outcome), ...(skipsIds && { skipsIds }) };
}

function decisionsOf(value: unknown): Decision[] {
  if (!Array.isArray(value) || value.length > MAX_DECISIONS) throw bad('decisions is not a list');
  let last = 0;
  return (value as unknown[]).map((pair): Decision => {
    const [number, what] = Array.isArray(pair) && pair.length === 2 ? (pair as unknown[]) : [];
    if (!Number.isSafeInteger(number) || (number as number) <= last)
      throw bad('the numbers of decisions do not grow');
    if (!(what instanceof Uint8Array) || what.length > MAX_DECISION_BYTES)
      throw bad('a decision is not bytes');
    last = number as number;
    // A copy and not a view, because the frame's memory is reused.
    return { number: last, what: Uint8Array.from(what) };
  });
}

function countOf(value: unknown, what: string): number {
  if (typeof value !== 'number' || !Number.isSafeInteger(value) || value < 1 || value > MOST_MEMBERS)
    throw bad(`${what} is not a number of nodes`);
  return value;
}

function zonesOf(value: unknown): Map<NodeId, string> {
  if (!Array.isArray(value) || value.length > MOST_MEMBERS) throw bad('memberZones is not a list');
  return new Map(
    (value as unknown[]).map((pair): [NodeId, string] => {
      const [id, zone] = Array.isArray(pair) && pair.length === 2 ? (pair as unknown[]) : [];
      if (typeof zone !== 'string' || zone.length === 0 || zone.length > MAX_ZONE_LENGTH)
        throw bad('a zone has no name');
      return [idOf(id, 'memberZones'), zone];
    }),
  );
}

/** @throws CordwoodError `PROTOCOL_ERROR` if the value is not a list of names */
export function featuresOf(value: unknown): string[] {
  const isName = (name: unknown): name is string =>
    typeof name === 'string' && name.length > 0 && name.length <= MAX_FEATURE_LENGTH;
  if (!Array.isArray(value) || value.length > MAX_FEATURES || !value.every(isName))
    throw bad('features is not a list of names');
  return value;
}

export function idsOf(value: unknown, what: string, max: number = MOST_MEMBERS): NodeId[] {
  if (!Array.isArray(value) || value.length > max) throw bad(`${what} is not a list`);
  const ids = value.map((id) => idOf(id, what));
  if (new Set(ids).size !== ids.length) throw bad(`${what} names a node twice`);
  return ids;
}

function membersOf(value: unknown): Member[] {
  if (!Array.isArray(value) || value.length > MOST_MEMBERS) throw bad('members is not a list');
  const members = (value as unknown[]).map((pair): Member => {
    if (!Array.isArray(pair) || pair.length < 2 || pair.length > 3)
      throw bad('a member is not a pair or triple');
    const address: unknown = pair[1];
    if (typeof address !== 'string' || address.length > LONGEST_ADDRESS) throw bad('a member has no address');
    const id = idOf(pair[0], 'members');
    if (pair.length === 2) return { id, peerAddress: address };
    const incarnation: unknown = pair[2];
    if (typeof incarnation !== 'string' || incarnation.length > MAX_INCARNATION_LENGTH)
      throw bad('a member has no incarnation');
    return { id, peerAddress: address, incarnation };
  });
  if (new Set(members.map((member) => member.id)).size !== members.length)
    throw bad('members names a node twice');
  return members;
}

function idOf(value: unknown, what: string): NodeId {
  if (typeof value !== 'number' || !Number.isSafeInteger(value) || value < 1)
    throw bad(`${what} holds no node id`);
  return value;
}

function bad(reason: string): CordwoodError {
  return new CordwoodError('PROTOCOL_ERROR', `configuration: ${reason}`);
}
