import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Lane } from '../../../protocol/constants.ts';
import { encodeMergedProbe, type MergedProbe } from '../../../protocol/peer/peer-merged.ts';
import type { NodeId } from '../../core/types.ts';
import type { Transport } from '../../transport/transport.ts';
import type { Runtime } from '../../util/runtime.ts';

/** A probe may wait behind a snapshot on a slow network. So the patience doubles each time, up to this factor. */
const MAX_PATIENCE = 32;

export interface LaneProbesParts {
  readonly transport: Pick<Transport, 'send' | 'flush' | 'renew'>;
  readonly runtime: Runtime;
  readonly patienceMs: number;
  /** Whether a peer answers probes. */
  readonly answers: (peer: NodeId) => boolean;
}

/**
 * Finds connections that carry no merged data. After a partition, TCP may take minutes to send again. Raft's own messages
 * reveal that (`DeadConnectionDetector`), but followers send each other none, and the bulk lane carries none at all. So
 * a probe follows the merged data on its lane, and if the peer does not confirm it in time, the connection is replaced.
 */
export class LaneProbes {
  readonly #parts: LaneProbesParts;
  /** By peer and lane: ends the wait for the confirmation, and how often none has come. */
  readonly #probes = new Map<string, { cancel: (() => void) | null; missed: number }>();

  constructor(parts: LaneProbesParts) {
    this.#parts = parts;
  }

  /** Called after something was sent on a lane, before the transport is flushed. */
  follow(peer: NodeId, lane: Lane): void {
    const { answers, patienceMs, runtime, transport } = this.#parts;
    const key = `${peer} ${lane}`;
    const probe = this.#probes.get(key) ?? { cancel: null, missed: 0 };
    if (probe.cancel !== null || !answers(peer) || !this.#send(peer, lane, { lane, confirms: false })) return;
    this.#probes.set(key, probe);
    probe.cancel = runtime.timer(patienceMs * Math.min(2 ** probe.missed, MAX_PATIENCE), () => {
      probe.cancel = null;
      probe.missed++;
      transport.renew(peer, lane);
    });
  }

  take(from: NodeId, { lane, confirms }: MergedProbe): void {
    if (confirms) this.#forget(`${from} ${lane}`);
    else if (this.#send(from, Lane.control, { lane, confirms: true })) this.#parts.transport.flush();
  }

  close(): void {
    for (const key of this.#probes.keys()) this.#forget(key);
  }

  #forget(key: string): void {
    this.#probes.get(key)?.cancel?.();
    this.#probes.delete(key);
  }

  #send(peer: NodeId, lane: Lane, probe: MergedProbe): boolean {
    const out = new ByteWriter(32);
    encodeMergedProbe(out, probe);
    return this.#parts.transport.send(peer, lane, [out.take()]);
  }
}
