import { randomBytes } from 'node:crypto';
import fs from 'node:fs';
import os from 'node:os';
import { spawnSync } from 'node:child_process';
import { performance } from 'node:perf_hooks';
import { setTimeout as pause } from 'node:timers/promises';
import { attempt, isDiskFull, isOutOfFiles } from '../disk/disk-error.ts';
import { isShared } from '../disk/file-system.ts';
import { whenUnshared } from '../disk/sharing.ts';
import { isListening, listenAlone, type LiveSocket, shortPathTo } from './live-socket.ts';
import { hasRunSince, isAlive, markOf, type ProcessMark } from './process-mark.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { inheritOwner } from '../disk/ownership.ts';

/**
 * How a claim shows that its process is alive. `socket`: the process listens on it; `flock`: the process holds a lock
 * on the file; `process`: the file contains the process id, which only processes in the same host and container can
 * check.
 *
 * None can replace another: only a socket needs no other program and is seen from every container, only `flock` is seen
 * from other hosts, and the process id works where neither does.
 */
export type ClaimKind = 'socket' | 'flock' | 'process';

/**
 * A file in the data directory that says "this process wants the directory, or has it". Its name is used only once: a
 * claim that was found dead stays dead, and any process may remove it at any time.
 */
export interface DirectoryClaim {
  readonly name: string;
  readonly kind: ClaimKind;
  withdraw(): Promise<void>;
}

const NAME = /^LOCK\.(\d+)\.[0-9a-f]{20}$/;
/** Suffix of a claim that does not yet prove that its process is alive: other processes ignore it. */
const HIDDEN = '.new';

/** Returns the id of the process that made a claim; undefined: the file is not a claim. */
function claimantOf(name: string): number | undefined {
  const pid = NAME.exec(name)?.[1];
  return pid === undefined ? undefined : Number(pid);
}

/**
 * Whether a file was about to become a claim. Its process may have died. If it is still alive and this file is removed,
 * it creates another one.
 */
function isUnfinishedClaim(name: string): boolean {
  return name.endsWith(HIDDEN) && claimantOf(name.slice(0, -HIDDEN.length)) !== undefined;
}

/** Whether a file belongs to the lock of a directory, and not to its data. */
export function isLockFile(name: string): boolean {
  return name === 'LOCK' || name.startsWith('LOCK.');
}

/**
 * Makes a claim that other processes can see only once they can also see that its process is alive. Fails with the
 * system's error.
 *
 * @param rank eight hexadecimal digits that decide between processes that want the directory at the same time
 * @param kinds tried one after another
 */
async function makeClaim(
  directory: string,
  rank: string,
  kinds: readonly ClaimKind[] = kindsFor(directory),
): Promise<DirectoryClaim> {
  const name = `LOCK.${process.pid}.${rank}${randomBytes(6).toString('hex')}`;
  const file = `${directory}/${name}`;
  const hidden = `${file}${HIDDEN}`;
  const { kind, end } = await proveAlive(directory, `${name}${HIDDEN}`, kinds);
  const withdraw = async (): Promise<void> => {
    remove(file);
    await end();
  };
  try {
    whenUnshared(() => fs.renameSync(hidden, file));
  } catch (error) {
    remove(hidden);
    await end();
    // Another process has taken the directory meanwhile and has cleaned up.
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return makeClaim(directory, rank, kinds);
    throw error;
  }
  return { name, kind, withdraw };
}

interface Proof {
  readonly kind: ClaimKind;
  readonly end: () => Promise<void>;
}

function kindsFor(directory: string): readonly ClaimKind[] {
  // Other hosts that see the directory cannot see which process listens on this one.
  return isShared(directory) ? ['flock', 'socket', 'process'] : ['socket', 'flock', 'process'];
}

async function proveAlive(directory: string, name: string, kinds: readonly ClaimKind[]): Promise<Proof> {
  for (const kind of kinds) {
    if (kind === 'process') break;
    const proof = kind === 'socket' ? await listen(directory, name) : lockFile(directory, name);
    if (proof !== null) return proof;
  }
  fs.closeSync(writeClaim(`${directory}/${name}`, false));
  return { kind: 'process', end: () => Promise.resolve() };
}

