// @shares-process
// A scheme that means TLS gets TLS, or a refusal.
import t from '../../../support/tap.ts';
import { nodeSettings, serverSettings } from '../../../../bin/node/node-settings.ts';
import { clientSettings as resolveClient } from '../../../../lib/client/options.ts';
import { memberAddress } from '../../../../lib/command-line/addresses.ts';
import { StackMachine } from '../../../../lib/data/stacks/state/stack-machine.ts';
import type { NodeTlsOptions } from '../../../../lib/node/0-base/options/node-options.ts';
import { resolveOptions } from '../../../../lib/node/0-base/options/options.ts';
import { parseAddress } from '../../../../protocol/address.ts';

t.test('a node accepts https:// only where it encrypts', async (t) => {
  const resolve = (address: string, tls?: NodeTlsOptions): string =>
    resolveOptions({ id: 1, cluster: [address], dataDir: 'unused', machine: new StackMachine(), tls })
      .peerAddress;
  const certs = 'certs';
  t.throws(() => resolve('HTTPS://db1:1'), { code: 'BAD_OPTION', message: /add --certs/ });
  t.throws(() => resolve('https://db1:1', { certs, peers: 'allow' }), /remove --peer-tls allow/);
  t.throws(() => resolve('https://127.0.0.1:1', { certs }), /require-all/);
  t.equal(resolve('https://db1:1', { certs }), 'db1:1');
  t.equal(resolve('https://127.0.0.1:1', { certs, loopback: true }), '127.0.0.1:1');
  t.equal(resolve('http://db1:1'), 'db1:1');
});

t.test('so does the command', async (t) => {
  const base = { id: 1, cluster: 'db1', port: 1, host: 'db1', logLevel: 'info', logFormat: 'json' } as const;
  for (const option of ['cluster', 'peerAddress', 'peerListen']) {
    t.throws(() => nodeSettings({ ...base, [option]: 'https://db1' }), /asks for TLS/, option);
    t.match(nodeSettings({ ...base, [option]: 'https://db1', certs: 'certs' }), {
      tls: { peers: 'require' },
    });
  }
  t.throws(() => serverSettings({ ...base, host: 'https://db1' }), /asks for TLS/);
  t.throws(() => serverSettings({ ...base, statsd: 'tls://db1' }), /plaintext/);
  t.throws(() => memberAddress('4=https://db4'), /omit the scheme/);
});

t.test('a client encrypts', async (t) => {
  for (const scheme of ['https', 'rediss']) {
    t.ok(resolveClient({ addresses: [`${scheme}://db1:1`] }).tls, scheme);
    t.throws(() => resolveClient({ addresses: [`${scheme}://db1:1`], tls: false }), { code: 'BAD_OPTION' });
  }
  t.equal(resolveClient({ addresses: ['redis://db1:1'] }).tls, null);
});

t.test('unknown schemes, and the members of an etcd list, are no addresses', async (t) => {
  t.throws(() => parseAddress('grpcs://db1:1'), /the scheme grpcs:\/\/ is unknown/);
  for (const text of ['1=db1:1', 'one=https://db1:1'])
    t.throws(() => parseAddress(text), /omit the part up to "="/);
  t.strictSame(parseAddress('http://db1:1?a=b'), { host: 'db1', port: 1 });
});
