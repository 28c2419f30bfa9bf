import { performance } from 'node:perf_hooks';
import { setImmediate } from 'node:timers/promises';
import { maxOpenFiles, morePageFiles } from '../../util/open-files.ts';
import { keepDescriptors } from '../disk/descriptor-reserve.ts';
import { GradualRemoval } from '../disk/gradual-removal.ts';
import { NodeDisk } from '../disk/node-disk.ts';
import { PageDirectory, RETRY_MS } from '../pages/page-directory.ts';
import { JOB_RANGE, PageChannel, type PageThreadTask, Stage, Word } from './page-channel.ts';
import { PageReads } from './page-reads.ts';
import { signalStart, toPlainError } from './thread-messages.ts';
import { takeTask } from './take-task.ts';

export { prepareThread } from '../../util/preloads.ts';

/** How often the thread looks for the end of its hints. Their files stay open until then, and keep their space. */
const HINTS_MS = 100;
/** How often it tries to remove files that another program has open. */
const LEFTOVERS_MS = 1000;

const STAGES = { done: Stage.done, full: Stage.full, running: Stage.asked } as const;

/** The page thread. It is separate so that the node can give up on a disk that does not answer. */
export default async function servePages(task: PageThreadTask): Promise<void> {
  const { port, path, memory } = task;
  const releaseReserve = keepDescriptors('pages');
  signalStart(task);
  const channel = new PageChannel(memory);
  const { words } = channel;
  const disk = new NodeDisk();
  // Commands wait for this thread, so it must never wait for another program.
  disk.waitsToRemove = false;
  const removal = (disk.removal = new GradualRemoval());
  const directory = new PageDirectory(disk, path, morePageFiles(maxOpenFiles()));
  const reads = new PageReads(directory);
  let retryMs = 0;
  let leftoversMs = 0;

  const read = (): number => {
    const ranges = Array.from({ length: words[Word.ranges]! }, (_, i) => channel.range(i));
    for (const [i, length] of reads.read(ranges, channel.read).entries())
      channel.setRange(i, { ...ranges[i]!, length });
    words[Word.lackedDescriptor] = Number(directory.lackedDescriptor);
    return Stage.done;
  };
  const perform = (): number => {
    const { file, position, length } = channel.range(JOB_RANGE);
    const bytes = length < 0 ? null : channel.toWrite.subarray(0, length);
    const [seed, parityAt] = [words[Word.seed]! >>> 0, words[Word.parityAt]!];
    const seal = parityAt === 0 ? undefined : { seed, parityAt };
    const state = directory.perform({ file, position, bytes, seal });
    retryMs = state === 'running' ? performance.now() + RETRY_MS : 0;
    return STAGES[state];
  };
  /** Returns whether there was a request. */
  const serve = (word: number, execute: () => number): boolean => {
    if (Atomics.load(words, word) !== Stage.asked) return false;
    let stage: number;
    try {
      stage = execute();
    } catch (error) {
      port.postMessage(toPlainError(error));
      stage = Stage.failed;
    }
    if (stage === Stage.asked) return false;
    channel.signal(word, stage);
    if (word === Word.job) port.postMessage(null);
    return true;
  };

  channel.signal(Word.isUp, 1);
  port.postMessage('up');
  for (;;) {
    const bell = Atomics.load(words, Word.bell);
    if (Atomics.load(words, Word.isClosed) === 1) break;
    const nowMs = performance.now();
    if (removal.dueMs <= nowMs) removal.step();
    else if (directory.hasLeftovers && leftoversMs <= nowMs) {
      leftoversMs = nowMs + LEFTOVERS_MS;
      directory.removeLeftovers();
    }
    // Reads come before jobs, because a command is waiting for them.
    else if (serve(Word.read, read) || (retryMs <= nowMs && serve(Word.job, perform))) {
      if (reads.hints > 0) await setImmediate();
    } else {
      const dueMs = Math.min(
        removal.dueMs,
        retryMs > 0 ? retryMs : Infinity,
        directory.hasLeftovers ? leftoversMs : Infinity,
        reads.hints > 0 ? nowMs + HINTS_MS : Infinity,
      );
      if (!channel.waitWhile(Word.bell, bell, dueMs - nowMs)) await setImmediate();
    }
  }
  removal.finish();
  releaseReserve();
  directory.close();
  port.close();
}

takeTask('page-worker', servePages);
