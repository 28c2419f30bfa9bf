import type { Command } from 'commander';
import { registerOperations } from '../../lib/command-line/operation-commands.ts';
import { MACHINE_WORDS } from '../../lib/operations/machine-calls.ts';

/** Adds `send` and `ask`. */
export function register(program: Command, only?: string): void {
  registerOperations(program, MACHINE_WORDS, only);
}
