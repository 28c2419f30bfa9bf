import { Status } from '../../../protocol/constants.ts';
import { pause, type Runtime } from '../../util/runtime.ts';
import { retryDelayMs } from './answer-policy.ts';
import type { DecodeTraits } from './decode-traits.ts';

/**
 * Sends a command, and repeats it as a new one after the status `busy`. In the client's queue, the refused command would hold up
 * all later writes. `decode` is the command's own decoder.
 *
 * @param isOver whether the last refusal is the result
 * @param onlyIfAlone whether the command keeps its place after a refusal that the later writes would get too
 */
export async function repeatApart<T>(
  runtime: Runtime,
  decode: DecodeTraits,
  send: () => Promise<T>,
  isOver: () => boolean,
  onlyIfAlone = false,
): Promise<T> {
  let refusals = 0;
  decode.endsIfBusy = (isAlone) => {
    if (onlyIfAlone && !isAlone) return false;
    refusals++;
    return true;
  };
  for (let attempts = 1; ; attempts++)
    try {
      return await send();
    } catch (error) {
      if (refusals < attempts) throw error;
      await pause(runtime, retryDelayMs(Status.busy, refusals, runtime.random() / 2 ** 32, true));
      if (isOver()) throw error;
    }
}
