import { randomBytes } from 'node:crypto';
import fs from 'node:fs';
import { performance } from 'node:perf_hooks';
import { setTimeout as pause } from 'node:timers/promises';
import { claimantOf, isClaimAlive, isUnfinishedClaim, makeClaim, remove } from './lock-claim.ts';
import type { Claim, ClaimKind } from './lock-claim.ts';

/** How long a process that wants the directory waits for rivals that neither take it nor give up. */
const PATIENCE_MS = 5_000;

/** Mode bit set on a claim whose process has the directory; without it, the process is still checking for others. */
const HOLDS = 0o100;

/** Thrown if the directory belongs to a living process or is being taken by one. */
export class ClaimedByAnother extends Error {
  readonly pid: number;
  readonly file: string;

  constructor(pid: number, file: string) {
    super(`${file} is alive`);
    this.pid = pid;
    this.file = file;
  }
}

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
 * @throws ClaimedByAnother
 */
export async function claimAlone(directory: string, kinds?: readonly ClaimKind[]): Promise<Claim> {
  const giveUpAt = performance.now() + PATIENCE_MS;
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
        if (holder !== undefined || performance.now() > giveUpAt) throw claimed(directory, holder ?? first);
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
  if (first !== undefined) throw claimed(directory, first);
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
  try {
    fs.chmodSync(file, fs.statSync(file).mode | HOLDS);
  } catch {
    // On a file system without modes, rivals wait for the full time before they are refused.
  }
}

function isHeld(file: string): boolean {
  const status = fs.lstatSync(file, { throwIfNoEntry: false });
  return status !== undefined && (status.mode & HOLDS) !== 0;
}

function claimed(directory: string, name: string): ClaimedByAnother {
  return new ClaimedByAnother(claimantOf(name) ?? 0, `${directory}/${name}`);
}
