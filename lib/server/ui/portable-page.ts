/**
 * Returns the texts of the dashboard's files by their paths in the package, for an app that was bundled or traced without
 * them. `tools/bundle-library.mjs` replaces this module. There are none if the sources were only compiled.
 */
export function portablePage(): Readonly<Record<string, string>> {
  return {};
}
