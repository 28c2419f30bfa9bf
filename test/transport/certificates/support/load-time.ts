import assert from 'node:assert/strict';

/** Returns the outcome of a reload without its time, so that a test can compare all other fields exactly. */
export function withoutLoadTime({ loadedAt, ...rest }: { readonly loadedAt?: number }): object {
  assert.ok(loadedAt! > 0, 'the outcome says when the files were loaded');
  return rest;
}
