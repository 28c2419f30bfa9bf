import type { ClusterStates, Row } from './cluster-states.ts';
import type { Input, LossKind, Receive } from './inputs.ts';
import type { Violation } from './invariants.ts';

const LOSSES: Readonly<Record<LossKind, string>> = {
  knownEnd: 'a damaged log whose end is known',
  seenEnd: 'a damaged log whose last block is whole',
  unknownEnd: 'a damaged log whose end is unknown',
  wholeLog: 'a log that cannot be used',
  voteFile: 'no vote file',
  olderFiles: 'older copies of its log and vote file',
  forgottenTerm: 'older copies of its files and no trace of its term',
  noTrace: 'an unnoticed loss',
};

const ACTIONS = {
  campaign: 'campaigns',
  wait: 'hears nothing for an election timeout',
  timeout: 'times out',
  write: 'proposes a write',
  read: 'begins a read',
  snapshot: 'takes a snapshot and compacts its log',
  crash: 'crashes and restarts',
  sync: 'syncs its oldest write',
  install: 'finishes installing the snapshot',
  mark: 'stores the quarantine mark',
  unmark: 'clears the quarantine mark',
  beginRebuild: 'begins to rebuild its log',
  rebuild: 'has rebuilt its log',
  abandonRepair: 'gives up the repair of its log',
} as const;

/** Describes the way from `start` to a violation: the successors in `path`, and then the move that `cluster` tried last. */
export function timelineOf(
  cluster: ClusterStates,
  start: Row,
  path: readonly number[],
  violation: Violation,
): string {
  const last = { ...cluster.move };
  const moves: (typeof last)[] = [];
  let row = start;
  for (const wanted of path) {
    let successor = 0;
    cluster.expand(row.slice(), (next) => {
      if (successor++ !== wanted) return;
      row = next.slice();
      moves.push({ ...cluster.move });
    });
  }
  const { nodes } = cluster;
  const lines = ['A log is shown as the terms of its entries, and "c" marks a configuration. At first:'];
  for (const node of cluster.nodesIn(start)) lines.push(`    node ${node.id}: ${String(nodes.replay(node))}`);
  for (const [i, { node, input, step }] of [...moves, last].entries()) {
    lines.push(`${String(i + 1).padStart(2)}. node ${node!.id} ${actionOf(input!)}`);
    if (step === null) continue;
    const after = String(nodes.replay(step.next));
    if (after !== String(nodes.replay(node!))) lines.push(`      now ${after}`);
    for (const { value } of step.sent) lines.push(`      to node ${value.to}: ${messageOf(value)}`);
  }
  return [...lines, `Violated: ${violation.message}`].join('\n');
}

function actionOf(input: Input): string {
  switch (input.kind) {
    case 'receive':
      return `receives from node ${input.from}: ${messageOf(input)}`;
    case 'heartbeat':
      return `sends a heartbeat to node ${input.peer}`;
    case 'shortcut':
      return `offers its snapshot to node ${input.peer}`;
    case 'disconnect':
      return `loses its connection to node ${input.peer}`;
    case 'change': {
      const { voters, copies } = input.target;
      return `proposes the voters ${voters.join(', ')}${copies === undefined ? '' : ` with copies = ${copies}`}`;
    }
    case 'amend':
      return `proposes an amendment of entry ${input.index}`;
    case 'rewind':
      return `begins to rewind to a snapshot of entry ${input.index}`;
    case 'lose':
      return `restarts with ${LOSSES[input.loss]}${input.entries > 0 ? `; entries lost: ${input.entries}` : ''}`;
    case 'report': {
      const { end, isExact } = input.report;
      const where =
        end === null ? 'unknown' : `${isExact ? '' : 'at least '}entry ${end.index} of term ${end.term}`;
      return `asks node ${input.from} where its log ends: ${where}`;
    }
    case 'adopt':
      return `adopts the log ${String(input.last)} of node ${input.from} after entry ${input.prevIndex}`;
    default:
      return ACTIONS[input.kind];
  }
}

function messageOf({ message: m, last }: Receive): string {
  const term = `term ${m.term}`;
  switch (m.kind) {
    case 'voteRequest':
      return `${m.pre ? 'pre-vote' : 'vote'} request (${term}, last entry ${m.lastIndex} of term ${m.lastTerm})`;
    case 'voteResponse':
      return `${m.pre ? 'pre-vote' : 'vote'} ${m.granted ? 'granted' : 'refused'} (${term})`;
    case 'append':
      return `append (${term}, ${String(last)} after entry ${m.prevIndex}, commit ${m.commit})`;
    case 'appendAck':
      return m.rejected
        ? `rejection (${term}, after entry ${m.prevIndex})`
        : `ack (${term}, up to entry ${m.match})`;
    case 'snapshot':
      return `snapshot (${term}, ${String(last)})`;
    default: {
      const fields = Object.entries(m).filter(([name]) => name !== 'kind' && !name.endsWith('Ms'));
      return `${m.kind} (${fields.map((field) => field.join(' ')).join(', ')})`;
    }
  }
}
