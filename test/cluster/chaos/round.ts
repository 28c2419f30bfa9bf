import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { nodeCertificates } from '../../../bench/support/node-certificates.ts';
import { checkFacts, tell } from '../../support/cluster/check-facts.ts';
import { checkLinearizable } from '../../support/cluster/check-linearizable.ts';
import { TestCluster } from '../../support/cluster/test-cluster.ts';
import { ALL_DEEDS, type Deed, LINK_DEEDS, Nemesis } from '../../support/cluster/nemesis.ts';
import { QuorumOperator } from './quorum-operator.ts';
import { Workload, type WorkloadOptions } from '../../support/cluster/workload.ts';

export interface RoundOptions {
  readonly seed: number;
  readonly nodes: number;
  readonly durationMs: number;
  /** The storm continues until so many operations were answered: on a slow host, restarts take most of its time. */
  readonly minDone?: number;
  /** Default: all that can be done to processes. */
  readonly deeds?: readonly Deed[];
  /** Links break too. */
  readonly links?: boolean;
  /** Reads need no quorum while the leader holds a lease. */
  readonly leases?: boolean;
  /** Value of `--peer-tls`; each node gets a certificate. */
  readonly peerTls?: string | undefined;
  /**
   * The nodes change from plain connections to required TLS and back, one after another, while all this happens. No call
   * of a client with a session may fail.
   */
  readonly changesTls?: boolean;
  /** It changes all the time how many copies a write needs, and in how many zones; and members come and go. */
  readonly changesQuorums?: boolean;
  /** Default: 400. */
  readonly electionTimeoutMs?: number;
  readonly workload?: Partial<WorkloadOptions>;
}

export interface Round {
  readonly ops: number;
  /** Of them, those that were answered. */
  readonly done: number;
  readonly elections: number;
  /** Processes that got a SIGKILL. */
  readonly killed: number;
  readonly wrong: readonly string[];
  readonly summary: string;
}

/** Short timeouts and small logs: more elections, snapshots and restarts in the same time. */
function nodeArgs(electionTimeoutMs: number): string[] {
  const heartbeatMs = Math.ceil(electionTimeoutMs / 10);
  const timing = ['--election-timeout-ms', `${electionTimeoutMs}`, '--heartbeat-ms', `${heartbeatMs}`];
  return [...timing, '--snapshot-log-mb', '1', '--log-level', 'info'];
}

const MAX_EXTENSIONS = 10;

/** Deeds after which every call can still be answered, and every change made, in time. */
const BRIEF_DEEDS: readonly Deed[] = ['kill', 'kill-leader', 'stop'];

/** Changes one node after another from plain connections to required TLS and back. `rage` is called after each. */
async function changeTls(
  cluster: TestCluster,
  nemesis: Nemesis,
  args: readonly string[],
  rage: (durationMs: number) => Promise<void>,
  durationMs: number,
): Promise<void> {
  const modes = ['allow', 'require-all', 'allow', null];
  for (const mode of modes) {
    for (const node of cluster.nodes) {
      const certs = path.join(cluster.dir, `certs-${node.id}`);
      node.args = mode === null ? args : [...args, '--certs', certs, '--peer-tls', mode];
      await nemesis.restart(node);
      await rage(durationMs / modes.length / cluster.nodes.length);
    }
  }
}

