import type { IncomingMessage } from 'node:http';
import { NEEDS_TLS } from '../arrivals/sniff.ts';
import { errorReply, type Reply } from '../http/http-reply.ts';
import { leadToTls } from '../ui/page-routes.ts';
import type { HttpGatewayOptions } from './gateway-options.ts';
import { defencePolicy, refusalOf } from './http-defence.ts';
import { isHost } from './http-router.ts';

/** Load balancers request these over a plain connection, even where TLS is required. */
const HEALTH: readonly string[] = ['/healthz', '/readyz'];

/**
 * Returns the reply to a request that is refused for every caller; null if it may proceed.
 *
 * @param path of its route; empty if it has none
 */
export type RefuseHead = (incoming: IncomingMessage, path: string) => Reply | null;

type HeadOptions = Pick<
  HttpGatewayOptions,
  'door' | 'mustEncrypt' | 'isExposed' | 'listenHost' | 'allowedHosts' | 'page'
>;

/**
 * Creates the first check of each request: the request must be encrypted if the server requires that, have one valid
 * host, and not come from a page of another site.
 */
export function headRefusal(options: HeadOptions): RefuseHead {
  const policy = defencePolicy(options.listenHost, options.allowedHosts);
  const hasPage = (options.page ?? null) !== null;
  return (incoming, path) => {
    const { headers, httpVersion, socket } = incoming;
    if (!HEALTH.includes(path)) {
      if (options.isExposed(socket)) options.door.httpTotals.plain++;
      if (options.mustEncrypt(socket))
        return (hasPage ? leadToTls(incoming, path) : null) ?? errorReply(400, 'UNAUTHORIZED', NEEDS_TLS);
    }
    const hosts = hostLines(incoming);
    if (hosts > 1) return errorReply(400, 'MALFORMED', 'there is more than one Host header');
    if (hosts === 0 && httpVersion === '1.1')
      return errorReply(400, 'MALFORMED', 'the Host header is missing');
    if (!isHost(headers.host ?? '')) return errorReply(400, 'MALFORMED', 'invalid Host header');
    const refused = refusalOf(headers, policy);
    return refused === null ? null : errorReply(403, 'UNAUTHORIZED', refused);
  };
}

/** Counts the Host headers: Node keeps the first and ignores the others. */
function hostLines({ rawHeaders }: IncomingMessage): number {
  let lines = 0;
  for (let i = 0; i < rawHeaders.length; i += 2)
    if (rawHeaders[i]!.length === 4 && rawHeaders[i]!.toLowerCase() === 'host') lines++;
  return lines;
}
