import type { KeyRange } from '../../../bytes/keyed/keyed-cursor.ts';
import {
  type CommandTraits,
  readsNothing,
  type TraitsTable,
  traitsTable,
} from '../../../machine/operation-traits.ts';
import { type Footprint, type KeySpan, NO_FOOTPRINT } from '../../../machine/write-holds.ts';
import { MapOp, Maps } from '../operations.ts';
import { TIME_BYTES } from './entry-key.ts';
import type { MapCommand } from './map-command.ts';
import { type MapEntries, rangeOf } from './map-entries.ts';
import { readChange, readTransaction, readTrim } from './map-forecast.ts';
import { growthOfClear, growthOfTransaction, isRenewal, storedGrowth } from './map-growth.ts';
import { rangeUpToLast } from './map-reads.ts';

/** The part derives `CLASSIFY` from `makesRoom` and `growth`, so a growth that is not known is `Infinity`. */
type Names = 'footprint' | 'prefetch' | 'reads' | 'makesRoom' | 'growth' | 'isCacheWrite';
type Traits = CommandTraits<MapEntries, MapCommand, Names>;

const noFootprint = (): Footprint => NO_FOOTPRINT;
const QUERY = { isQuery: true, footprint: noFootprint, prefetch: null } as const;

export const MAP_TRAITS: TraitsTable<MapEntries, MapCommand, Names> = traitsTable(MapOp, Maps, {
  put: {
    footprint: afterReading('command', ofPut),
    prefetch: prefetchEntry,
    reads: (maps, command, bytes, runTime) => readChange(maps, command, bytes, runTime, true),
    makesRoom: isRenewal,
    growth: (maps, command) =>
      command.completeKey(command.keyInMap) ? storedGrowth(maps, command, true) : Infinity,
    isCacheWrite: (command, bytes) => command.completeKey(command.keyInMap) && command.isCached(bytes, true),
  },
  delete: {
    footprint: afterReading('command', ofKey),
    prefetch: prefetchEntry,
    reads: (maps, command, bytes, runTime) => readChange(maps, command, bytes, runTime, false),
    makesRoom: null,
    growth: (maps, command) =>
      command.completeKey(command.keyInMap) ? storedGrowth(maps, command, false) : Infinity,
    isCacheWrite: null,
  },
  transact: {
    footprint: afterReading('command', ofChanges),
    prefetch({ entries }, command, bytes) {
      if (command.putBytes(bytes) < 0) return;
      const prefetchKey = (): void => entries.prefetch(command.key.bytes, TIME_BYTES, command.key.end, false);
      command.eachStep(bytes, command.conditions, prefetchKey);
      command.eachStep(bytes, command.steps, prefetchKey);
    },
    reads: readTransaction,
    makesRoom: (_maps, command, bytes) => command.putBytes(bytes) === 0,
    growth: growthOfTransaction,
    // A transaction is disposable only if all its changes concern caches.
    isCacheWrite: (command, bytes) =>
      command.putBytes(bytes) > 0 &&
      command.eachStep(bytes, command.steps, (isPut) => command.isCached(bytes, isPut)),
  },
  clear: {
    footprint: afterReading('command', ofPrefix),
    prefetch: null,
    reads: readsNothing,
    makesRoom: null,
    growth: () => 0,
    isCacheWrite: null,
  },
  clearAtOnce: {
    footprint: afterReading('command', ofPrefix),
    prefetch: null,
    reads: readsNothing,
    makesRoom: null,
    growth: growthOfClear,
    isCacheWrite: null,
  },
  trim: {
    // Like expiry, eviction does not wait for transactions.
    footprint: noFootprint,
    prefetch: null,
    reads: readTrim,
    makesRoom: null,
    growth: () => 0,
    isCacheWrite: null,
  },
  get: {
    isQuery: true,
    footprint: noFootprint,
    prefetch({ entries }, command) {
      const { key, keyInMap } = command;
      if (command.completeKey(keyInMap)) entries.prefetch(key.bytes, TIME_BYTES, key.end, true);
    },
  },
  expect: { isQuery: true, footprint: afterReading('query', ofKey), prefetch: prefetchEntry },
  expectRange: { isQuery: true, footprint: afterReading('query', ofRangeThatWasRead), prefetch: null },
  list: QUERY,
  listBack: QUERY,
  listUpTo: QUERY,
  count: QUERY,
  maps: QUERY,
  changes: QUERY,
});

/** Asks for the entry of the request's key, without a long value. */
function prefetchEntry({ entries }: MapEntries, command: MapCommand): void {
  const { key, keyInMap } = command;
  if (command.completeKey(keyInMap)) entries.prefetch(key.bytes, TIME_BYTES, key.end, false);
}

/** The footprints of maps need more than the name. An invalid request has none. */
function afterReading(
  kind: 'command' | 'query',
  footprintOf: (part: object, command: MapCommand, bytes: Uint8Array) => Footprint,
): Traits['footprint'] {
  return (part, bytes, start, end, command) =>
    command.reader[kind](bytes, start, end) < 0 ? NO_FOOTPRINT : footprintOf(part, command, bytes);
}

function ofPut(part: object, command: MapCommand): Footprint {
  const { kept, ttl } = command;
  const spans = spansOfKey(part, command);
  return {
    spans,
    ttlMs: spans.length > 0 && ttl.isGiven ? ttl.number : Infinity,
    isRenewal: kept.number === 1,
  };
}

function ofKey(part: object, command: MapCommand): Footprint {
  return footprintOfSpans(spansOfKey(part, command));
}

function ofChanges(part: object, command: MapCommand, bytes: Uint8Array): Footprint {
  const spans: KeySpan[] = [];
  let ttlMs = Infinity;
  if (command.putBytes(bytes) >= 0)
    command.eachStep(bytes, command.steps, (isPut) => {
      if (isPut && command.ttl.isGiven) ttlMs = Math.min(ttlMs, command.ttl.number);
      spans.push(spanOfKey(part, command));
    });
  return footprintOfSpans(spans, ttlMs);
}

function ofPrefix(part: object, command: MapCommand): Footprint {
  const isValid = command.completeKey(command.prefix);
  return footprintOfSpans(isValid ? [spanOfRange(part, rangeOf(command.key, null))] : []);
}

function ofRangeThatWasRead(part: object, command: MapCommand): Footprint {
  const isValid = command.completeKey(command.prefix);
  return footprintOfSpans(isValid ? [spanOfRange(part, rangeUpToLast(command.key, command.reader))] : []);
}

function footprintOfSpans(spans: readonly KeySpan[], ttlMs = Infinity): Footprint {
  return { spans, ttlMs, isRenewal: false };
}

function spansOfKey(part: object, command: MapCommand): KeySpan[] {
  return command.completeKey(command.keyInMap) ? [spanOfKey(part, command)] : [];
}

function spanOfKey(part: object, { key }: MapCommand): KeySpan {
  const text = key.bytes.toString('latin1', TIME_BYTES, key.end);
  return { part, from: text, to: text };
}

function spanOfRange(part: object, { from, before }: KeyRange): KeySpan {
  return { part, from: Buffer.from(from!).toString('latin1'), to: Buffer.from(before!).toString('latin1') };
}
