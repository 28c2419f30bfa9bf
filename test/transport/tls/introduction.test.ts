// @shares-process
import t from '../../support/tap.ts';
import type { Introduction } from '../../../protocol/peer/introduction.ts';
import { askIntroduction } from '../../../lib/transport/ask-introduction.ts';
import { PeerTls, type PeerTlsOptions } from '../../../lib/transport/tls/peer-tls.ts';
import type { PeerPolicy } from '../../../lib/transport/transport.ts';
import type { Ending } from '../../support/ending.ts';
import { TestAuthority } from '../support/peer-certificates.ts';
import { start } from '../support/transport-pair.ts';

const authority = new TestAuthority();
const introduction: Introduction = {
  clusterId: 'wood',
  nodeId: 1,
  incarnation: 'data-1',
  peerAddress: '127.0.0.1:1',
  clientAddress: '127.0.0.1:2',
  empty: true,
  config: {
    voters: [1],
    outgoing: [],
    learners: [],
    learnersNext: [],
    members: [{ id: 1, peerAddress: '127.0.0.1:1' }],
  },
  configIndex: 0,
};
const policy: PeerPolicy = {
  judge: () => null,
  configIndex: 0,
  timeMs: 0,
  introduction: () => introduction,
};

/** Node 2 asks node 1. Without options, a node has no certificate. */
async function ask(t: Ending, asked?: PeerTlsOptions, asking?: PeerTlsOptions): Promise<Introduction> {
  const { transport } = await start(t, 1, { policy, ...(asked === undefined ? {} : { tls: asked }) });
  const tls = asking === undefined ? undefined : new PeerTls(asking, 2, '127.0.0.1:1');
  return askIntroduction(`127.0.0.1:${transport.port}`, { timeoutMs: 60_000, tls });
}

const one = (mode?: 'allow'): PeerTlsOptions => authority.options(authority.node(1), mode);
const two = (mode?: 'allow'): PeerTlsOptions => authority.options(authority.node(2), mode);

t.test('a node introduces itself over TLS', async (t) => {
  for (let i = 0; i < 20; i++) t.match(await ask(t, one(), two()), { nodeId: 1, clusterId: 'wood' });
});

t.test('nodes that are not required to encrypt also ask and answer without TLS', async (t) => {
  t.match(await ask(t, one('allow')), { nodeId: 1 });
  t.match(await ask(t, undefined, two('allow')), { nodeId: 1 });
  const local = { ...two(), loopback: false };
  t.match(await ask(t, one(), local), { nodeId: 1 }, 'the asked node wants TLS on one machine, too');
});

t.test('a node that fails to encrypt although it must learns what to do', async (t) => {
  await t.rejects(ask(t, one()), { code: 'UNAUTHORIZED', message: /--certs/ });
  await t.rejects(ask(t, undefined, two()), { message: /--certs|encrypted/ });
  const third = authority.options(authority.node(3));
  await t.rejects(ask(t, third, two()), { code: 'UNAUTHORIZED', message: /certificate of node 3/ });
});
