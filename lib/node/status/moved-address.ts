import { formatAddress, isSameAddress, parseAddress } from '../../../protocol/address.ts';
import type { Config } from '../../core/types.ts';
import type { ResolvedOptions } from '../options/options.ts';
import { shellCommand } from '../../util/text.ts';

/**
 * Says what to do if a node listens elsewhere than the members look for it, because it has moved or its command line
 * has a mistake. Null if the addresses agree.
 */
export function movedAddress(
  { members, voters, learners }: Config,
  { id, peerAddress, listenAddress }: Pick<ResolvedOptions, 'id' | 'peerAddress' | 'listenAddress'>,
): string | null {
  const known = members.find((member) => member.id === id)?.peerAddress;
  if (known === undefined || isSameAddress(known, peerAddress) || isSameAddress(known, listenAddress))
    return null;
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
  return (
    `the members look for this node at ${known}, and it listens at ${listenAddress}: correct its command line, ` +
    `or give them the new address: ${command}`
  );
}
