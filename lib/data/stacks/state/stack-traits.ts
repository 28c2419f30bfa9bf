import { Status } from '../../../../protocol/constants.ts';
import type { CommandReader, Slot } from '../../../bytes/command-reader.ts';
import { NOTHING_TO_TAKE } from '../../../machine/abilities.ts';
import {
  adds,
  type CommandTraits,
  frees,
  ofFirstName,
  readsNothing,
  type TraitsTable,
  traitsTable,
} from '../../../machine/operation-traits.ts';
import { type Footprint, footprintOfName } from '../../../machine/write-holds.ts';
import { MAX_PEEKED_VALUES, MAX_RESULT_BYTES, StackOp, Stacks } from '../operations.ts';
import { parseTakenName } from '../worker-names.ts';
import type { SlabStack } from './slab-stack.ts';
import { keptBy } from './stack-bounds.ts';
import type { StackTable } from './stack-table.ts';

type Names = 'footprint' | 'reads' | 'spaceUse' | 'growth' | 'takes';
type Traits = CommandTraits<StackTable, CommandReader, Names>;

const QUERY = { isQuery: true, footprint: ofFirstName } as const;
const ownBytes: Traits['growth'] = (_table, _reader, _bytes, commandBytes) => commandBytes;

export const STACK_TRAITS: TraitsTable<StackTable, CommandReader, Names> = traitsTable(StackOp, Stacks, {
  create: {
    footprint: ofFirstName,
    reads: readsNothing,
    spaceUse: (table, reader) => (stackOf(table, reader) === undefined ? 'supports' : 'replaces'),
    growth: ownBytes,
    takes: null,
  },
  push: pushing(StackOp.push, 'value'),
  pushMany: pushing(StackOp.pushMany, 'values'),
  pop: {
    footprint: ofFirstName,
    reads: (table, reader) => readTop(stackOf(table, reader), 1),
    spaceUse: frees,
    growth: (table, reader) => growthOfPops(stackOf(table, reader), 1),
    takes: {
      mayWait: true,
      whenEmpty: NOTHING_TO_TAKE,
      sumsSmallItems: false,
      large: (_table, _reader, valueBytes) => ({ bytes: valueBytes, isOfWorker: false }),
    },
  },
  popMany: {
    footprint: ofFirstName,
    reads: (table, reader) => readTop(stackOf(table, reader), reader.slot('count').number),
    spaceUse: frees,
    growth: (table, reader) => growthOfPops(stackOf(table, reader), reader.slot('count').number),
    takes: {
      mayWait: false,
      whenEmpty: { status: Status.ok, body: Uint8Array.of(0x90) },
      sumsSmallItems: true,
      large(table, reader, valueBytes, minBytes) {
        const count = Math.min(reader.slot('count').number, stackOf(table, reader)?.size ?? 0);
        const allBytes = Math.min(count * valueBytes, MAX_RESULT_BYTES);
        return allBytes > minBytes ? { bytes: allBytes, isOfWorker: false } : null;
      },
    },
  },
  move: {
    footprint: ofBothNames,
    reads(table, reader) {
      const stack = stackOf(table, reader);
      if (stack === undefined || stack.size === 0) return;
      const target = stackOf(table, reader, 'to');
      if (target !== undefined && target.size > 0) target.topLength();
      readTop(stack, 1);
    },
    // A consumer moves each value to a new stack, which it then deletes with the value, or empties with `dropsEmpty`.
    spaceUse(table, reader) {
      if (reader.slot('dropsEmpty').number === 1 && (stackOf(table, reader)?.size ?? 0) <= 1) return 'frees';
      return stackOf(table, reader, 'to') === undefined ? 'offsets' : 'replaces';
    },
    growth: ownBytes,
    takes: {
      mayWait: true,
      whenEmpty: NOTHING_TO_TAKE,
      sumsSmallItems: false,
      large(_table, reader, valueBytes) {
        if (isWorkers(reader.slot('to'))) return { bytes: valueBytes, isOfWorker: true };
        // A worker's move from its own stack ends its work on that value, as a deletion does.
        return isWorkers(reader.slot('name')) ? null : { bytes: valueBytes, isOfWorker: false };
      },
    },
  },
  trim: trimming(StackOp.trim),
  clear: trimming(StackOp.clear),
  rename: { footprint: ofBothNames, reads: readsNothing, spaceUse: adds, growth: ownBytes, takes: null },
  drop: { footprint: ofFirstName, reads: readsNothing, spaceUse: frees, growth: ownBytes, takes: null },
  range: QUERY,
  peek: QUERY,
  expect: QUERY,
  exists: QUERY,
  top: QUERY,
  size: QUERY,
  list: QUERY,
});

function pushing(op: number, field: 'value' | 'values'): Traits {
  const pushedBytes = (reader: CommandReader): number => reader.slot(field).end - reader.slot(field).start;
  return {
    footprint: ofFirstName,
    reads(table, reader) {
      const stack = stackOf(table, reader);
      if (stack !== undefined && readTrimmed(op, stack, reader) > 0) stack.topLength();
    },
    spaceUse: (table, reader) => (trimmedBytes(op, table, reader) > pushedBytes(reader) ? 'offsets' : 'adds'),
    growth(table, reader, _bytes, commandBytes) {
      const trimmed = trimmedBytes(op, table, reader);
      return trimmed > 0 ? pushedBytes(reader) - trimmed : commandBytes;
    },
    takes: null,
  };
}

function trimming(op: number): Traits {
  return {
    footprint: ofFirstName,
    reads(table, reader) {
      const stack = stackOf(table, reader);
      if (stack !== undefined) readTrimmed(op, stack, reader);
    },
    spaceUse: frees,
    growth: (table, reader) => -trimmedBytes(op, table, reader),
    takes: null,
  };
}

function stackOf(table: StackTable, reader: CommandReader, field = 'name'): SlabStack | undefined {
  const { bytes, start, end } = reader.slot(field);
  return table.find(bytes, start, end);
}

function ofBothNames(part: object, bytes: Uint8Array, start: number, end: number): Footprint {
  return footprintOfName(part, bytes, start, end, 2);
}

function isWorkers({ text }: Slot): boolean {
  return parseTakenName(text.toString()) !== null;
}

/** Estimates how much a command removes from the bottom, by the average size of the values. */
function trimmedBytes(op: number, table: StackTable, reader: CommandReader): number {
  const stack = stackOf(table, reader);
  if (stack === undefined || stack.size === 0) return 0;
  return Math.round((stack.bytes / stack.size) * (stack.size - keptBy(op, reader, stack.size)));
}

function growthOfPops(stack: SlabStack | undefined, count: number): number {
  const values = stack?.fromTop();
  let growth = 0;
  for (let i = 0; i < Math.min(count, MAX_PEEKED_VALUES) && -growth <= MAX_RESULT_BYTES; i++)
    growth -= values?.next().value?.length ?? 0;
  return growth;
}

/** Reads what a command needs to remove values from the bottom, and returns how many remain. */
function readTrimmed(op: number, stack: SlabStack, reader: CommandReader): number {
  const keep = keptBy(op, reader, stack.size);
  if (keep < stack.size) stack.readForTrim(keep);
  return keep;
}

function readTop(stack: SlabStack | undefined, count: number): void {
  if (stack === undefined || stack.size === 0) return;
  let answerBytes = 0;
  for (const { length } of stack.fromTop())
    if (--count <= 0 || (answerBytes += length) >= MAX_RESULT_BYTES) break;
}
