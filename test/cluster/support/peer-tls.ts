import type { Test } from 'tap';
import type { RaftNode } from '../../../lib/built-in/node.ts';
import type { NodeTlsOptions } from '../../../lib/node/0-base/options/node-options.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { pause, until } from '../../support/until.ts';
import { TestAuthority } from '../../transport/support/peer-certificates.ts';

const authority = new TestAuthority();
const pairs = [1, 2, 3, 4, 5].map((id) => authority.node(id));

export function tlsOf(id: number, peers: 'allow' | 'require'): NodeTlsOptions {
  const { certificate: cert, key } = pairs[id - 1]!;
  return { cert, key, ca: authority.pair.certificate, peers, loopback: true };
}

function plainPeersOf(node: RaftNode): number {
  return node.explain().findings.filter(({ code }) => code === 'PEER_PLAIN').length;
}

/** Longer than any pause of a busy machine, so that only a lost connection can cause an election. */
const electionTimeoutMs = 10_000;

/** Waits until all nodes that run follow one leader. Returns its term. */
function agreedTerm({ nodes }: NodeCluster): Promise<number> {
  return until('all nodes to follow one leader', () => {
    const [term, ...others] = nodes.map((node) => (node.leader === null ? 0 : node.status().term));
    return term !== 0 && others.every((other) => other === term) && term;
  });
}

/** Changes `count` nodes to required TLS and back, one after another, while they serve. */
export async function changeTlsAndBack(t: Test, count: number): Promise<void> {
  const cluster = await NodeCluster.start(t, count, {
    disk: 'files',
    clientPorts: 'open',
    electionTimeoutMs,
  });
  await using client = await cluster.connect();
  let [pushed, isOver] = [0, false];
  const push = async (): Promise<void> => {
    while (!isOver) {
      await client.stack('jobs').push(pushed++);
      await pause(20);
    }
  };
  const load = Promise.all([push(), push(), push(), push()]);
  for (const peers of ['allow', 'require', 'allow', undefined] as const) {
    let term = 0;
    for (let id = 1; id <= count; id++) {
      // A leader that stops hands over, which takes a term with or without TLS.
      await cluster.stop(id);
      term = await agreedTerm(cluster);
      await cluster.startNode(id, peers === undefined ? {} : { tls: tlsOf(id, peers) });
      t.equal(await agreedTerm(cluster), term, `no election because node ${id} is back`);
    }
    // Nodes that have a certificate notice on their own that all others have one, too.
    await until('no plain connection', () => cluster.nodes.every((node) => plainPeersOf(node) === 0));
    t.equal(await agreedTerm(cluster), term, 'no election because of the last changes');
  }
  isOver = true;
  await load;
  t.equal(await client.stack('jobs').size(), pushed, 'every push is there, once');
}
