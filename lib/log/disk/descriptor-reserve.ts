/**
 * Keeps places among the process's open files. The program around an embedded node may use up all others, and the log
 * must still begin its next segment.
 *
 * A place is a descriptor of the null device, which is closed just before a file is opened, and opened again just after a
 * file is closed. Another thread can take the place in between, so there are more than are needed, and each close makes
 * up for what was lost. Each thread has its own reserve, because Node closes a thread's descriptors when it ends.
 */
import fs from 'node:fs';
import { devNull } from 'node:os';
import { maxOpenFiles } from '../../util/open-files.ts';
import { attempt, isOutOfFiles } from './disk-error.ts';

/** A new thread's event loop takes this many descriptors on Linux. */
const LOOP_FILES = 5;
/** How many places each thread needs. The node's own thread needs most of its places to start another thread. */
const PLACES = { log: 6, snapshots: 8, pages: 3, node: 16 } as const;
export type ReserveUser = keyof typeof PLACES;
/**
 * Further places for each thread. On an overloaded host, a program that keeps opening files takes a place at about one in
 * fifty opens. No margin outlasts such a program, so every user of the reserve must also be able to wait.
 */
const MARGIN = 8;
/** If the limit on open files is lower or unknown, the margin might leave too few for the node's connections. */
const USUAL_LIMIT = 1024;

const held: number[] = [];
/** The sum for all users: several nodes may share a thread, and each starts threads of its own. */
let wanted = 0;
/** Read only once, because reading it needs a descriptor. */
let limit: number | undefined;

/** Keeps a reserve in this thread until the returned function is called. */
export function keepDescriptors(user: ReserveUser): () => void {
  let places = PLACES[user] + margin();
  wanted += places;
  refillReserve();
  return () => {
    wanted -= places;
    places = 0;
    giveUp(held.length - wanted);
  };
}

/** Takes as many of the missing places as are free. */
export function refillReserve(): void {
  while (held.length < wanted) if (!takeOne()) return;
}

/** Calls `open`, which takes one descriptor, and gives it a place of the reserve if there is no other. */
export function withReserve<T>(open: () => T): T {
  for (let isShort = false; ; isShort = true) {
    try {
      return open();
    } catch (error) {
      if (isOutOfFiles(error) && giveUp(1)) continue;
      if (isShort) refillReserve();
      throw error;
    }
  }
}

/**
 * Frees places for the event loop and the reserve of a thread that is about to start, unless the process has enough. Returns
 * whether it did. Then the program's code must not run before that thread has taken them.
 */
export function makeRoomForThread(user: ReserveUser): boolean {
  const needed = LOOP_FILES + PLACES[user];
  let free = 0;
  while (free < needed && takeOne()) free++;
  // Hand over all the places or none: too few would not start the thread, and the program would take them.
  const handsOver = free < needed && held.length >= needed;
  // The two threads share this thread's margin.
  giveUp(handsOver ? needed + margin() / 2 : free);
  return handsOver;
}

function margin(): number {
  limit ??= maxOpenFiles();
  return Number.isFinite(limit) && limit >= USUAL_LIMIT ? MARGIN : 0;
}

function takeOne(): boolean {
  const fd = attempt(() => fs.openSync(devNull, 'r'));
  if (fd !== null) held.push(fd);
  return fd !== null;
}

function giveUp(count: number): boolean {
  const fds = held.splice(Math.max(0, held.length - count));
  for (const fd of fds) fs.closeSync(fd);
  return fds.length > 0;
}
