import { get } from 'node:http';
import { isLoopback, parseAddress } from '../../../protocol/address.ts';
import {
  logPath,
  type LogQuery,
  type LogReport,
  missingLog,
  type NodeLog,
} from '../../../protocol/client/log-report.ts';
import { DecodedMap } from '../../../protocol/msgpack/msgpack.ts';
import { malformed } from '../../operations/operation-request.ts';
import { dial } from '../../transport/sockets.ts';
import type { ServerState } from '../connections/server-state.ts';
import { errorReply, jsonReply } from '../routes/http-reply.ts';
import type { Route } from '../routes/http-routes.ts';
import { refuseStray } from '../routes/request-fields.ts';
import { compareLabels } from '../../../protocol/cluster-label.ts';
import { INTERNALS } from '../../node/8-api/requests/internals.ts';
import { labelOfNode } from '../node-label.ts';

const PARAMETERS = ['node', 'from', 'limit'];
const CLIENT_PORT_TIMEOUT_MS = 1_500;
const MAX_REPORT_BYTES = 1 << 20;

/** `GET /v1/admin/log`: the Raft state, log entries and timeline of one member. */
export function logRoute(server: ServerState): Route {
  return {
    method: 'GET',
    path: '/v1/admin/log',
    right: 'admin',
    async handle({ query: parameters, mayRead }) {
      if (!mayRead)
        return errorReply(
          403,
          'UNAUTHORIZED',
          'the Raft log contains data, so it requires the permission "read" in addition to "admin"',
        );
      if (server.options.hidesLog === true)
        return errorReply(
          403,
          'UNAUTHORIZED',
          'reading the Raft log requires raftLog: true in createDashboard',
        );
      const operation = server.node[INTERNALS].adminOps.get('log');
      if (operation === undefined) return errorReply(400, 'UNSUPPORTED', 'this node cannot show its log');
      const query = parseQuery(parameters);
      const report =
        (await askClientPort(server, query)) ??
        ((await operation.run(new DecodedMap({ ...query }, 'log'), { isGone: () => false })) as LogReport);
      return jsonReply(200, withClientAddresses(server, report), { 'cache-control': 'no-store' });
    },
  };
}

/** A node that started during a partition has not learned the client addresses of the other side from its peers. */
function withClientAddresses({ options }: ServerState, report: LogReport): LogReport {
  if (report.state !== 'up') return report;
  const peers = report.peers.map((peer) => ({
    ...peer,
    clientAddress: peer.clientAddress ?? options.localClientAddresses?.[peer.id - 1] ?? null,
  }));
  return { ...report, peers };
}

function parseQuery(parameters: URLSearchParams): LogQuery {
  const query: Record<string, number> = {};
  for (const [name, text] of parameters) {
    if (!PARAMETERS.includes(name)) refuseStray(name, PARAMETERS);
    else if (/^\d{1,15}$/.test(text)) query[name] = Number(text);
    else throw malformed(`${name} must be a non-negative integer`);
  }
  return query;
}

/**
 * Asks a member through its client port, which remains reachable during `cordwood local partition`. A node must not
 * forward its caller's credentials, so this applies only to clusters on one host without authentication or TLS. Resolves
 * to null if the peer connection should be used instead.
 */
async function askClientPort(
  { node, options }: ServerState,
  { node: id, ...range }: LogQuery,
): Promise<LogReport | null> {
  if (id === undefined || (options.auth ?? options.privateAuth ?? options.tls) !== undefined) return null;
  const peer = node.status().peers.find((one) => one.id === id);
  const clientAddress = peer?.clientAddress ?? options.localClientAddresses?.[id - 1];
  if (peer === undefined || !clientAddress) return null;
  const signal = AbortSignal.timeout(CLIENT_PORT_TIMEOUT_MS);
  try {
    const address = parseAddress(clientAddress);
    // The loopback address that a member on another host announces would lead to a different process.
    if (!isLoopback(address.host) || !isLoopback(parseAddress(peer.peerAddress).host)) return null;
    const request = {
      ...address,
      path: logPath(range),
      signal,
      createConnection: () => dial('client', address),
    };
    const response = await new Promise<AsyncIterable<Buffer>>((resolve, reject) => {
      get(request, resolve).on('error', reject);
    });
    const chunks: Buffer[] = [];
    let bytes = 0;
    for await (const chunk of response) {
      if ((bytes += chunk.length) > MAX_REPORT_BYTES) return null;
      chunks.push(chunk);
    }
    const report = JSON.parse(Buffer.concat(chunks).toString()) as NodeLog;
    return report.id === id && compareLabels(labelOfNode(node), report) === 'same' ? report : null;
  } catch {
    return signal.aborted ? missingLog(id, 'silent') : null;
  }
}
