import { connect, type Socket } from 'node:net';
import type { PointSpec } from '../../support/load/measure.ts';
import { type LoadFigures, LoadTimer, type Meter } from '../contestant.ts';

/** The requests and answers of a protocol in which answers come in the order of the requests. */
export interface PipelineProtocol {
  /** Returns the request of one call, with a value that no other call has. */
  request(number: number): Buffer;
  /**
   * Returns the position after the answer that begins at `at`; -1 if it is incomplete. Throws if the answer is an
   * error.
   */
  answerEnd(bytes: Buffer, at: number, end: number): number;
}

/** A closed loop over connections with pipelined requests, which is the cheapest way to use such a server. */
export async function runPipelineLoad(
  protocol: PipelineProtocol,
  port: number,
  { connections, outstanding, warmS, measureS }: PointSpec,
  meter: Meter,
): Promise<LoadFigures> {
  const state = { stopped: false, made: 0, error: null as Error | null };
  const timer = new LoadTimer();
  const sockets: Socket[] = [];
  for (let i = 0; i < connections; i++) {
    const share = Math.floor((outstanding + connections - 1 - i) / connections);
    const socket = connect({ port, host: '127.0.0.1', noDelay: true });
    await new Promise((resolve, reject) => socket.once('connect', resolve).once('error', reject));
    socket.on('error', (error) => (state.error ??= error));
    sockets.push(socket);
    serve(socket, share);
  }
  const figures = await timer.measure(meter, warmS, measureS);
  state.stopped = true;
  for (const socket of sockets) socket.destroy();
  if (state.error !== null) throw state.error;
  return figures;

  function serve(socket: Socket, share: number): void {
    const madeMs = new Float64Array(share);
    let first = 0;
    let rest: Buffer | null = null;
    const send = (count: number): void => {
      const nowMs = performance.now();
      const requests: Buffer[] = [];
      for (let i = 0; i < count; i++) {
        madeMs[(first + i) % share] = nowMs;
        requests.push(protocol.request(state.made++));
      }
      socket.write(Buffer.concat(requests));
    };
    socket.on('data', (data: Buffer) => {
      const chunk: Buffer = rest === null ? data : Buffer.concat([rest, data]);
      const nowMs = performance.now();
      let at = 0;
      let count = 0;
      try {
        for (let next = protocol.answerEnd(chunk, 0, chunk.length); next !== -1;) {
          timer.record(nowMs - madeMs[(first + count) % share]!);
          count++;
          at = next;
          next = protocol.answerEnd(chunk, at, chunk.length);
        }
      } catch (error) {
        state.error ??= error as Error;
        socket.destroy();
        return;
      }
      rest = at < chunk.length ? chunk.subarray(at) : null;
      // The oldest requests were answered. New ones replace them.
      if (count > 0 && !state.stopped) send(count);
      first = (first + count) % share;
    });
    send(share);
  }
}
