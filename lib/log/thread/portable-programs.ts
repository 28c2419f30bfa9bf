/**
 * Returns the program of a thread as one text, for an app that was bundled or traced without the thread's file.
 * `tools/bundle-library.mjs` replaces this module. Null if the sources were only compiled.
 */
export function portableProgram(_name: 'log-worker' | 'node-worker'): string | null {
  return null;
}
