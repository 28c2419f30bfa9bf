// @shares-process
import t from '../support/tap.ts';
import { Lane } from '../../protocol/constants.ts';
import { until } from '../support/until.ts';
import { TestAuthority } from './support/peer-certificates.ts';
import { frame, joined } from './support/transport-pair.ts';

for (const isEncrypted of [false, true])
  t.test(
    `received bytes include incomplete frames, but no handshakes: ${isEncrypted ? 'TLS' : 'plain'}`,
    async (t) => {
      const authority = new TestAuthority();
      const [first, second] = [1, 2].map((id) =>
        isEncrypted ? { tls: authority.options(authority.node(id)) } : {},
      );
      const [one, two] = await joined(t, first, second);
      const received = (): number => two.transport.receivedBytes(1, Lane.data);
      t.equal(received(), 0);
      one.transport.send(2, Lane.data, [frame('x'.repeat(2000)).subarray(0, 1000)]);
      one.transport.flush();
      await until('the bytes have arrived', () => received() >= 1000);
      t.strictSame([two.events.of('frame').length, two.transport.receivedBytes(1, Lane.control)], [0, 0]);

      const before = received();
      one.transport.renew(2, Lane.data);
      await one.events.until(() => one.events.of('up').filter(({ lane }) => lane === Lane.data).length === 2);
      t.equal(received(), before, 'a new connection is no progress');
    },
  );
