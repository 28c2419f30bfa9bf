import { MessageChannel } from 'node:worker_threads';

/**
 * Frees a buffer at once, without a garbage collection, and leaves all its views empty. It sends the buffer to a closed port,
 * which drops the message.
 */
export function discardBuffer(buffer: ArrayBuffer): void {
  const { port1, port2 } = new MessageChannel();
  port2.close();
  try {
    port1.postMessage(null, [buffer]);
  } catch {
    // A buffer that this runtime cannot transfer is left to the garbage collector.
  }
  port1.close();
}
