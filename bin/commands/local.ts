import { createServer } from 'node:net';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { type Command, Option } from 'commander';
import { makeDirectory } from '../../lib/log/disk/node-disk.ts';
import { portHolder } from '../../lib/transport/listen-patiently.ts';
import { counted, shellCommand } from '../../lib/util/text.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import {
  DEFAULT_LOCAL_DATA,
  localLayout,
  type LocalNode,
  MAX_LOCAL_NODES,
} from '../../lib/command-line/addresses.ts';
import { nodeTable } from '../cluster/node-table.ts';
import { ExitCode, UsageError } from '../../lib/command-line/exit-codes.ts';
import { integer } from '../../lib/command-line/numbers.ts';
import { ownCommand } from '../../lib/command-line/own-command.ts';
import {
  type ControlRequest,
  controlSocketPath,
  removeControlSocket,
  sendControl,
  serveControl,
} from '../local/control.ts';
import { LocalCluster } from '../local/local-cluster.ts';
import { describePartition, parsePartition } from '../local/partition.ts';
import { LOG_LEVELS } from '../node/start-options.ts';
import { readControlFile, writeControlFile } from '../node/supervisor.ts';
import { printError, printLine } from '../../lib/command-line/print.ts';
import { StopSignals } from '../../lib/command-line/stop-signals.ts';

/** The commands for a cluster that is running. */
const CONTROLS = [
  ['stop', 'shut a node down cleanly', 'Shuts a node down cleanly.'],
  ['start', 'start a stopped node', 'Starts a stopped node.'],
  ['restart', 'stop a node and start it again', 'Stops a node and starts it again.'],
  [
    'kill',
    'crash a node with SIGKILL',
    'Kills a node with SIGKILL, as in a crash. Its data is kept, and `cordwood local start` starts it again.',
  ],
  [
    'pause',
    'freeze a node with SIGSTOP',
    'Freezes a node with SIGSTOP. Its connections stay open, but it does not respond until `cordwood local resume`. Not available on Windows.',
  ],
  ['resume', 'let a paused node continue', 'Lets a paused node continue.'],
  [
    'partition',
    'cut the network between groups of nodes',
    'Cuts the network between groups of nodes. Clients can still reach every node. The partition replaces any earlier one, and lasts until `cordwood local heal` or until the whole cluster is stopped.',
  ],
  [
    'heal',
    'remove the partition',
    'Removes the partition, so that all nodes can reach each other again. Paused and stopped nodes stay as they are.',
  ],
  [
    'status',
    'show the state of each node',
    'Shows the state of each node, and the partition if there is one.',
  ],
  ['down', 'stop the whole cluster', 'Stops all nodes and the `cordwood local up` that runs them.'],
] as const;

const dataOption = (): Option =>
  new Option('--data <dir>', 'directory that holds the data of all nodes').default(DEFAULT_LOCAL_DATA);

export function register(program: Command): void {
  const local = program
    .command('local')
    .summary('run a whole cluster on this host')
    .description(
      'Runs a whole cluster on this host, for development and for experiments with failures. The other subcommands act only on a cluster that `cordwood local up` started.',
    );
  local
    .command('up')
    .summary('run a cluster in the foreground')
    .description('Runs a cluster in the foreground, with one process per node. Ctrl-C stops it.')
    .option(
      '--nodes <n>',
      'number of nodes (default: 5, or the number of nodes in --data)',
      integer('--nodes', 1, MAX_LOCAL_NODES),
    )
    .addOption(dataOption())
    .option(
      '--base-port <port>',
      'client port of node 1; the port increases by 10 for each further node (default: 12380, 22380, … 52380)',
      integer('--base-port', 2, 65_535),
    )
    .addOption(
      new Option(
        '--log-level <level>',
        'minimum level of the messages that are logged to DIR/1.log, DIR/2.log, …',
      )
        .choices(LOG_LEVELS)
        .default('info'),
    )
    .action(runLocal);
  for (const [name, summary, description] of CONTROLS) {
    const command = local.command(name).summary(summary).description(description);
    if (name === 'partition')
      command.argument(
        '<groups...>',
        'groups of node IDs that together list every node once, such as 1,2 3,4,5',
      );
    else if (name !== 'status' && name !== 'down' && name !== 'heal')
      command.argument('<id>', 'node ID', integer('the node ID', 1, MAX_LOCAL_NODES));
    command
      .addOption(dataOption())
      .option('--json', 'print the reply as JSON')
      .action(() => {
        const target =
          name === 'partition'
            ? { groups: parsePartition(command.args) }
            : { id: command.processedArgs[0] as number | undefined };
        return controlLocal({ command: name, ...target }, command.opts());
      });
  }
}

