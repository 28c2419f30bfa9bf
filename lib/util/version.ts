/** Version of this package; a test holds it equal to package.json's. */
export const VERSION = '0.15.0';

/** The oldest release whose nodes work with this one, and whose levels are the baseline (`lib/machine/baseline.ts`). */
export const OLDEST_PEER_RELEASE = '0.14.0';

/** Whether a peer that names this release in its handshake is too old to work with. Releases before 0.14.0 name none. */
export function isBeforeOldestPeer(release: string | undefined): boolean {
  return release === undefined || compareReleases(release, OLDEST_PEER_RELEASE) < 0;
}

/** Orders releases by their first two numbers, because a patch changes no level and no protocol. */
export function compareReleases(a: string, b: string): number {
  const [[majorA, minorA], [majorB, minorB]] = [a.split('.'), b.split('.')];
  return Number(majorA) - Number(majorB) || Number(minorA) - Number(minorB);
}
