import type { CommandReader } from '../../../bytes/command-reader.ts';
import type { SpaceUse } from '../../../machine/abilities.ts';
import {
  frees,
  ofFirstName,
  readsNothing,
  type TraitsTable,
  traitsTable,
} from '../../../machine/operation-traits.ts';
import { CounterOp, Counters } from '../operations.ts';
import { type CounterStore, findNumber } from './counter-store.ts';

type Names = 'footprint' | 'prefetch' | 'reads' | 'spaceUse';

export const COUNTER_TRAITS: TraitsTable<CounterStore, CommandReader, Names> = traitsTable(
  CounterOp,
  Counters,
  {
    add: {
      footprint: ofFirstName,
      prefetch: prefetchName,
      reads: (counters, reader, _bytes, runTime) => void readExpiry(counters, reader, runTime[0]),
      spaceUse: addsIfNew,
    },
    addExpiring: {
      footprint: ofFirstName,
      prefetch: prefetchName,
      reads(counters, reader, _bytes, runTime) {
        if (!readExpiry(counters, reader, runTime[0]))
          counters.times.readNew(reader.slot('name'), runTime, reader.slot('ttlMs').number);
      },
      spaceUse: addsIfNew,
    },
    delete: {
      footprint: ofFirstName,
      prefetch: prefetchName,
      reads: (counters, reader) => void readExpiry(counters, reader, Infinity),
      spaceUse: frees,
    },
    advanceIds: { footprint: ofFirstName, prefetch: null, reads: readsNothing, spaceUse: addsIfNew },
    get: { isQuery: true, footprint: ofFirstName, prefetch: prefetchName },
    expect: { isQuery: true, footprint: ofFirstName, prefetch: prefetchName },
    counters: { isQuery: true, footprint: ofFirstName, prefetch: null },
  },
);

function prefetchName(counters: CounterStore, reader: CommandReader): void {
  const { bytes, end } = reader.slot('name');
  counters.prefetch(bytes, end);
}

function addsIfNew({ values }: CounterStore, reader: CommandReader): SpaceUse {
  return findNumber(values, reader.slot('name')) === null ? 'adds' : 'replaces';
}

/** Reads the counter's timer if that is due by `untilMs`, and so will be removed. Returns whether a timer remains. */
function readExpiry({ ends, times }: CounterStore, reader: CommandReader, untilMs: number): boolean {
  const name = reader.slot('name');
  const endMs = findNumber(ends, name);
  if (endMs === null) return false;
  if (endMs <= untilMs) times.read(name, endMs);
  return endMs > untilMs;
}
