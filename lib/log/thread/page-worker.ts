import { NodeDisk } from '../disk/node-disk.ts';
import { PageDirectory } from '../pages/page-directory.ts';
import { Field, PageChannel, type PageThreadTask, Stage, Word } from './page-channel.ts';
import { toPlainError } from './thread-messages.ts';

/** The page thread. It is separate so that the node can give up on a disk that does not answer. */
export default function servePages({ port, path, memory }: PageThreadTask): Promise<void> {
  const channel = new PageChannel(memory);
  const { words } = channel;
  const disk = new NodeDisk();
  disk.patient = true;
  const directory = new PageDirectory(disk, path);

  /** Returns whether there was a request. */
  const serve = (request: number): boolean => {
    if (Atomics.load(words, request + Field.stage) !== Stage.asked) return false;
    const file = channel.files[request]!;
    const position = words[request + Field.position]!;
    const length = words[request + Field.length]!;
    let stage: number = Stage.done;
    try {
      if (request === Word.read)
        words[request + Field.length] = directory.read(file, position, channel.read, length);
      else if (
        !directory.perform({ file, position, bytes: length < 0 ? null : channel.toWrite.subarray(0, length) })
      )
        stage = Stage.full;
    } catch (error) {
      port.postMessage(toPlainError(error));
      stage = Stage.failed;
    }
    channel.signal(request + Field.stage, stage);
    if (request === Word.job) port.postMessage(null);
    return true;
  };

  channel.signal(Word.isUp, 1);
  port.postMessage('up');
  for (;;) {
    const bell = Atomics.load(words, Word.bell);
    if (Atomics.load(words, Word.isClosed) === 1) break;
    // A command waits for a read.
    if (!serve(Word.read) && !serve(Word.job)) channel.waitWhile(Word.bell, bell, Infinity);
  }
  directory.close();
  port.close();
  return Promise.resolve();
}