/** Returns null if this directory cannot hold sockets. */
async function listen(directory: string, name: string): Promise<Proof | null> {
  const file = `${directory}/${name}`;
  const short = shortPathTo(directory);
  const address = addressOf(short.path, name);
  let socket: LiveSocket | null = null;
  try {
    if (onWindows) fs.writeFileSync(file, '', { flag: 'wx' });
    socket = await listenAlone(address);
    // Every user who may enter the directory may connect. One who cannot would assume that the claim is alive.
    attempt(() => fs.chmodSync(file, 0o666));
    // Some file systems accept a socket but do not find it again: other processes would take it for dead.
    if (await isListening(address)) return { kind: 'socket', end: socket.close };
  } catch (error) {
    if (isOutOfFiles(error)) throw error;
    // If the directory itself is the problem, creating another file in it will fail too, and report the reason.
  } finally {
    short.close();
  }
  await socket?.close();
  remove(file);
  return null;
}

/** On Windows, sockets have no files: an empty file stands for a pipe of the same name. */
const onWindows = process.platform === 'win32';

function addressOf(directory: string, name: string): string {
  return onWindows ? `\\\\.\\pipe\\cordwood.${name.replace(HIDDEN, '')}` : `${directory}/${name}`;
}

/** The content of a claim that is a regular file. */
interface ClaimText extends ProcessMark {
  /** Whether the process holds a lock on the file. The lock counts for every process that can check it. */
  readonly locked: boolean;
}

/** Returns null if there are no such locks here, or if they do not keep other processes out. */
function lockFile(directory: string, name: string): Proof | null {
  const file = `${directory}/${name}`;
  const fd = writeClaim(file, true);
  if (lockOpenFile(fd, 'exclusive') === 'locked' && isFileAlive(file) === true)
    return { kind: 'flock', end: async () => fs.closeSync(fd) };
  fs.closeSync(fd);
  remove(file);
  return null;
}

function writeClaim(file: string, locked: boolean): number {
  const fd = fs.openSync(file, 'wx+', 0o644);
  inheritOwner(file);
  try {
    const text: ClaimText = { ...markOf(process.pid), locked };
    fs.writeFileSync(fd, JSON.stringify(text));
    return fd;
  } catch (error) {
    if (locked && isDiskFull(error)) {
      // The lock alone is sufficient. An incomplete text would be mistaken for the result of a power cut.
      fs.ftruncateSync(fd, 0);
      return fd;
    }
    fs.closeSync(fd);
    remove(file);
    throw error;
  }
}

/**
 * Whether the process that made a claim is alive; null: this process cannot determine it, so the claim counts as alive.
 */
async function isClaimAlive(directory: string, name: string): Promise<boolean | null> {
  const status = statusOfClaim(`${directory}/${name}`);
  if (status === undefined) return false;
  if (!status.isSocket() && !onWindows) return status.isFile() && isFileAlive(`${directory}/${name}`);
  const short = shortPathTo(directory);
  try {
    if (await isListening(addressOf(short.path, name))) return true;
  } finally {
    short.close();
  }
  // macOS and the BSDs refuse a connection to a full backlog like one to a dead socket. A successor that keeps asking
  // fills the backlog of a suspended process within seconds.
  return process.platform !== 'linux' && !onWindows && hasRunSince(claimantOf(name)!, madeMsOf(status));
}

function isFileAlive(file: string): boolean | null {
  let fd: number;
  try {
    fd = fs.openSync(file, 'r');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return false;
    throw error;
  }
  try {
    const text = fs.readFileSync(fd, 'utf8');
    const claim = text === '' ? null : (JSON.parse(text) as ClaimText);
    const answer = claim === null || claim.locked ? lockOpenFile(fd, 'shared') : 'unsupported';
    if (answer !== 'unsupported') return answer === 'busy';
    return claim === null ? null : isAlive(claim);
  } catch (error) {
    // The text was cut off by a power failure.
    if (error instanceof SyntaxError) return false;
    // On SMB shares locks are mandatory: the file could be opened, so only its holder's lock can forbid reading it.
    if ((error as NodeJS.ErrnoException).code === 'EACCES') return true;
    throw error;
  } finally {
    fs.closeSync(fd);
  }
}

