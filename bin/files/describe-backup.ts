import { Readable } from 'node:stream';
import { NodeDisk } from '../../lib/log/disk/node-disk.ts';
import { BackupFile } from '../../lib/log/snapshots/backup-file.ts';
import { describeState } from '../../lib/machine/defined/describe-state.ts';
import type { StateDescription } from '../../lib/machine/defined/describe-state.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { ExitCode, oneLine, verdictOf } from '../support/options/exit-codes.ts';
import { printLine, time } from '../support/output/print.ts';

/** `cordwood inspect FILE`. Resolves to the exit status. */
export async function inspectBackup(file: string, json: boolean): Promise<number> {
  try {
    printFacts(file, await factsOf(file), json);
    return ExitCode.ok;
  } catch (error) {
    // As with a directory, damage is an answer and not a failure.
    if (!CordwoodError.is(error) || error.code !== 'SNAPSHOT_DAMAGED') throw error;
    if (json) printLine(JSON.stringify({ file, whole: false, problem: error.message }));
    process.stderr.write(`${verdictOf(error).line}\n`);
    return ExitCode.negative;
  }
}

/** Opens a backup, reads it from its first byte to its last, and describes its state. The caller closes it. */
export async function openBackup(
  file: string,
): Promise<{ readonly backup: BackupFile; readonly state: StateDescription }> {
  const opened = BackupFile.open(new NodeDisk(), file);
  try {
    const state = await describeState(Readable.from(opened.content()));
    if (state.appliedIndex !== opened.meta.index)
      throw new CordwoodError('SNAPSHOT_DAMAGED', `${file}: the state in it is that of another entry`);
    return { backup: opened, state };
  } catch (error) {
    opened.close();
    throw error;
  }
}

/** The facts about a backup that commands print. */
export interface BackupFacts {
  readonly clusterId: string;
  readonly nodeId: number;
  readonly createdMs: number;
  readonly index: number;
  readonly term: number;
  readonly machine: string;
  readonly machineVersion: number;
  readonly sessions: number;
  readonly keys: number;
  readonly bytes: number;
  readonly digest: string;
  /** Size of the merged data in the backup. */
  readonly mergedBytes: number;
}

/** Reads a whole backup, and throws if any part of it is damaged. */
export async function factsOf(file: string): Promise<BackupFacts> {
  const { backup: opened, state } = await openBackup(file);
  try {
    return describe(opened, state);
  } finally {
    opened.close();
  }
}

function describe(
  { meta, origin, fileBytes, digest, mergedBytes }: BackupFile,
  state: StateDescription,
): BackupFacts {
  return {
    clusterId: origin.clusterId,
    nodeId: origin.nodeId,
    createdMs: origin.createdMs,
    index: meta.index,
    term: meta.term,
    machine: state.machine,
    machineVersion: state.version,
    sessions: state.sessions,
    keys: state.keys,
    bytes: fileBytes,
    digest,
    mergedBytes,
  };
}

export function printFacts(file: string, facts: BackupFacts, json: boolean): void {
  if (json) {
    printLine(JSON.stringify({ file, whole: true, ...facts }));
    return;
  }
  const { clusterId, nodeId, createdMs, index, term, machine, machineVersion, sessions, keys } = facts;
  printLine(`backup      ${oneLine(file)}, ${facts.bytes} bytes`);
  printLine(`cluster     ${oneLine(clusterId)}, made by node ${nodeId} at ${time(createdMs)}`);
  printLine(
    `state       after entry ${index} of term ${term}, of the machine ${oneLine(machine)}, version ${machineVersion}`,
  );
  printLine(`            sessions ${sessions}, idempotency keys ${keys}`);
  if (facts.mergedBytes > 0) printLine(`merged data ${facts.mergedBytes} bytes, as node ${nodeId} had it`);
  printLine(`digest      ${facts.digest}, of the state`);
  printLine('whole       every checksum is correct');
}
