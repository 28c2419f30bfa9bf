// @shares-process
import t from '../support/tap.ts';
import { StepProgress } from '../../lib/restore/source/progress-disk.ts';

function linesOf(isTTY: boolean, totalBytes: number | null, afterMs: readonly number[]): string[] {
  const lines: string[] = [];
  const progress = new StepProgress('checking d', totalBytes, {
    isTTY,
    write: (text: unknown) => lines.push(String(text)) > 0,
  });
  const startMs = performance.now();
  for (const ms of afterMs) progress.add(1 << 20, startMs + ms);
  progress.end();
  return lines;
}

t.test('a short step says nothing, and a long one how far it is', async (t) => {
  t.strictSame(linesOf(false, 4 << 20, [-1000]), []);
  t.strictSame(linesOf(false, 4 << 20, [-1000, 3000, 4000, 14_000]), [
    'checking d: 50 %\n',
    'checking d: 99 %\n',
  ]);
  t.strictSame(linesOf(true, null, [3000]), ['\rchecking d: 1 MiB\x1b[K', '\r\x1b[K']);
});
