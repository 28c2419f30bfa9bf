import { formatAddress, isSameAddress, parseAddress } from '../../../protocol/address.ts';
import type { Config } from '../../core/types.ts';
import type { ResolvedOptions } from '../options/options.ts';
import { shellCommand } from '../../util/shell-command.ts';

/**
 * Warns if a node that has moved is started as before: it listens where its peers do not look for it, and nothing else
 * would report that.
 */
export function warnIfMoved(
  { members, voters, learners }: Config,
  {
    id,
    peerAddress,
    listenAddress,
    logger,
  }: Pick<ResolvedOptions, 'id' | 'peerAddress' | 'listenAddress' | 'logger'>,
): void {
  const known = members.find((member) => member.id === id)?.peerAddress;
  if (known === undefined || isSameAddress(known, peerAddress) || isSameAddress(known, listenAddress)) return;
  const { host, port } = parseAddress(listenAddress);
  // Peers cannot connect to "all addresses", so the host comes from the list.
  const reached =
    host === '0.0.0.0' || host === '::' ? formatAddress(parseAddress(peerAddress).host, port) : listenAddress;
  const rest = learners.length === 0 ? [] : ['--learners', learners.join(',')];
  const command = shellCommand(
    'cordwood',
    'member',
    'set',
    '--voters',
    voters.join(','),
    ...rest,
    `${id}=${reached}`,
  );
  logger.warn(
    { known, listenAddress },
    `the members look for this node at ${known}, and it listens at ${listenAddress}: correct its command line, ` +
      `or give them the new address: ${command}`,
  );
}
