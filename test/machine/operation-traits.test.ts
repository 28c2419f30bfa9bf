// @shares-process
import t from '../support/tap.ts';
import { adds, frees, type TraitsTable, traitsTable } from '../../lib/machine/operation-traits.ts';
import { CounterOp, Counters } from '../../lib/data/counters/operations.ts';

type Table = TraitsTable<null, null, 'spaceUse'>;

const NUMBERS = { delete: CounterOp.delete, get: CounterOp.get };
const [COMMAND, QUERY] = [{ spaceUse: frees }, { isQuery: true }] as const;

t.test('a lookup finds only a record of its own kind', async (t) => {
  const table: Table = traitsTable(NUMBERS, Counters, { delete: COMMAND, get: QUERY });
  t.equal(table.command(CounterOp.delete), COMMAND);
  t.equal(table.query(CounterOp.get), QUERY);
  for (const op of [-1, 0, CounterOp.get, 2 ** 40]) t.equal(table.command(op), undefined, `command ${op}`);
  for (const op of [-1, 0, CounterOp.delete, 2 ** 40]) t.equal(table.query(op), undefined, `query ${op}`);
});

t.test('a record of the wrong kind is refused', async (t) => {
  t.throws(
    (): Table => traitsTable(NUMBERS, Counters, { delete: QUERY, get: QUERY }),
    /delete is declared as a command/,
  );
  t.throws(
    (): Table => traitsTable(NUMBERS, Counters, { delete: COMMAND, get: { spaceUse: adds } }),
    /get is declared as a query/,
  );
});

/** The type check of the tests fails if one of these compiles. */
export const incomplete: readonly (() => Table)[] = [
  // @ts-expect-error An operation is missing.
  () => traitsTable(NUMBERS, Counters, { delete: COMMAND }),
  // @ts-expect-error A member is missing.
  () => traitsTable(NUMBERS, Counters, { delete: {}, get: QUERY }),
  // @ts-expect-error The part would never ask for this member.
  () => traitsTable(NUMBERS, Counters, { delete: { spaceUse: frees, takes: null }, get: QUERY }),
];
