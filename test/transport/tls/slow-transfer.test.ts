// @shares-process
import { setImmediate as nextTurn } from 'node:timers/promises';
import { TLSSocket } from 'node:tls';
import t from '../../support/tap.ts';
import { flushedBytes } from '../../../lib/transport/flushed-bytes.ts';
import { Lane } from '../../../protocol/constants.ts';
import { TestAuthority } from '../support/peer-certificates.ts';
import { frame, joined, type Overrides } from '../support/transport-pair.ts';

const UNIX = { skip: process.platform === 'win32' && 'Windows does not report the progress of a write' };

t.test('the stall timeout ends a long encrypted write only if no byte of it has moved', UNIX, async (t) => {
  const authority = new TestAuthority();
  const stallTimeoutMs = 654_321;
  const optionsOf = (id: number): Overrides => ({
    tls: authority.options(authority.node(id)),
    limits: { stallTimeoutMs },
  });
  const [{ transport }] = await joined(t, optionsOf(1), optionsOf(2));
  const armed: TLSSocket[] = [];
  const setTimeout = Reflect.get(TLSSocket.prototype, 'setTimeout');
  TLSSocket.prototype.setTimeout = function (ms) {
    if (ms === stallTimeoutMs / 2 && this.writableLength > 1 << 20) armed.push(this);
    return setTimeout.call(this, ms);
  };
  t.teardown(() => void Reflect.deleteProperty(TLSSocket.prototype, 'setTimeout'));
  const large = frame('x'.repeat(4 << 20));
  while (transport.send(2, Lane.data, [large]));
  transport.flush();

  const socket = armed[0]!;
  socket.emit('timeout');
  const before = flushedBytes(socket);
  while (socket.writableLength > 0 && flushedBytes(socket) === before) await nextTurn();
  socket.emit('timeout');
  t.strictSame([socket.destroyed, armed.length], [false, 3], 'progress restarts the timer');
  socket.emit('timeout');
  t.notOk(socket.destroyed, 'half of the stall timeout has passed');
  socket.emit('timeout');
  t.ok(socket.destroyed);
});
