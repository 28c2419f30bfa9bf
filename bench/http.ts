/**
 * `npm run bench -- http`: what an HTTP request costs a node, with and without a login. One node each, with eight clients
 * that keep their connection and wait for each answer.
 */
import { writeFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import path from 'node:path';
import { newToken } from '../lib/server/access/identities.ts';
import { Arguments } from './support/arguments.ts';
import { Cluster, COMMAND } from './support/cluster.ts';
import { median } from './support/report/medians.ts';
import { sumCpuMs, usageOf } from './support/probes/process-usage.ts';
import { hardware, table } from './support/report/report.ts';
import { scratchDirectory } from './support/scratch-directory.ts';

const USAGE = `
npm run bench -- http [options]

  --path=/sTop         what is asked for, with POST
  --body=jobs          what is sent; the stack "jobs" has one value
  --requests=20000     for each figure
  --rounds=6           turns
  --conns=8            connections
  --beside=COMMAND     another cordwood.js, measured in turn with this one
  --profile=DIR        CPU profiles of the nodes
  --data=DIR           where the nodes' data goes
`;

const args = new Arguments(USAGE, {
  path: '/sTop',
  body: 'jobs',
  requests: '20000',
  rounds: '6',
  conns: '8',
  beside: '',
  profile: '',
  data: '',
});

interface Subject {
  readonly name: string;
  readonly cluster: Cluster;
  readonly headers: string;
  readonly figures: number[];
}

const directory = scratchDirectory(args.text('data'));
const { token, digest } = newToken('bench');
const authFile = path.join(directory, 'auth.json');
const user = { tokens: [digest], rights: ['read', 'write'] };
writeFileSync(authFile, JSON.stringify({ users: { bench: user }, anonymous: { rights: ['read'] } }));

const subjects: Subject[] = [];
try {
  const commands = [COMMAND, ...args.list('beside')];
  for (const [i, command] of commands.entries()) {
    const which = i === 0 ? '' : `, ${command}`;
    subjects.push(await start(`without --auth${which}`, command, false));
    subjects.push(await start(`with a token${which}`, command, true));
  }
  // The first round only warms up.
  for (let round = 0; round <= args.number('rounds', 1); round++) {
    for (const subject of subjects) {
      const cost = await costOf(subject);
      if (round > 0) subject.figures.push(cost);
    }
  }
  const rows = subjects.map(({ name, figures }) => [
    name,
    median(figures).toFixed(1),
    Math.min(...figures).toFixed(1),
    Math.max(...figures).toFixed(1),
  ]);
  process.stdout.write(
    `${table(['node µs/request', 'median', 'lowest', 'highest'], rows)}\n\n${hardware()}\n`,
  );
} finally {
  for (const { cluster } of subjects) await cluster.stop();
}

async function start(name: string, command: string, isChecked: boolean): Promise<Subject> {
  const number = subjects.length + 1;
  const cluster = await Cluster.start({
    nodes: 1,
    directory: path.join(directory, String(number)),
    command,
    args: isChecked ? ['--auth', authFile] : [],
    ...(args.text('profile') === ''
      ? {}
      : { profileDirectory: path.join(args.text('profile'), String(number)) }),
  });
  const headers = isChecked ? `Authorization: Bearer ${token}\r\n` : '';
  const subject = { name, cluster, headers, figures: [] };
  await ask(subject, requestOf(subject, '/sPush', 'jobs,split logs'), 1);
  return subject;
}

/** Returns the node's CPU time for a request, in microseconds. */
async function costOf(subject: Subject): Promise<number> {
  const connections = args.number('conns', 1);
  const each = Math.ceil(args.number('requests', 1) / connections);
  const request = requestOf(subject, args.text('path'), args.text('body'));
  const before = sumCpuMs(usageOf(subject.cluster.pids));
  await Promise.all(Array.from({ length: connections }, () => ask(subject, request, each)));
  return ((sumCpuMs(usageOf(subject.cluster.pids)) - before) * 1000) / (each * connections);
}

function requestOf({ cluster, headers }: Subject, target: string, body: string): string {
  const length = Buffer.byteLength(body);
  return [
    `POST ${target} HTTP/1.1\r\nHost: ${cluster.addresses[0]!}\r\nUser-Agent: curl/8.5.0\r\nAccept: */*\r\n`,
    `${headers}Content-Length: ${length}\r\nContent-Type: application/x-www-form-urlencoded\r\n\r\n${body}`,
  ].join('');
}

/** Sends the same request so many times on a connection of its own, each after the answer to the one before. */
function ask({ cluster }: Subject, request: string, times: number): Promise<void> {
  const [host, port] = cluster.addresses[0]!.split(':') as [string, string];
  return new Promise((resolve, reject) => {
    const socket: Socket = connect(Number(port), host, () => socket.write(request));
    socket.setNoDelay(true);
    let answer = '';
    let left = times;
    socket.on('data', (chunk) => {
      answer += chunk.toString('latin1');
      const head = answer.indexOf('\r\n\r\n');
      const length = Number(/\r\ncontent-length: (\d+)/i.exec(answer)?.[1] ?? 0);
      if (head === -1 || answer.length < head + 4 + length) return;
      if (!answer.startsWith('HTTP/1.1 2')) socket.destroy(new Error(answer));
      else if (--left === 0) socket.end(resolve);
      else socket.write(request);
      answer = '';
    });
    socket.once('error', reject);
    socket.once('end', () => {
      if (left > 0) reject(new Error('the node ended the connection'));
    });
  });
}
