import { MessageChannel, type MessagePort, receiveMessageOnPort, type Worker } from 'node:worker_threads';

/**
 * Starts a thread with a port that only Cordwood knows. `parentPort` cannot carry requests or answers, because Node's
 * watch mode, loaders and monitoring agents also post to it and listen on it.
 *
 * @param start starts the thread, and transfers `port` to it in `workerData`
 * @returns the thread, and the other end of its port. All of the thread's messages are delivered before its `exit` event.
 */
export function withPrivatePort(start: (port: MessagePort) => Worker): { worker: Worker; port: MessagePort } {
  const { port1: port, port2 } = new MessageChannel();
  const worker = start(port2);
  worker.once('exit', () => {
    for (let last; (last = receiveMessageOnPort(port)) !== undefined;) port.emit('message', last.message);
    port.close();
  });
  return { worker, port };
}
