import type { VersionRange } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { IntroduceRequest, Introduction } from '../../../protocol/peer/introduction.ts';
import type { NodeId } from '../../core/types.ts';
import type { SimNetwork } from './sim-network.ts';
import type { Listener } from './sim-transport.ts';

/** Asks the node at `peer` to introduce itself, as `Environment.introduce` does. */
export function simIntroduce(
  network: SimNetwork,
  from: NodeId,
  peer: NodeId,
  versions: VersionRange,
  listener: Listener,
  request?: IntroduceRequest,
): Promise<Introduction> {
  return new Promise((resolve, reject) => {
    network.events.after(network.delayMs() * 2, () => {
      const other = network.connects(from, peer) ? listener(peer) : undefined;
      try {
        if (!other) throw new CordwoodError('UNREACHABLE', `node ${peer} does not answer`);
        resolve(other.introduction(versions, request));
      } catch (error) {
        reject(error instanceof Error ? error : new Error(String(error)));
      }
    });
  });
}
