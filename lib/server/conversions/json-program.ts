/**
 * `json-worker.ts` as one text, so that its thread can start even after an upgrade has replaced the package's files.
 * `tools/bundle.mjs` writes it into the compiled file. Null if the sources were only compiled: the thread then loads its
 * file.
 */
export const jsonProgram: string | null = null;
