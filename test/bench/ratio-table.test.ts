// @shares-process
import t from '../support/tap.ts';
import type { Point } from '../../bench/support/load/measure.ts';
import { ratioTable } from '../../bench/support/report/report.ts';

const rounds = (peer: string, concurrency: number, rates: number[]): Point[] =>
  rates.map((ops_per_s) => {
    const load = { op: 'push', concurrency, connections: 1, value_bytes: 64 };
    return { peer, ...load, ops_per_s, faults: [] } as unknown as Point;
  });

t.test('the table of ratios compares the rates of each round, also if their ranges overlap', async (t) => {
  const samples = [
    ...rounds('ours', 1, [10, 20, 30]),
    ...rounds('other', 1, [9, 19, 29]),
    ...rounds('ours', 16, [10, 20, 30]),
    ...rounds('other', 16, [11, 10, 10]),
    ...rounds('ours', 1000, [10, 20, 30]),
    ...rounds('other', 1000, [9, 21, 31]),
  ];
  t.strictSame(ratioTable(samples, 'ours').match(/\d of \d/g), ['3 of 3', '2 of 3', '1 of 3']);
});