/** One cluster, one storm, one history, checked. */
export async function runRound(options: RoundOptions): Promise<Round> {
  const { seed, nodes, durationMs, links = false, leases = false, peerTls, changesTls = false } = options;
  const { changesQuorums = false } = options;
  const ofProcesses = changesTls || (changesQuorums && !links) ? BRIEF_DEEDS : ALL_DEEDS;
  const deeds = options.deeds ?? (links ? [...ALL_DEEDS, ...LINK_DEEDS] : ofProcesses);
  const args = [...nodeArgs(options.electionTimeoutMs ?? 400), ...(leases ? ['--lease-reads'] : [])];
  const cluster = await TestCluster.open({
    nodes,
    args,
    proxied: links,
    ...(changesTls ? { prepare: (dir: string) => nodeCertificates(dir, nodes) } : {}),
    ...(peerTls === undefined
      ? {}
      : {
          prepare: (dir) => nodeCertificates(dir, nodes),
          argsOf: (id, dir) => ['--certs', path.join(dir, `certs-${id}`), '--peer-tls', peerTls],
        }),
  });
  const wrong: string[] = [];
  const file = path.join(tmpdir(), `cordwood-history-${seed}-${path.basename(cluster.dir)}.json`);
  try {
    const first = await cluster.leader();
    const firstTerm = (await first.status())?.term ?? 0;
    const workload = new Workload(cluster, {
      seed,
      stacks: 3,
      workers: { session: 6, once: 2, anywhere: 4, http: 2, 'http-key': 3 },
      timeoutMs: changesTls ? 60_000 : 4_000,
      maxPadding: 3_000,
      ...(leases ? { readLevel: 'lease' } : {}),
      ...options.workload,
    });
    await workload.start();
    const nemesis = new Nemesis(cluster, seed);
    const operator = changesQuorums ? new QuorumOperator(cluster, nemesis, seed, args) : null;
    await operator?.start();
    if (changesTls) await changeTls(cluster, nemesis, args, (ms) => nemesis.rage(ms, deeds), durationMs);
    else await nemesis.rage(durationMs, deeds);
    for (let more = 0; more < MAX_EXTENSIONS && workload.history.count('ok') < (options.minDone ?? 0); more++)
      await nemesis.rage(durationMs / 3, deeds);
    await operator?.finish();
    const history = await workload.finish();
    // The history is saved before it is checked, so that it survives if this process is killed. In the file, an
    // `endMs` of Infinity appears as null.
    writeFileSync(file, JSON.stringify(history.ops));
    const statuses = await cluster.converged();
    // The search may take long, and this process, which carries what the nodes say to each other, does nothing else then.
    await Promise.all(cluster.nodes.map((node) => node.kill()));
    const violations = checkFacts(history);
    wrong.push(...nemesis.crashes, ...violations);
    wrong.push(...workload.late.map((op) => `ended far too late: ${tell(op)}`));
    if (changesTls)
      wrong.push(
        ...history.ops
          .filter(({ client, outcome }) => client.startsWith('session') && outcome !== 'ok')
          .map((op) => `failed: ${tell(op)}`),
      );
    let states = 0;
    // The search is slowest when no order exists, and would only delay the report of a known violation.
    for (const stack of violations.length === 0 ? history.stacks : []) {
      const verdict = checkLinearizable(history.of(stack));
      states += verdict.states;
      const stuckAt = verdict.stuckAt.map(tell).join('; ');
      if (verdict.undecided)
        wrong.push(`${stack}: the search was given up after ${verdict.states} states, at: ${stuckAt}`);
      else if (!verdict.linearizable)
        wrong.push(`${stack}: not linearizable; nothing of this fits: ${stuckAt}`);
    }
    if (wrong.length > 0) wrong.push(`the history is in ${file}`, cluster.logs());
    else rmSync(file);
    const done = [...nemesis.done].map(([deed, count]) => `${deed} ${count}`).join(', ');
    const summary =
      `seed ${seed}: ${nodes} nodes${links ? ', links' : ''}${peerTls === undefined ? '' : ', TLS'}${leases ? ', leases' : ''}, ${history.ops.length} ops (${history.count('unknown')} unknown, ` +
      `${history.count('not_applied')} not applied), terms ${firstTerm}→${statuses[0]!.term}, ` +
      `snapshot ${statuses.map((s) => s.snapshotIndex).join('/')}, ${states} states; ` +
      `${nemesis.killed} killed: ${done}; ` +
      `errors ${JSON.stringify(history.errors)}`;
    const quorums =
      operator === null
        ? ''
        : `; ${operator.settings} settings, ${operator.moves} moves, refused: ${JSON.stringify([...operator.refusals])}`;
    const elections = statuses[0]!.term - firstTerm;
    return {
      ops: history.ops.length,
      done: history.count('ok'),
      elections,
      killed: nemesis.killed,
      wrong,
      summary: summary + quorums,
    };
  } catch (error) {
    const saved = existsSync(file) ? `; the history is in ${file}` : '';
    throw new Error(`seed ${seed}: ${(error as Error).message}${saved}\n${cluster.logs()}`, { cause: error });
  } finally {
    await cluster.close();
  }
}
