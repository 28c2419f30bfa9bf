import { cpus, totalmem } from 'node:os';
import Table from 'cli-table3';
import { counted } from '../../../lib/util/text.ts';
import type { Point } from '../load/measure.ts';
import { median, medians, rangeOf } from './medians.ts';

const plain = {
  ...Object.fromEntries(
    ['top', 'bottom', 'left', 'right'].flatMap((side) => [
      [side, ''],
      [`${side}-mid`, ''],
      [`${side}-left`, ''],
      [`${side}-right`, ''],
    ]),
  ),
  mid: '',
  'mid-mid': '',
  middle: '  ',
};

/** Formats rows with a heading; numbers are aligned to the right. */
export function table(head: readonly string[], rows: readonly (readonly string[])[], texts = 1): string {
  const lines = new Table({
    head: [...head],
    chars: plain,
    style: { head: [], border: [], 'padding-left': 0, 'padding-right': 0 },
    colAligns: head.map((_, i) => (i < texts ? 'left' : 'right')),
  });
  for (const row of rows) lines.push([...row]);
  return lines
    .toString()
    .split('\n')
    .map((line) => line.trimEnd())
    .join('\n');
}

/** Formats the main results of each point, with an explanation of the columns. */
export function summaryTable(points: readonly Point[]): string {
  const hasPeers = new Set(points.map(({ peer }) => peer)).size > 1;
  const rows = points.map((p) => [
    [
      ...(hasPeers ? [p.peer] : []),
      p.rate === undefined ? p.op : `${p.op} at ${grouped(p.rate)}/s`,
      `${grouped(p.value_bytes)} bytes`,
      counted(p.connections, 'connection'),
    ].join(', '),
    grouped(p.concurrency),
    grouped(p.ops_per_s),
    `${p.p50_ms.toFixed(2)} ms`,
    `${p.p99_ms.toFixed(2)} ms`,
    verifiedCell(p),
  ]);
  return `${table(['workload', 'in flight', 'operations/s', 'median latency', 'p99 latency', 'verified'], rows)}

"In flight" is the number of concurrent requests. "Verified" is the number of values that were read back and checked.
Add --details for CPU, disk and memory usage.`;
}

/** Explains the columns of `throughputTable`. */
export const THROUGHPUT_LEGEND = `out, conns, bytes     requests in flight, connections, and the size of a value
p50, p99, p99.9       latency percentiles in milliseconds
node, leader, client  CPU microseconds per operation: of all nodes, of the leader, and of the load generator
disk B/op, flush/op   bytes written and disk flushes per operation, for all nodes together
node MB               peak resident memory of the largest node
checked               values that were read back and verified`;

function verifiedCell({ faults, verified }: Point): string {
  return faults.length > 0 ? 'FAULTS' : verified > 0 ? grouped(verified) : '-';
}

export function throughputTable(points: readonly Point[]): string {
  const peers = new Set(points.map(({ peer }) => peer)).size > 1;
  const head = [...(peers ? [''] : []), '', 'out', 'conns', 'bytes', 'ops/s', 'p50 ms', 'p99', 'p99.9'];
  const cost = ['node µs/op', 'leader', 'client', 'disk B/op', 'flush/op', 'node MB', 'checked'];
  return table(
    [...head, ...cost],
    points.map((p) => [
      ...(peers ? [p.peer] : []),
      p.rate === undefined ? p.op : `${p.op} ${grouped(p.rate)}/s`,
      grouped(p.concurrency),
      grouped(p.connections),
      grouped(p.value_bytes),
      withRange(p.ops_per_s, p.ranges?.ops_per_s, grouped),
      withRange(p.p50_ms, p.ranges?.p50_ms, fixed(3)),
      p.p99_ms.toFixed(2),
      p.p999_ms.toFixed(2),
      p.servers_cpu_us_per_op.toFixed(2),
      p.leader_cpu_us_per_op.toFixed(2),
      p.client_cpu_us_per_op.toFixed(2),
      p.device_bytes_per_op === null ? '-' : grouped(p.device_bytes_per_op),
      p.flush_per_op === null ? '-' : p.flush_per_op.toFixed(4),
      grouped(p.peak_rss_mb),
      verifiedCell(p),
    ]),
    peers ? 2 : 1,
  );
}

