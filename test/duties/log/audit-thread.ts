import { mkdirSync } from 'node:fs';
import { relative } from 'node:path';
import { build } from 'esbuild';
import { root } from '../../support/root.ts';
import { type PlantedBug, sourceWith } from '../support/planted-bug.ts';
import { traceProgram } from '../support/strace.ts';
import { TracedDirectory } from '../support/traced-directory.ts';
import { Auditor, type Claim } from './auditor.ts';

/** The line with which thread-host.ts begins a case. */
interface CaseStart {
  readonly name: string;
  readonly path: string;
  readonly sockets: readonly number[];
}

/**
 * Runs thread-host.ts under strace, and throws if one of its claims was false when it was made. Returns how many claims of
 * each case it has checked. With a bug, only the cases of its duty run.
 *
 * @param directory must be below the package, so that its dependencies are found
 */
export async function auditThreadStore(
  directory: string,
  bug?: PlantedBug,
): Promise<[name: string, claims: number][]> {
  mkdirSync(directory, { recursive: true });
  await bundle(directory, bug);
  const args = [`${directory}/thread-host.js`, directory, ...(bug ? [bug.duty] : [])];
  const cases: (CaseStart & { files: TracedDirectory; auditor: Auditor })[] = [];
  for (const call of await traceProgram(args, `${directory}/trace`)) {
    const current = cases.at(-1);
    current?.files.follow(call);
    if (call.name !== 'write' || call.result !== undefined) continue;
    const said = call.args.includes('/claims>')
      ? (JSON.parse(String(call.strings()[0])) as CaseStart | Claim[])
      : null;
    try {
      if (Array.isArray(said)) current!.auditor.check(said);
      else if (said !== null) {
        const files = new TracedDirectory(said.path);
        cases.push({ ...said, files, auditor: new Auditor(said.path, () => files.afterPowerCut()) });
      } else if (current?.sockets.includes(Number.parseInt(call.args)))
        current.auditor.sending(call.strings()[0]!);
    } catch (cause) {
      throw new Error(`${current?.name}: ${String(cause)}`, { cause });
    }
  }
  return cases.map(({ name, auditor }) => [name, auditor.checked]);
}

/** The store finds the programs of its threads beside its own file. */
async function bundle(outdir: string, bug: PlantedBug | undefined): Promise<void> {
  await build({
    entryPoints: [
      'test/duties/log/thread-host.ts',
      'lib/log/thread/log-worker.ts',
      'lib/log/thread/snapshot-worker.ts',
    ],
    entryNames: '[name]',
    absWorkingDir: root,
    outdir,
    bundle: true,
    format: 'esm',
    platform: 'node',
    target: 'node26',
    packages: 'external',
    logLevel: 'silent',
    plugins: [
      {
        name: 'plant',
        setup: (bundler) =>
          bundler.onLoad({ filter: /\.ts$/ }, ({ path }) =>
            relative(root, path) === bug?.file ? { contents: sourceWith(bug), loader: 'ts' } : undefined,
          ),
      },
    ],
  });
}
