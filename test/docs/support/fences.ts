import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { root } from '../../support/root.ts';

/** A fenced block of a Markdown file. */
export interface Fence {
  /** Path from the package's root, with slashes. */
  readonly file: string;
  /** Of the opening fence, from 1. */
  readonly line: number;
  /** The word behind the opening fence; empty for drawings. */
  readonly language: string;
  readonly code: string;
  /** Names the block in lists: its file and its first line. */
  readonly name: string;
}

/** Folders that hold no documents of ours. */
const PASSED_OVER = new Set([
  'node_modules',
  'build',
  'dist',
  'coverage',
  'cordwood-data',
  'test',
  'results',
  'tools',
  // Generated from docstrings, and checked by `npm run docs:api -- --check`.
  'api',
]);

/** All Markdown files of the package. */
export function documents(folder = ''): string[] {
  const found: string[] = [];
  for (const entry of readdirSync(path.join(root, folder), { withFileTypes: true })) {
    const file = folder === '' ? entry.name : `${folder}/${entry.name}`;
    if (entry.name.startsWith('.') || PASSED_OVER.has(entry.name)) continue;
    if (entry.isDirectory()) found.push(...documents(file));
    else if (entry.name.endsWith('.md')) found.push(file);
  }
  return found.sort();
}

export function readDocument(file: string): string {
  return readFileSync(path.join(root, file), 'utf8');
}

/** The blocks of a document, in order. A fence that is not closed is an error. */
export function fences(file: string, text: string = readDocument(file)): Fence[] {
  const found: Fence[] = [];
  const lines = text.split('\n');
  for (let at = 0; at < lines.length; at++) {
    const open = /^( *)(`{3,})(\w*)\s*$/.exec(lines[at]!);
    if (open === null) continue;
    const [, indent, ticks, language] = open as unknown as [string, string, string, string];
    const end = lines.findIndex((line, i) => i > at && line.trim() === ticks);
    if (end < 0) throw new Error(`${file}:${at + 1}: a fence that is not closed`);
    const code = lines.slice(at + 1, end).map((line) => line.slice(indent.length));
    found.push({
      file,
      line: at + 1,
      language,
      code: code.join('\n'),
      name: `${file}: ${code[0] ?? ''}`,
    });
    at = end;
  }
  return found;
}

export interface Section {
  readonly text: string;
  readonly blocks: readonly Fence[];
}

/** The text and the blocks below a heading, up to the next heading of the same or a higher level. */
export function section(file: string, title: string): Section {
  const lines = readDocument(file).split('\n');
  const levelOf = (line: string): number => /^(#+) /.exec(line)?.[1]!.length ?? Infinity;
  const from = lines.findIndex((line) => line.startsWith('#') && line.replace(/^#+ /, '') === title);
  if (from < 0) throw new Error(`${file} has no section "${title}"`);
  const next = lines.findIndex((line, at) => at > from && levelOf(line) <= levelOf(lines[from]!));
  const to = next < 0 ? lines.length : next;
  return {
    text: lines.slice(from, to).join('\n'),
    blocks: fences(file).filter(({ line }) => line > from && line <= to),
  };
}

/** The file as which a reader saves a program that is started from a terminal: its first line names it. */
export function savedAs({ code }: Fence): string | undefined {
  return /^\/\/ (\w+\.mjs)\n/.exec(code)?.[1];
}

/** Returns the cells of each row of the tables with this first heading, with links reduced to their text. */
export function rowsOf(page: string, firstHeading: string): string[][] {
  return readDocument(page)
    .replaceAll(/\[([^\]]+)\]\([^)]+\)/g, '$1')
    .split('\n\n')
    .filter((block) => block.startsWith(`| ${firstHeading} |`))
    .flatMap((table) => table.trim().split('\n').slice(2))
    .map((line) => line.slice(2, -2).split(' | '));
}