/**
 * Every synchronous `stat` of a claim must use this function. Node keeps the last result without `bigint` in a shared
 * buffer, and while that describes a socket or a FIFO, its module loader follows no symbolic links. The application would
 * then fail to import packages that pnpm has installed.
 */
function statusOfClaim(file: string): fs.BigIntStats | undefined {
  return fs.lstatSync(file, { bigint: true, throwIfNoEntry: false });
}

function madeMsOf({ mtimeNs }: fs.BigIntStats): number {
  return Number(mtimeNs) / 1e6;
}

/** Removes a file if possible. A failing disk often becomes read-only, but a claim left on it is dead anyway. */
function remove(file: string): void {
  // `rmSync` would call `stat`: see `statusOfClaim`.
  attempt(() => fs.unlinkSync(file));
}

/**
 * Locks an open file with `flock`, for which Node has no call. The lock belongs to the open file, not to the `flock`
 * command that requests it here, and ends when this process does. Other hosts that mount the same file system see it
 * if the file system passes locks on.
 *
 * `busy`: another process holds the lock; `unsupported`: the file system or the host has no such locks.
 */
function lockOpenFile(fd: number, mode: 'exclusive' | 'shared'): 'locked' | 'busy' | 'unsupported' {
  if (process.platform === 'win32') return 'unsupported';
  const flag = mode === 'exclusive' ? '-x' : '-s';
  // Node's own permissions (`--permission`) may forbid starting other programs.
  const run = attempt(() =>
    spawnSync('flock', [flag, '-n', '3'], { stdio: ['ignore', 'ignore', 'ignore', fd] }),
  );
  return run?.status === 0 ? 'locked' : run?.status === 1 ? 'busy' : 'unsupported';
}

/** How long a process that wants the directory waits for rivals that neither take it nor give up. */
const TIMEOUT_MS = 5_000;

/**
 * Mode bit set on a claim whose process has the directory; without it, the process is still checking for others. Windows
 * stores only whether a file is read-only, so there that is the mark.
 */
const HOLDS = 0o100;

/**
 * Makes the only living claim in a directory.
 *
 * Each process first makes its claim and only then looks for others, so of two processes, the one that looks later sees
 * the other. Both may see each other, but it can never happen that neither sees the other. No claim is ever replaced,
 * so no process can remove a fresh claim that it mistakes for the stale one it checked a moment before.
 *
 * If several processes see each other, the one with the lowest rank stays, and the others withdraw and try again.
 *
 * @param kinds how the claim may show that this process is alive, see `makeClaim`
 * @throws CordwoodError `DIRECTORY_LOCKED` if the directory belongs to a living process or is being taken by one
 */
export async function claimAlone(directory: string, kinds?: readonly ClaimKind[]): Promise<DirectoryClaim> {
  const giveUpAt = performance.now() + TIMEOUT_MS;
  const rank = randomBytes(4).toString('hex');
  for (;;) {
    const claim = await makeClaim(directory, rank, kinds);
    try {
      for (;;) {
        const rivals = await livingClaims(directory, claim.name);
        const [first] = rivals;
        if (first === undefined) {
          markHeld(`${directory}/${claim.name}`);
          for (const name of fs.readdirSync(directory)) {
            if (isUnfinishedClaim(name)) remove(`${directory}/${name}`);
          }
          return claim;
        }
        const holder = rivals.find((name) => isHeld(`${directory}/${name}`));
        if (holder !== undefined || performance.now() > giveUpAt)
          throw await inUse(directory, holder ?? first);
        if (rankOf(first) < rankOf(claim.name)) break;
        await pause(2);
      }
    } catch (error) {
      await claim.withdraw();
      throw error;
    }
    await claim.withdraw();
    await pause(2 + Math.random() * 10);
  }
}

/** Throws as `claimAlone` does if a process has the directory, but makes no claim. */
export async function refuseClaimed(directory: string): Promise<void> {
  const [first] = await livingClaims(directory, '');
  if (first !== undefined) throw await inUse(directory, first);
}

