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
