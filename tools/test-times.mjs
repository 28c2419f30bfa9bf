// The recorded durations of the test files. They decide only the order in which files start, so they need not be current.
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

/** Shorter files are not recorded, because it does not matter when they start. */
const RECORDED_FROM_S = 10;

const fileIn = (root) => path.join(root, 'tools/test-times.json');
const recorded = (root) => (existsSync(fileIn(root)) ? JSON.parse(readFileSync(fileIn(root), 'utf8')) : {});

/** Sorts groups of files so that the longest starts first. Then no core waits long for another at the end. */
export function longestFirst(root, groups) {
  const times = recorded(root);
  const secondsOf = (files) => files.reduce((sum, file) => sum + (times[file] ?? RECORDED_FROM_S / 3), 0);
  return groups.toSorted((a, b) => secondsOf(b) - secondsOf(a));
}

/** Replaces the records of the files in `measured`, a map from names to seconds. */
export function recordTimes(root, measured) {
  const entries = Object.entries({ ...recorded(root), ...Object.fromEntries(measured) })
    .filter(
      ([file, seconds]) => seconds >= RECORDED_FROM_S && existsSync(path.join(root, `test/${file}.test.ts`)),
    )
    .map(([file, seconds]) => [file, Math.round(seconds)])
    .sort(([a], [b]) => (a < b ? -1 : 1));
  writeFileSync(fileIn(root), `${JSON.stringify(Object.fromEntries(entries), null, 2)}\n`);
}
