import {
  admissionSurvivors,
  coreSurvivors,
  openingSurvivors,
  recoverySurvivors,
  type Survivors,
} from './survivors.ts';

/** Code that `npm run mutate` covers. Paths are files or folders, relative to the package. */
export interface Subject {
  readonly sources: readonly string[];
  /** These run many times in one process, and can use only the assertions of repeatable-tap.ts. */
  readonly tests: readonly string[];
  readonly survivors: Survivors;
}

export const SUBJECTS: Readonly<Record<string, Subject>> = {
  core: { sources: ['lib/core'], tests: ['test/core'], survivors: coreSurvivors },
  holds: {
    sources: ['lib/node/0-base/holds', 'lib/node/3-apply-writes/answers/answers-hold.ts'],
    tests: ['test/node/0-base/holds/holds.test.ts', 'test/node/3-apply-writes/answers/answers-hold.test.ts'],
    survivors: {},
  },
  admission: {
    sources: [
      'admission',
      'batch-shortcut',
      'term-fence',
      'write-router',
      'write-check',
      'refuse-writes',
      'held-writes',
    ].map((name) => `lib/node/4-serve-requests/writes/${name}.ts`),
    tests: ['test/node/4-serve-requests/writes/admission.test.ts'],
    survivors: admissionSurvivors,
  },
  recovery: {
    sources: ['lib/log/recovery'],
    tests: ['test/log/recovery/rules', 'test/log/recovery/vote-file.test.ts'],
    survivors: recoverySurvivors,
  },
  opening: {
    sources: [
      'lib/log/engine/open-log-files.ts',
      'lib/log/engine/directory-survey.ts',
      'lib/log/engine/directory-verdict.ts',
    ],
    tests: ['test/log/engine/open-log-files.test.ts'],
    survivors: openingSurvivors,
  },
};
