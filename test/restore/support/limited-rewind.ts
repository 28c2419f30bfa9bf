import { execFile } from 'node:child_process';
import { existsSync, rmSync } from 'node:fs';
import { promisify } from 'node:util';
import { PROGRAM } from '../../support/run-program.ts';
import { until } from '../../support/until.ts';
import type { Mistakes } from './mistakes.ts';

export interface LimitedRewind {
  readonly plan: unknown;
  readonly isWritten: boolean;
  readonly peakMiB: number;
  readonly stderr: string;
}

/** Restores the present state in a process that takes `limitMiB` for the limit of its container. */
export async function limitedRewind(
  { node, url }: Mistakes,
  limitMiB: number,
  heapMiB: number,
): Promise<LimitedRewind> {
  const [data, { commitIndex }] = [`${url}-restored`, node.status()];
  await until('the backup', () => node.metrics().backup!.shippedIndex >= commitIndex);
  // Unlike `maxRSS`, a sample does not include the memory of the parent before the fork.
  const container = `let peak = 0;
    process.constrainedMemory = () => ${limitMiB} * 2 ** 20;
    setInterval(() => (peak = Math.max(peak, process.memoryUsage.rss())), 5).unref();
    process.on('exit', () => console.error('peak', peak >> 20));`;
  const { stderr, stdout } = await promisify(execFile)(process.execPath, [
    ...[
      `--max-old-space-size=${heapMiB}`,
      '--import',
      `data:text/javascript,${encodeURIComponent(container)}`,
    ],
    ...[PROGRAM, 'restore', url, '--to', String(commitIndex)],
    ...['--voters', '1', '--data', data, '--json'],
  ]);
  const isWritten = existsSync(`${data}/1/identity`);
  rmSync(data, { recursive: true });
  const peakMiB = Number(stderr.match(/(?<=^peak )\d+/gm)!.at(-1));
  return { ...(JSON.parse(stdout) as { plan: unknown }), isWritten, peakMiB, stderr };
}
