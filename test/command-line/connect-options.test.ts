import t from '../support/tap.ts';
import { connectionFlags } from '../../lib/command-line/cluster-options.ts';
import { connectOptions } from '../../lib/command-line/connect-options.ts';

const addr = 'db1.example:12380';

t.test('a server name and a trusted network come from flags or variables', async (t) => {
  const flags = { addr, tlsServerName: 'a.example', trustedNetwork: true };
  t.hasStrict(connectOptions(flags), { tls: { servername: 'a.example' }, trustedNetwork: true });
  t.strictSame(connectionFlags(flags), [
    '--addr',
    addr,
    '--tls-server-name',
    'a.example',
    '--trusted-network',
  ]);
  t.throws(() => connectOptions({ ...flags, addr: `http://${addr}` }), /--tls-server-name.* encrypted/);
  t.equal(connectOptions({ addr }).trustedNetwork, undefined);

  t.teardown(() => {
    delete process.env['CORDWOOD_TLS_SERVER_NAME'];
    delete process.env['CORDWOOD_TRUSTED_NETWORK'];
  });
  Object.assign(process.env, { CORDWOOD_TLS_SERVER_NAME: 'b.example', CORDWOOD_TRUSTED_NETWORK: 'false' });
  t.hasStrict(connectOptions({ addr }), { tls: { servername: 'b.example' }, trustedNetwork: false });
  t.hasStrict(connectOptions(flags), { tls: { servername: 'a.example' }, trustedNetwork: true });
  process.env['CORDWOOD_TRUSTED_NETWORK'] = 'true';
  t.equal(connectOptions({ addr }).trustedNetwork, true);
});