interface UpOptions {
  readonly nodes?: number;
  readonly data: string;
  readonly basePort?: number;
  readonly logLevel: string;
}

/** Long enough for a cluster that has to read a large log first. */
const LEADER_WAIT_MS = 30_000;

/** `cordwood local up`: runs the cluster until Ctrl-C or `cordwood local down`. */
async function runLocal(options: UpOptions): Promise<void> {
  const dataDir = path.resolve(options.data);
  const found = readControlFile(dataDir);
  const count = options.nodes ?? found?.nodes ?? 5;
  const basePort = options.basePort ?? found?.basePort ?? null;
  if (found !== null && (found.nodes !== count || found.basePort !== basePort)) {
    const ports = found.basePort === null ? 'the standard ports' : `--base-port ${found.basePort}`;
    throw new UsageError(
      `${options.data} holds a cluster of ${found.nodes} nodes on ${ports}; omit --nodes and --base-port, or choose another directory with --data`,
    );
  }
  const nodes = localLayout(count, basePort ?? undefined);
  makeDirectory(dataDir);
  const socketPath = controlSocketPath(dataDir);
  const cluster = new LocalCluster({
    nodes,
    dataDir,
    program: [process.execPath, thisProgram(), 'start'],
    nodeArgs: ['--log-level', options.logLevel],
    startCommand: (id) => localCommand(`start ${id}`, options.data),
    say: (line) => printLine(`${new Date().toTimeString().slice(0, 8)}  ${line}`),
  });
  const control = await serveControl(socketPath, (request) => cluster.handle(request));
  if (control === null)
    throw new UsageError(
      `the cluster in ${options.data} is already running; see: ${localCommand('status', options.data)}`,
    );
  try {
    await checkPorts(nodes);
    writeControlFile(dataDir, { version: 1, nodes: count, basePort, pid: process.pid });
    stopOnSignal(cluster);
    printLine(`starting ${counted(count, 'node')}, data in ${path.relative(process.cwd(), dataDir) || '.'}`);
    await cluster.up();
    const lead = await cluster.leaderKnown(LEADER_WAIT_MS);
    if (lead !== null) printLine(await introduction(cluster, lead, options, basePort === null && count <= 5));
    await cluster.ended;
    printLine('stopped');
  } finally {
    control.close();
    removeControlSocket(socketPath);
  }
}

/** Sends one of the `CONTROLS` to the running `cordwood local up`, and prints the reply. */
async function controlLocal(
  request: ControlRequest,
  { data, json = false }: { data: string; json?: boolean },
): Promise<void> {
  const reply = await sendControl(controlSocketPath(path.resolve(data)), request);
  if (reply === null) {
    const where = data === DEFAULT_LOCAL_DATA ? `${data} (relative to the current directory)` : data;
    throw new UsageError(
      `no local cluster is running in ${where}; start one with: ${localCommand('up', data)}`,
    );
  }
  if (json) printLine(JSON.stringify(reply));
  else if (reply.nodes !== undefined) printLine(nodeTable(reply.nodes));
  else if (reply.ok) printLine(reply.message);
  if (!json && reply.partition !== undefined)
    printLine(
      `${describePartition(reply.partition)}. To reconnect the nodes, run: ${localCommand('heal', data)}`,
    );
  if (reply.ok) return;
  printError(reply.message);
  process.exitCode = ExitCode.notApplied;
}

