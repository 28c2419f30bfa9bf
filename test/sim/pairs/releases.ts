/** An earlier release, as far as other nodes can tell. */
export interface Release {
  /** Later releases have greater numbers. */
  readonly order: number;
  /** What its nodes announce. */
  readonly features: readonly string[];
}

/** The last release that had no levels. */
export const BEFORE_LEVELS: Release = {
  order: 1,
  features: [
    ...'revisions timers quorums merged-data release-2'.split(' '),
    ...'map map.ifLock lock counter queue queue.maxTaken bullmq'.split(' '),
  ],
};

export const RELEASE_0_2: Release = {
  order: 2,
  features: [
    ...BEFORE_LEVELS.features,
    ...'engine-level:3 level:3 map.level:3 counter.level:3 queue.level:3 bullmq.level:2'.split(' '),
    ...'transaction transaction.level:2 namespace namespace.level:2'.split(' '),
  ],
};

export const RELEASE_0_3: Release = {
  order: 3,
  features: [
    ...BEFORE_LEVELS.features,
    ...'engine-level:4 level:3 map.level:4 counter.level:3 queue.level:4 bullmq.level:3'.split(' '),
    ...'transaction transaction.level:3 namespace namespace.level:3'.split(' '),
  ],
};

/** A version that has brought something new. */
export type Version = '0.2.0' | '0.3.0' | '0.4.0' | '0.7.0';

const ORDER: Record<Version, number> = { '0.2.0': 2, '0.3.0': 3, '0.4.0': 4, '0.7.0': 7 };

/** Whether `release` lacks what came with `version`. */
export function isBefore(release: Release, version: Version): boolean {
  return release.order < ORDER[version];
}
