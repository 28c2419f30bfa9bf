/** Version of this package; a test holds it equal to package.json's. */
export const VERSION = '0.15.0';

/** The oldest release whose nodes work with this one, and whose levels are the baseline (`lib/machine/baseline.ts`). */
export const OLDEST_PEER_RELEASE = '0.13.0';
