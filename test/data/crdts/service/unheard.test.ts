// @shares-process
import t from '../../../support/tap.ts';
import { CrdtRequests, type CrdtRequestsDeps } from '../../../../lib/data/crdts/service/crdt-requests.ts';
import type { RaftNode } from '../../../../lib/built-in/node.ts';
import { bootstrapOf } from '../../../../lib/node/0-base/options/options.ts';
import { systemRuntime } from '../../../../lib/util/runtime.ts';
import { MergedOp } from '../../../../lib/data/crdts/operations.ts';
import { MergedCaller } from './support/merged-caller.ts';

t.test('answers name the members that are out of reach, whichever other nodes are connected', async (t) => {
  const configOf = (...ids: number[]) => bootstrapOf(ids.map((id) => ({ id, peerAddress: `node${id}:1` })));
  const connected = new Set([2, 3]);
  const core = { config: configOf(1, 2, 3) };
  const parts = { id: 1, runtime: systemRuntime, core, registry: { barred: null, removal: null }, connected };
  const requests = new CrdtRequests(parts as unknown as CrdtRequestsDeps, { isClosed: false }, null);
  const node = { query: requests.handle.bind(requests), submit: requests.handle.bind(requests) };
  const caller = new MergedCaller(node as unknown as RaftNode);
  const unheard = async () => ((await caller.read(MergedOp.get, 'visits')).value as unknown[])[1];
  t.strictSame(await unheard(), []);
  connected.add(4).delete(3);
  t.strictSame(await unheard(), [3], 'node 4 is no member yet');
  core.config = configOf(1, 2, 4, 5);
  t.strictSame(await unheard(), [5], 'node 3 is none any more');
  connected.add(5);
  t.strictSame(await unheard(), []);
});
