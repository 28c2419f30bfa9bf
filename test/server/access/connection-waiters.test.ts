// @shares-process
import t from '../../support/tap.ts';
import { ConnectionWaiters } from '../../../lib/server/access/connection-waiters.ts';
import { ByteWriter, readU32 } from '../../../protocol/byte-writer.ts';
import { encodeAdminRequest, encodeResponse, frameRequestId } from '../../../protocol/client/client-codec.ts';
import { Status } from '../../../protocol/constants.ts';

t.test('a request that was refused is not answered once more', async (t) => {
  const out = new ByteWriter(64);
  let waiting = 0;
  const waits = new ConnectionWaiters(
    { query: () => undefined, detach: () => undefined },
    { out, flush: () => {} },
    (more) => (waiting += more),
  );
  for (const requestId of [5, 6]) {
    const request = new ByteWriter(64);
    encodeAdminRequest(request, requestId, { op: 'waitToTake' });
    waits.query(request.buffer, 0, request.position);
  }
  const answered = (): number[] => {
    const ids: number[] = [];
    for (let at = 0; at < out.position; at += readU32(out.buffer, at) + 4)
      ids.push(frameRequestId(out.buffer, at));
    return ids;
  };
  encodeResponse(waits.out, 5, Status.ok);
  waits.flush();
  t.strictSame(answered(), [5]);
  t.equal(waiting, 1);
  waits.refuse({ code: 'UNAUTHORIZED', message: 'no' });
  t.strictSame(answered(), [5, 6]);
  // The node finds out later that nobody waits there any more.
  encodeResponse(waits.out, 6, Status.ok);
  waits.flush();
  t.strictSame(answered(), [5, 6]);
  t.equal(waiting, 0);
});
