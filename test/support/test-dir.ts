import type { Test } from 'tap';

/**
 * Makes a directory that is removed after all teardowns of the test. `t.testdir` alone removes it before them, unless
 * one was added earlier. A node that still writes there then makes the removal fail, so no teardown runs, and the test
 * hangs until its time is up.
 */
export function testDir(t: Test, content?: Parameters<Test['testdir']>[0]): string {
  t.teardown(() => undefined);
  return t.testdir(content);
}