/** Returns a subcommand of `cordwood local` for the cluster in `data`, ready to be pasted. */
function localCommand(words: string, data: string): string {
  return `${ownCommand()} local ${words}${data === DEFAULT_LOCAL_DATA ? '' : ` --data ${shellCommand(data)}`}`;
}

/** Lists the nodes and some commands to try. `standard`: client commands find these addresses automatically. */
async function introduction(
  cluster: LocalCluster,
  lead: boolean,
  options: UpOptions,
  standard: boolean,
): Promise<string> {
  const reports = await cluster.reports();
  const addresses = reports.map((report) => report.clientAddress);
  const [first, second = first, third = second] = addresses;
  const self = ownCommand();
  const examples: [string, string][] = [
    [`curl http://${first}/sPush -d woodpile,hello`, 'push "hello" onto the stack "woodpile"'],
    [`curl http://${second}/sPop -d woodpile`, 'pop it through another node'],
    [`${self} push woodpile one two three`, 'push with the command-line client'],
    [`seq 1000 | sed 's/^/push 1 /' | ${self} nc${standard ? '' : ` ${third}`}`, 'send one command per line'],
    [
      localCommand(`stop ${Math.min(3, reports.length)}`, options.data),
      'stop a node; also start, kill, pause, partition',
    ],
  ];
  const width = Math.max(...examples.map(([command]) => command.length));
  return [
    '',
    nodeTable(reports),
    ...(lead ? [] : ['', 'No leader has been elected yet. See the log files in the data directory.']),
    '',
    `Dashboard: http://${first}/`,
    'Try it from another terminal:',
    ...(standard ? [] : [`  export CORDWOOD_ADDR=${addresses.join(',')}`]),
    ...examples.map(([command, what]) => `  ${command.padEnd(width)}   ${what}`),
    'Ctrl-C stops all nodes.',
    '',
  ].join('\n');
}

/** A signal stops the cluster, and a second one kills the nodes. */
function stopOnSignal(cluster: LocalCluster): void {
  new StopSignals({
    onStop: () => {
      printLine('\nstopping all nodes (press Ctrl-C again to kill them)');
      void cluster.down();
    },
    onForce: (exitStatus) => {
      cluster.kill();
      process.exit(exitStatus);
    },
  }).listen();
}

/** The file that runs this command. It is in the parent folder and has the same extension as this file. */
function thisProgram(): string {
  const extension = import.meta.url.endsWith('.ts') ? 'ts' : 'js';
  return fileURLToPath(new URL(`../cordwood.${extension}`, import.meta.url));
}

/**
 * Fails with `ADDRESS_IN_USE` if another program listens on a port of the layout, so that the user gets one
 * message and not one from each of five processes.
 */
export async function checkPorts(nodes: readonly LocalNode[]): Promise<void> {
  const ports = nodes.flatMap((node) => [node.clientPort, node.peerPort]);
  const taken = (await Promise.all(ports.map(isTaken))).flatMap((is, i) => (is ? [ports[i]!] : []));
  if (taken.length === 0) return;
  const which = taken.length === 1 ? `port ${taken[0]} is` : `ports ${taken.join(', ')} are`;
  throw new CordwoodError(
    'ADDRESS_IN_USE',
    `${which} in use, possibly by another cluster. Stop that program, or choose other ports and another data directory: --base-port 7380 --data DIR`,
  );
}

/** A port that an outgoing connection has does not count: the node waits for it, and says why. */
async function isTaken(port: number): Promise<boolean> {
  return (await isInUse(port)) && ((await portHolder(port)) ?? 'listener') === 'listener';
}

function isInUse(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const probe = createServer();
    probe.once('error', () => resolve(true));
    probe.listen({ host: '127.0.0.1', port, exclusive: true }, () => probe.close(() => resolve(false)));
  });
}
