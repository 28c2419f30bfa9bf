// @shares-process
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import t from '../support/tap.ts';
import { start } from './support/transport-pair.ts';

// Each attempt makes work for the peer. If all were given up after the same time, a busy peer might finish none.
t.test('a peer that is reached but does not answer gets more time with each attempt', async (t) => {
  const waits: number[] = [];
  let onWait = (): void => {};
  const one = await start(t, 1, {
    limits: { dialTimeoutMs: 20, minRedialMs: 1, maxRedialMs: 1 },
    setTimer: (delayMs, callback) => {
      waits.push(delayMs);
      onWait();
      const timer = setTimeout(callback, delayMs);
      return () => clearTimeout(timer);
    },
  });
  // Its machine accepts connections, and its process never gets round to them.
  const busy = createServer((socket) => void socket.on('error', () => {}));
  await once(busy.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => busy.close());
  const long = new Promise<void>((resolve) => {
    onWait = () => {
      if (waits.filter((waitMs) => waitMs === 80).length > 6) resolve();
    };
  });
  const { port } = busy.address() as AddressInfo;
  one.transport.setPeers([{ id: 2, peerAddress: `127.0.0.1:${port}` }]);
  await long;
  t.strictSame([...new Set(waits.filter((waitMs) => waitMs >= 20))], [20, 40, 80]);
});
