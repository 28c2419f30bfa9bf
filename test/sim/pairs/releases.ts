/** The features that the stored configurations of an earlier release have. */
interface Release {
  readonly features: readonly string[];
}

/** The last release that had no levels. */
export const BEFORE_LEVELS: Release = {
  features: [
    ...'revisions timers quorums merged-data release-2'.split(' '),
    ...'map map.ifLock lock counter queue queue.maxTaken bullmq'.split(' '),
  ],
};

export const RELEASE_0_2: Release = {
  features: [
    ...BEFORE_LEVELS.features,
    ...'engine-level:3 level:3 map.level:3 counter.level:3 queue.level:3 bullmq.level:2'.split(' '),
    ...'transaction transaction.level:2 namespace namespace.level:2'.split(' '),
  ],
};

export const RELEASE_0_3: Release = {
  features: [
    ...BEFORE_LEVELS.features,
    ...'engine-level:4 level:3 map.level:4 counter.level:3 queue.level:4 bullmq.level:3'.split(' '),
    ...'transaction transaction.level:3 namespace namespace.level:3'.split(' '),
  ],
};

/** The release from which a rolling upgrade is possible. */
export const RELEASE_0_14: Release = {
  features: [
    ...BEFORE_LEVELS.features,
    ...'engine-level:8 level:4 map.level:7 lock.level:3 counter.level:4 queue.level:6 bullmq.level:4'.split(
      ' ',
    ),
    ...'transaction transaction.level:4 namespace namespace.level:3'.split(' '),
  ],
};