/** Returns when the oldest living claim was made, by the clock of the file system; null if there is none. */
export async function claimedSinceMs(directory: string): Promise<number | null> {
  const madeMs = (await livingClaims(directory, ''))
    .flatMap((name) => statusOfClaim(`${directory}/${name}`) ?? [])
    .map(madeMsOf);
  return madeMs.length === 0 ? null : Math.min(...madeMs);
}

/** Returns the living claims, lowest rank first, and removes the dead ones. */
async function livingClaims(directory: string, own: string): Promise<string[]> {
  const living: string[] = [];
  for (const name of fs.readdirSync(directory)) {
    if (name === own || claimantOf(name) === undefined) continue;
    if ((await isClaimAlive(directory, name)) !== false) living.push(name);
    else remove(`${directory}/${name}`);
  }
  return living.sort((a, b) => (rankOf(a) < rankOf(b) ? -1 : 1));
}

function rankOf(name: string): string {
  return name.slice(name.lastIndexOf('.') + 1);
}

function markHeld(file: string): void {
  // On a file system without modes, rivals wait for the full time before they are refused.
  attempt(() => fs.chmodSync(file, onWindows ? 0o444 : Number(statusOfClaim(file)!.mode) | HOLDS));
}

function isHeld(file: string): boolean {
  const status = statusOfClaim(file);
  if (status === undefined) return false;
  const mode = Number(status.mode);
  return onWindows ? (mode & 0o200) === 0 : (mode & HOLDS) !== 0;
}

async function inUse(directory: string, name: string): Promise<CordwoodError> {
  const pid = claimantOf(name)!;
  // In containers, every node may have process id 1, so the host is needed as well.
  const host = readLockNote(directory)?.host ?? os.hostname();
  const user = host === os.hostname() ? nameOf(pid) : `process ${pid} on ${host.replace(/[^\w.-]/g, '?')}`;
  const isCertain = (await isClaimAlive(directory, name)) !== null;
  const advice = isCertain ? ': stop it first' : `; if that process has exited, remove ${directory}/${name}`;
  return new CordwoodError('DIRECTORY_LOCKED', `${directory} is in use by ${user}${advice}`);
}

export function nameOf(pid: number | undefined): string {
  return pid === undefined ? 'another process' : pid === process.pid ? 'this process' : `process ${pid}`;
}

/** The content of `LOCK`: for people, and for the error message of a second process. */
interface LockNote {
  readonly pid: number;
  /** Null: the note has its first format, which names no host. */
  readonly host: string | null;
  readonly writtenMs: number;
}

/** Names this process in `LOCK`. Returns a function that removes the note, unless it has been replaced. */
export function writeLockNote(directory: string): () => void {
  const file = `${directory}/LOCK`;
  try {
    fs.writeFileSync(file, `${process.pid}\n${os.hostname()}\n`, { mode: 0o600 });
    inheritOwner(file);
  } catch (error) {
    if (!isDiskFull(error)) throw error;
    // The note is not essential: the claim is the lock, and a start may be what frees space on the disk. The present
    // file is incomplete or names an earlier process, so remove it.
    remove(file);
    return () => undefined;
  }
  const { ino } = fs.statSync(file, { bigint: true });
  return () => {
    // If the directory was moved, another node may have its own note there.
    if (attempt(() => fs.statSync(file, { bigint: true }))?.ino === ino) remove(file);
  };
}

/** Returns null if there is no readable note. */
export function readLockNote(directory: string): LockNote | null {
  const file = `${directory}/LOCK`;
  const status = attempt(() => fs.lstatSync(file));
  // Reading a device or a pipe might never end.
  if (status?.isFile() !== true) return null;
  const [number = '', host = ''] = attempt(() => fs.readFileSync(file, 'utf8'))?.split('\n') ?? [];
  const pid = Number.parseInt(number, 10);
  if (!Number.isSafeInteger(pid) || pid <= 0) return null;
  return { pid, host: host === '' ? null : host, writtenMs: status.mtimeMs };
}
