// A port that other hosts can reach must be protected, unless the operator has declared the network trusted.
import { isIP } from 'node:net';
import { type Address, formatAddress, isLoopback } from '../../protocol/address.ts';
import { CordwoodError } from '../../protocol/errors.ts';

/** Throws `BAD_OPTION` if a node must not listen at this address. */
export type PortCheck = (address: Address) => void;

/**
 * Returns the check of a port that lacks protection. A host name passes it, because only listening shows where the name
 * leads. So call the check with the given address before anything changes, and again with the bound one.
 *
 * @param danger what the port lacks, and how to add that
 */
export function checkOfOpenPort(kind: 'peer' | 'client', danger: string): PortCheck {
  return ({ host, port }) => {
    if (isIP(host) === 0 || isLoopback(host)) return;
    throw new CordwoodError(
      'BAD_OPTION',
      `other hosts can reach the ${kind} port, ${formatAddress(host, port)}, ${danger}. If only trusted programs ` +
        'can reach it, add --trusted-network (trustedNetwork: true, CORDWOOD_TRUSTED_NETWORK=true) instead. ' +
        'See docs/security.md',
    );
  };
}

/** Returns the check of a node's peer port; undefined if it may listen anywhere. */
export function peerPortCheck(options: {
  readonly tls?: object | undefined;
  readonly trustedNetwork?: boolean | undefined;
}): PortCheck | undefined {
  if (options.tls !== undefined || options.trustedNetwork === true) return undefined;
  return checkOfOpenPort(
    'peer',
    'where any program could join as a node, and read and change all data. Give all nodes certificates with --certs (tls)',
  );
}
