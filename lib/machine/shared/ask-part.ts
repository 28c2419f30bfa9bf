import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import type { Fields, Operation } from '../../../protocol/operations/operation.ts';
import type { ChangeMeta, StateMachine } from '../state-machine.ts';
import { AS_OBJECTS, readAnswer, writeRequest } from './operation-codec.ts';

export interface QueriedPart extends Pick<StateMachine, 'counts'> {
  query(bytes: Uint8Array, start: number, end: number, out: ByteWriter, meta: ChangeMeta): number;
}

/**
 * Runs a query on this node's replica of a part, for monitoring. Returns undefined for what does not exist.
 *
 * @throws UnreadablePage
 */
export function askPart(part: QueriedPart, operation: Operation, fields: Fields): unknown {
  const [request, out] = [new ByteWriter(256), new ByteWriter(256)];
  writeRequest(request, operation, fields, AS_OBJECTS);
  const query = request.take();
  if (part.query(query, 0, query.length, out, { index: 0, timeMs: 0, revision: 0 }) !== Status.ok)
    return undefined;
  const answer = out.take();
  return readAnswer(operation.answers!, answer, 0, answer.length, AS_OBJECTS);
}
