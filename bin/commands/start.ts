import { type Command, Option } from 'commander';
import { startThreads } from '../../lib/log/thread/worker-thread.ts';
import { networksOf } from '../../lib/server/proxies.ts';
import { MAX_REST_MS } from '../../protocol/constants.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { MAX_PRIORITY } from '../../protocol/peer/peer-handshake.ts';
import { showVariables, unusedVariables } from '../command-line/environment.ts';
import { UsageError } from '../command-line/exit-codes.ts';
import { integer, time } from '../command-line/numbers.ts';
import {
  AUTO,
  CLIENT_TLS_MODES,
  dataDirOf,
  logLevelOption,
  PEER_TLS_MODES,
  type StartOptions,
} from '../node/start-options.ts';

const number = integer('--id', 1, 1_000_000);
const numberOrAuto = (text: string): number | typeof AUTO => (text.trim() === AUTO ? AUTO : number(text));

export function register(program: Command): void {
  const command = program
    .command('start')
    .summary('run a node (the word start may be omitted: cordwood --id 1 …)')
    .description(
      'Runs one node in the foreground until it receives SIGINT or SIGTERM, or until its terminal closes. A second signal ' +
        'ends it at once. To keep it running without a terminal, use a service manager or setsid.\n\n' +
        'An option that is not given is taken from its environment variable. Switches are true or false there, and ' +
        'lists have commas.',
    )
    .requiredOption(
      '--id <n>',
      'this node\'s number: its place in --cluster; "auto": the one in its data directory, or the next unused one if that is empty',
      numberOrAuto,
    )
    .requiredOption(
      '--cluster <list>',
      'peer addresses of nodes 1, 2, …: host:port,…; the same list on every node',
    )
    .requiredOption(
      '--port <port>',
      'client port, for HTTP and the binary protocol (0: any free port; single nodes only)',
      integer('--port', 0, 65_535),
    )
    .option(
      '--host <host>',
      'address to listen on for clients; 0.0.0.0 means all addresses of this machine',
      '127.0.0.1',
    )
    .option('--data <dir>', 'data directory (default: cordwood-data/<id>)')
    .option(
      '--takeover-ms <ms>',
      'how long to wait for the data directory and the ports if the previous process still has them (default: 0)',
      integer('--takeover-ms', 0, 86_400_000),
    )
    .option(
      '--client-address <host:port>',
      'address where clients reach this node, if it differs from --host and --port',
    )
    .option(
      '--peer-address <host:port>',
      'with --id auto or --join: address where other nodes reach this node, if that is not clear from --cluster',
    )
    .option(
      '--peer-listen <host:port>',
      'address to listen on for other nodes, if it differs from the one in --cluster',
    )
    .option(
      '--certs <dir>',
      "directory with this node's certificate (tls.crt), its key (tls.key) and the authority of all nodes (ca.crt)",
    )
    .addOption(
      new Option(
        '--peer-tls <mode>',
        'connections between nodes: "allow" encrypts those with nodes that also have --certs, "require" refuses others, "require-all" even on one machine (default: allow)',
      ).choices(PEER_TLS_MODES),
    )
    .option(
      '--client-cert <file>',
      'another certificate for clients, such as a public one, with its intermediate certificates',
    )
    .option('--client-key <file>', 'the key of --client-cert')
    .addOption(
      new Option(
        '--tls <mode>',
        'clients: "allow" serves plain and encrypted ones, "require" plain ones only on this machine, "require-all" none (default: allow)',
      ).choices(CLIENT_TLS_MODES),
    )
    .option('--cluster-name <name>', 'any text; it separates clusters that use the same addresses')
    .option(
      '--allow-host <name...>',
      'host names that web pages may use to call this node; on a node that listens only on localhost, other HTTP clients need them too',
    )
    .option(
      '--auth <file>',
      'let clients do only what this file allows; cordwood token new makes its entries (default: every client may do everything)',
    )
    .option(
      '--address-requests <n>',
      'requests that clients without a login may send from one IP address in a second; more are slowed down (default: no limit)',
      integer('--address-requests', 1, 1_000_000_000),
    )
    .option(
      '--address-kb <n>',
      'KiB that clients without a login may send from one IP address in a second (default: no limit)',
      integer('--address-kb', 1, 1_000_000_000),
    )
    .option(
      '--proxy-from <networks>',
      'networks of proxies and load balancers, such as 10.0.0.0/8,fd00::/8; only these may name the client that they connect for',
      proxyNetworks,
    )
    .option(
      '--http-idle-ms <ms>',
      'close HTTP connections that have been idle for this long; choose more than the load balancer does (default: 75000)',
      time('--http-idle-ms', { min: 1000, max: 86_400_000 }),
    )
    .option('--audit <file>', 'record in this file who did what: logins, backups and changes of members')
    .option('--audit-writes', 'record commands, too: how many for each stack, client and second')
    .option('--audit-strict', 'refuse changes of members and backups while they cannot be recorded')
    .option('--no-ui', 'do not serve the dashboard at /ui/')
    .option('--statsd <host:port>', 'send metrics to this StatsD daemon (default port: 8125)')
    .option(
      '--statsd-prefix <name>',
      'prefix of every metric name; with several nodes, give each its own (default: cordwood)',
    )
    .option('--statsd-tags', 'send labels and the number of the node as tags, not as parts of names')
    .option(
      '--statsd-interval-ms <ms>',
      'time between two reports to StatsD (default: 10000)',
      time('--statsd-interval-ms', { min: 100, max: 3_600_000 }),
    )
    .option(
      '--heartbeat-ms <ms>',
      'time between the heartbeats of the leader (default: 100)',
      time('--heartbeat-ms', { min: 1, max: 60_000 }),
    )
    .option(
      '--election-timeout-ms <ms>',
      'elect a new leader after 1 to 1.5 times this long without a heartbeat (default: 1000)',
      time('--election-timeout-ms', { min: 10, max: 600_000 }),
    )
    .option(
      '--rest-ms <ms>',
      'how long the leader of an idle cluster may pause its heartbeats to save CPU time (0: never)',
      time('--rest-ms', { min: 0, max: MAX_REST_MS }),
      5000,
    )
    .option(
      '--snapshot-log-mb <n>',
      'take a snapshot each time the log has grown by this many MiB (default: 256)',
      integer('--snapshot-log-mb', 1, 1_048_576),
    )
    .option(
      '--max-memory-mb <n>',
      'MiB of memory that the process may use; new data is refused before it gets there (default: the limit of the container or host)',
      integer('--max-memory-mb', 128, 16_777_216),
    )
    .option(
      '--log-ahead-mb <n>',
      'MiB of disk space to preallocate for the log while the node is idle (default: 1, and the next log file before it is needed)',
      integer('--log-ahead-mb', 0, 65_536),
    )
    .addOption(logLevelOption('lowest level to log'))
    .addOption(
      new Option('--log-format <format>', 'format of the log on stderr')
        .choices(['human', 'json'])
        .default('human'),
    )
    .option(
      '--join',
      'join a running cluster: --cluster lists some members and, last, this node; then run cordwood member add',
    )
    .option(
      '--priority <n>',
      'the voter with the highest priority becomes the leader once it is up to date (default: 0)',
      integer('--priority', 0, MAX_PRIORITY),
    )
    .option(
      '--lease-reads',
      'answer reads of level "lease" without contacting other nodes; set it on all nodes or on none',
    )
    .action(async (options: StartOptions) => {
      startThreads(dataDirOf(options));
      const { runNode } = await import('../node/run-node.ts');
      process.exitCode = await runNode(options, unusedVariables(command));
      // A log that is not being read must not keep the process alive.
      if (process.stderr.writableLength > 0) process.exit();
    });
  showVariables(command);
}

/** Parses the value of `--proxy-from`: networks, separated by commas. */
export function proxyNetworks(text: string): string[] {
  const networks = text.split(',').map((network) => network.trim());
  try {
    networksOf(networks, '--proxy-from');
  } catch (error) {
    throw CordwoodError.is(error) ? new UsageError(error.message) : error;
  }
  return networks;
}
