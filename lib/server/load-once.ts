import { createRequire } from 'node:module';

/**
 * Returns a function that loads a part of the program when it is first called, and remembers it. `import()` alone looks
 * for the file each time, even if the module is loaded, and an upgrade may have removed the file under a running node.
 */
export function loadOnce<T>(load: () => Promise<T>): () => Promise<T> {
  let loaded: Promise<T> | null = null;
  return () => {
    loaded ??= load().catch((error: unknown) => {
      loaded = null;
      throw error;
    });
    return loaded;
  };
}

/**
 * Loads a CommonJS package ahead of the module that imports it. If one of its files cannot be read during an `import()`, Node
 * remembers the failure, and every later import fails too. A failed `require` can be repeated.
 */
export function requireAhead(name: string): void {
  let load: NodeJS.Require;
  try {
    load = createRequire(import.meta.url);
    load.resolve(name);
  } catch {
    // A bundle has the package within it. Otherwise the import reports what is missing.
    return;
  }
  load(name);
}
