import { performance } from 'node:perf_hooks';
import { setImmediate } from 'node:timers/promises';
import { maxOpenFiles, morePageFiles } from '../../util/open-files.ts';
import { GradualRemoval } from '../disk/gradual-removal.ts';
import { NodeDisk } from '../disk/node-disk.ts';
import { PageDirectory } from '../pages/page-directory.ts';
import { JOB_RANGE, PageChannel, type PageThreadTask, Stage, Word } from './page-channel.ts';
import { PageReads } from './page-reads.ts';
import { toPlainError } from './thread-messages.ts';

/** How often the thread looks for the end of its hints. Their files stay open until then, and keep their space. */
const HINTS_MS = 100;

/** The page thread. It is separate so that the node can give up on a disk that does not answer. */
export default async function servePages({ port, path, memory }: PageThreadTask): Promise<void> {
  const channel = new PageChannel(memory);
  const { words } = channel;
  const disk = new NodeDisk();
  disk.patient = true;
  const removal = (disk.removal = new GradualRemoval());
  const directory = new PageDirectory(disk, path, morePageFiles(maxOpenFiles()));
  const reads = new PageReads(directory);

  const read = (): number => {
    const ranges = Array.from({ length: words[Word.ranges]! }, (_, i) => channel.range(i));
    for (const [i, length] of reads.read(ranges, channel.read).entries())
      channel.setRange(i, { ...ranges[i]!, length });
    return Stage.done;
  };
  const perform = (): number => {
    const { file, position, length } = channel.range(JOB_RANGE);
    const bytes = length < 0 ? null : channel.toWrite.subarray(0, length);
    return directory.perform({ file, position, bytes }) ? Stage.done : Stage.full;
  };
  /** Returns whether there was a request. */
  const serve = (word: number, carryOut: () => number): boolean => {
    if (Atomics.load(words, word) !== Stage.asked) return false;
    let stage: number;
    try {
      stage = carryOut();
    } catch (error) {
      port.postMessage(toPlainError(error));
      stage = Stage.failed;
    }
    channel.signal(word, stage);
    if (word === Word.job) port.postMessage(null);
    return true;
  };

  channel.signal(Word.isUp, 1);
  port.postMessage('up');
  for (;;) {
    const bell = Atomics.load(words, Word.bell);
    if (Atomics.load(words, Word.isClosed) === 1) break;
    const untilStepMs = removal.dueMs - performance.now();
    if (untilStepMs <= 0) removal.step();
    // A command waits for a read.
    else if (serve(Word.read, read) || serve(Word.job, perform)) {
      if (reads.hints > 0) await setImmediate();
    } else if (
      !channel.waitWhile(Word.bell, bell, Math.min(untilStepMs, reads.hints > 0 ? HINTS_MS : Infinity))
    )
      await setImmediate();
  }
  removal.finish();
  directory.close();
  port.close();
}
