import { comparableHost, isHostName, parseAddress, splitAddresses } from '../../../protocol/address.ts';
import { badOption } from '../../util/check-options.ts';

/**
 * Returns the hosts in the entries of `allowedHosts`, as requests are compared with them. An entry may be a list, and a
 * host may be written as an address or a URL. Ports do not count, because a proxy may change them.
 *
 * @param setting the name under which the user has given the entries
 * @throws CordwoodError `BAD_OPTION` for an entry that no request could match
 */
export function allowedHostsOf(entries: readonly string[], setting: string): string[] {
  return entries.flatMap(splitAddresses).map((text) => {
    const host = hostIn(text);
    if (host !== null) return host;
    // The text is not repeated, because a URL may contain a password.
    throw badOption(
      setting,
      /^\.|\*/.test(text)
        ? 'takes no wildcards: list each host name'
        : 'must list host names, such as db1.example,db2.example',
    );
  });
}

function hostIn(text: string): string | null {
  try {
    const host = comparableHost(parseAddress(text, { port: 0 }).host);
    // Only an IPv6 address has a colon.
    return isHostName(host) || host.includes(':') ? host : null;
  } catch {
    return null;
  }
}