/** Returns the medians of `ours` divided by those of each peer under the same load, and in how many rounds `ours` had the higher rate. */
export function ratioTable(samples: readonly Point[], ours: string): string {
  const points = medians(samples);
  const loadOf = (p: Point): string =>
    [p.op, p.concurrency, p.connections, p.value_bytes, p.rate ?? 0].join(' ');
  const ratesOf = (p: Point): number[] =>
    samples.flatMap((s) => (s.peer === p.peer && loadOf(s) === loadOf(p) ? s.ops_per_s : []));
  const rows: string[][] = [];
  for (const p of points) {
    if (p.peer !== ours) continue;
    for (const other of points) {
      if (other.peer === ours || loadOf(other) !== loadOf(p)) continue;
      const nodeCpu = p.servers_cpu_us_per_op / other.servers_cpu_us_per_op;
      const clientCpu = p.client_cpu_us_per_op / other.client_cpu_us_per_op;
      const figures = [p.ops_per_s / other.ops_per_s, p.p50_ms / other.p50_ms, p.p99_ms / other.p99_ms];
      const [own, theirs] = [ratesOf(p), ratesOf(other)];
      const won = own.filter((rate, round) => rate > theirs[round]!).length;
      rows.push([
        `${ours} / ${other.peer}`,
        p.op,
        grouped(p.concurrency),
        grouped(p.connections),
        grouped(p.value_bytes),
        ...[...figures, nodeCpu, clientCpu].map((ratio) => (Number.isFinite(ratio) ? ratio.toFixed(2) : '-')),
        p.rate === undefined ? `${won} of ${own.length}` : '-',
      ]);
    }
  }
  const head = ['ratio', '', 'out', 'conns', 'bytes', 'ops/s', 'p50', 'p99', 'node CPU', 'client CPU'];
  return rows.length === 0 ? '' : table([...head, 'rounds won'], rows, 2);
}

/** Describes the hardware on which the figures were measured. */
export function hardware(): string {
  const all = cpus();
  const model = all[0]?.model.trim() ?? 'unknown CPU';
  const memory = `${Math.round(totalmem() / 2 ** 30)} GiB`;
  return `${all.length} x ${model}, ${memory}, Node ${process.versions.node}, ${process.platform}`;
}

/** Formats the median of the rounds, and their range. */
export function spread(values: readonly number[], format: (value: number) => string = grouped): string {
  return withRange(median(values), values.length > 1 ? rangeOf(values) : undefined, format);
}

function withRange(
  value: number,
  range: readonly [number, number] | undefined,
  format: (value: number) => string,
): string {
  return range === undefined
    ? format(value)
    : `${format(value)} (${format(range[0])} to ${format(range[1])})`;
}

export function fixed(digits: number): (value: number) => string {
  return (value) => value.toFixed(digits);
}

/** One figure of a comparison. */
export interface Column<Sample> {
  readonly title: string;
  readonly of: (sample: Sample) => number;
  readonly format?: (value: number) => string;
}

/**
 * Formats a row for each system, with ratios to the first system. A ratio compares the windows of one round, so that a change
 * in the speed of the machine affects both of its sides.
 */
export function comparisonTable<Sample>(
  samples: ReadonlyMap<{ readonly name: string }, readonly Sample[]>,
  columns: readonly Column<Sample>[],
): string {
  const [baseline] = samples.values();
  const rows = [...samples].map(([{ name }, own]) => [
    name,
    ...columns.flatMap(({ of, format }) => {
      const ratios = own.map((sample, round) => of(sample) / of(baseline![round]!));
      const figure = own.map(of).every(Number.isFinite) ? spread(own.map(of), format) : '-';
      return [figure, own !== baseline && ratios.every(Number.isFinite) ? spread(ratios, fixed(2)) : '-'];
    }),
  ]);
  return table(['', ...columns.flatMap(({ title }) => [title, 'ratio'])], rows);
}

export function grouped(value: number): string {
  return value.toLocaleString('en-US', { maximumFractionDigits: 0 });
}
