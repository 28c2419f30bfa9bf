// Data directories of real single nodes that were killed, and then damaged.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client, RaftNode } from '../../../lib/index.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

export const itemOf = (n: number): string => `<item ${1000 + n}>`;

/** Fills the map "stock" with about thirty pages of keys. */
export async function fillStock(client: Client): Promise<void> {
  await Promise.all(
    Array.from({ length: 300 }, (_, n) => client.map('stock').put(itemOf(n), `${itemOf(n)}!`.padEnd(300))),
  );
}

/** Takes a snapshot with page files, however small the state is. */
export async function saveInPages(node: RaftNode): Promise<void> {
  Object.defineProperty(node[INTERNALS].state.pager, 'isWorthNaming', { value: true });
  const { appliedIndex } = node.status();
  node.snapshot();
  while (node.status().snapshotIndex < appliedIndex || node.metrics().snapshots.running) await sleep(10);
}

/** Copies what a kill would leave of an idle node. */
export function copyAsKilled(from: string, to: string): void {
  fs.cpSync(from, to, { recursive: true, filter: (file) => !/LOCK|reserve$|spare$|\.tmp$/.test(file) });
}

/** Overwrites each `text` in the files of `directory`, and so many bytes after it. Parity corrects up to 4 KiB of a page file. */
export function wipe(directory: string, text: string, bytes: number = text.length): void {
  let hits = 0;
  for (const file of fs.readdirSync(directory).map((name) => path.join(directory, name))) {
    const content = fs.readFileSync(file);
    for (let at; (at = content.indexOf(text)) >= 0; hits++)
      content.fill(0x55, at, Math.min(content.length, at + bytes));
    fs.writeFileSync(file, content);
  }
  assert.ok(hits > 0, `${text} is not in ${directory}`);
}
