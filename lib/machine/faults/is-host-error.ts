/** Codes of storage errors and exhausted resources. Native modules report them without naming a system call. */
const HOST_CODES: ReadonlySet<string> = new Set([
  'EIO',
  'EROFS',
  'ENOSPC',
  'EDQUOT',
  'ENOMEM',
  'EMFILE',
  'ENFILE',
  'ERR_MEMORY_ALLOCATION_FAILED',
  'Z_MEM_ERROR',
  'ZSTD_error_memory_allocation',
]);
const BROTLI_ALLOCATION_PREFIX = 'ERR__ERROR_ALLOC_';

/** SQLite's primary result codes that describe files, locks or memory. The others describe the statement or its data. */
const SQLITE_HOST_RESULTS: Readonly<Record<string, number>> = {
  PERM: 3,
  BUSY: 5,
  LOCKED: 6,
  NOMEM: 7,
  READONLY: 8,
  IOERR: 10,
  CORRUPT: 11,
  FULL: 13,
  CANTOPEN: 14,
  PROTOCOL: 15,
  NOLFS: 22,
  NOTADB: 26,
};

/**
 * Whether an error reports a failed system call, a storage error or an exhausted resource. An `errno` alone does not show
 * that: zlib sets one for malformed input, which every replica rejects alike.
 */
export function isHostError(error: unknown): boolean {
  if (typeof error !== 'object' || error === null) return false;
  const { code, errcode, syscall } = error as Record<string, unknown>;
  if (typeof syscall === 'string') return true;
  if (typeof code !== 'string') return false;
  // node:sqlite gives the result as a number, and other drivers as a name, such as SQLITE_IOERR_READ.
  if (code === 'ERR_SQLITE_ERROR') return Object.values(SQLITE_HOST_RESULTS).includes(Number(errcode) & 0xff);
  if (code.startsWith('SQLITE_')) return Object.hasOwn(SQLITE_HOST_RESULTS, code.split('_')[1]!);
  return HOST_CODES.has(code) || code.startsWith(BROTLI_ALLOCATION_PREFIX);
}
