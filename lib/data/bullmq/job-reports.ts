import { Limits } from '../../../protocol/constants.ts';
import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { headerBytes, msgpackEnd } from '../../bytes/msgpack-in-place.ts';
import type { Elements, JobReport } from '../../operations/data-copy.ts';

type Call = readonly [name: unknown, inputs: Elements];

/** See `JobTracking.finishedBy`. */
export function finishedBy([, command, given]: Elements): JobReport {
  const [name, ...inputs] = given as [string, ...unknown[]];
  if (command === 'obliterate') return { name, jobs: [], reusesIds: inputs[0] ? 'always' : 'unlessBusy' };
  if (command === 'remove') return { name, jobs: [[inputs[0] as string]], isCancel: true };
  const jobs = callsOf(command, inputs)
    .filter(([each]) => each === 'complete')
    .map(([, [id, token]]) => [id as string, token] as const);
  return { name, jobs };
}

function callsOf(command: unknown, inputs: Elements): readonly Call[] {
  if (command === 'batch') return inputs[0] as Call[];
  return command === 'stageUpdate' && inputs[1] === 0
    ? stagedIn(inputs[2] as Uint8Array)
    : [[command, inputs]];
}

/** A `complete` with a large result comes in pieces, of which the first has the job's id and token. */
function stagedIn(piece: Uint8Array): Call[] {
  let at = headerBytes(piece[0]!);
  const next = (): unknown =>
    decodeValue(piece.subarray(at, (at = msgpackEnd(piece, at, piece.length, Limits.maxValueDepth))));
  if (next() !== 'complete') return [];
  at += headerBytes(piece[at]!);
  return [['complete', [next(), next()]]];
}
