import { parentPort, workerData } from 'node:worker_threads';
import { runChunk, type Chunk } from './kinds.ts';

/** The seed that is running, for the main thread: this one may never get to say it. */
const running = workerData as Float64Array;

parentPort!.on('message', (chunk: Chunk) => {
  void runChunk(chunk, (seed) => (running[0] = seed)).then((result) => parentPort!.postMessage(result));
});
