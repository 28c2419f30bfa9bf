// @shares-process
import { Command, Option } from 'commander';
import t from '../../support/tap.ts';
import { nodeSettings, serverSettings } from '../../../bin/node/node-settings.ts';
import { FLAGS, type NumberedOptions, startOptions } from '../../../bin/node/start-options.ts';
import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import { resolveOptions } from '../../../lib/node/0-base/options/options.ts';
import { resolveLimits } from '../../../lib/server/limits.ts';

function parsed(...args: string[]): NumberedOptions {
  const command = new Command().exitOverride();
  for (const option of startOptions()) command.addOption(option);
  return command.parse(['--id=1', '--cluster=a:1', '--port=2', ...args], { from: 'user' }).opts();
}

/** Returns the option that the library ends up with, such as `node.heartbeatMs`. */
function inLibrary(setting: string, ...args: string[]): unknown {
  const options = parsed(...args);
  const [group, name = ''] = setting.split('.');
  const resolved =
    group === 'node'
      ? resolveOptions({ ...nodeSettings(options), machine: new StackMachine() })
      : resolveLimits(serverSettings(options).limits);
  return Reflect.get(resolved, name);
}

t.test('flags reach the options of the node and the server', async (t) => {
  const options = parsed(
    ...[
      '--takeover-ms=7',
      '--cluster-name=n',
      '--heartbeat-ms=2s',
      '--max-memory-mb=200',
      '--lease-reads',
      '--trusted-network',
    ],
    ...[
      '--certs=c',
      '--peer-tls=require-all',
      '--client-cert=x',
      '--client-key=y',
      '--tls=require',
      '--tls-cluster=t',
    ],
    ...['--auth=a', '--audit=f', '--audit-strict', '--statsd=h', '--statsd-tags', '--no-ui'],
    ...['--address-kb=3', '--http-idle-ms=1m', '--proxy-from=10.0.0.0/8', '--allow-host', 'p', 'q'],
  );
  t.hasStrict(nodeSettings(options), {
    takeoverMs: 7,
    clusterName: 'n',
    heartbeatMs: 2000,
    restMs: 5000,
    maxMemoryBytes: 200 << 20,
    leaseReads: true,
    trustedNetwork: true,
    tls: { certs: 'c', peers: 'require', loopback: true },
  });
  t.strictSame(serverSettings(options), {
    listen: { host: '127.0.0.1', port: 2 },
    allowedHosts: ['p', 'q'],
    trustedNetwork: true,
    auth: 'a',
    proxyFrom: ['10.0.0.0/8'],
    ui: false,
    audit: { file: 'f', strict: true },
    statsd: { address: 'h:8125', tags: true },
    limits: { bytesPerSecondPerAddress: 3072, keepAliveTimeoutMs: 60_000 },
    tls: { certs: 'c', cert: 'x', key: 'y', clients: 'require', cluster: 't' },
  });
});

t.test('a flag that needs another one is refused without it, unless it is switched off', async (t) => {
  for (const flag of [
    '--audit-writes',
    '--statsd-prefix=a',
    '--client-key=k',
    '--tls=require',
    '--tls-cluster=t',
  ])
    t.throws(() => serverSettings(parsed(flag)), { name: 'UsageError' }, flag);
  const { audit, statsd } = serverSettings({ ...parsed(), auditWrites: false, statsdTags: false });
  t.strictSame([audit, statsd], [undefined, undefined]);
});

t.test('a host that no request could match is refused under the name of the flag', async (t) => {
  t.throws(() => serverSettings(parsed('--allow-host=*.example')), {
    message: /^--allow-host takes no wildcards/,
  });
});

t.test('a default that the help names is that of the library', async (t) => {
  let compared = 0;
  for (const [usage, flag] of Object.entries(FLAGS)) {
    const named = /\(default: (\d+)\)/.exec(flag.help)?.[1];
    const { sets = '' } = flag;
    if (named === undefined || !/^(node|limits)\./.test(sets) || sets === 'node.takeoverMs') continue;
    t.equal(inLibrary(sets), Number(named) * ('unit' in flag ? flag.unit : 1), usage);
    compared++;
  }
  t.ok(compared >= 5);
});

t.test('every flag for a time takes a unit', async (t) => {
  for (const usage of Object.keys(FLAGS))
    if (usage.endsWith(' <ms>'))
      t.equal(parsed(usage.replace(' <ms>', '=2s'))[new Option(usage).attributeName()], 2000, usage);
});
