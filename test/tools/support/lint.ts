import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { root } from '../../support/root.ts';
import { start } from '../../support/run-program.ts';

export interface Complaint {
  readonly file: string;
  readonly line: number;
  readonly rule: string;
  readonly message: string;
}

interface Diagnostic {
  readonly filename: string;
  readonly labels: readonly { span: { line: number } }[];
  readonly code?: string;
  readonly message: string;
}

export function writeFiles(directory: string, files: Record<string, string>): void {
  for (const [file, code] of Object.entries(files)) {
    mkdirSync(path.join(directory, path.dirname(file)), { recursive: true });
    writeFileSync(path.join(directory, file), code);
  }
}

/** Writes a project into `directory` and lints it: with one of our own rules, or else as this project is linted. */
export async function lint(
  directory: string,
  files: Record<string, string>,
  rule?: string,
): Promise<Complaint[]> {
  const plugin = path.join(root, 'tools/lint/plugin.js');
  const settings =
    rule === undefined
      ? readFileSync(path.join(root, '.oxlintrc.json'), 'utf8').replace('"./tools/lint/plugin.js"', () =>
          JSON.stringify(plugin),
        )
      : JSON.stringify({
          jsPlugins: [plugin],
          categories: { correctness: 'off' },
          rules: { [`cordwood/${rule}`]: 'error' },
        });
  writeFiles(directory, { ...files, '.oxlintrc.json': settings });
  const args = [path.join(root, 'node_modules/oxlint/bin/oxlint'), '--format=json', '--no-ignore'];
  const { stdout, stderr } = await start(process.execPath, args, { cwd: directory }).finished;
  if (!stdout.startsWith('{')) throw new Error(`the linter did not run: ${stdout}${stderr}`);
  return (JSON.parse(stdout).diagnostics as Diagnostic[])
    .map(({ filename, labels, code, message }) => {
      // A file that cannot be parsed would pass every rule.
      if (code === undefined) throw new Error(`${filename}: ${message}`);
      return {
        file: filename.replaceAll('\\', '/'),
        line: labels[0]!.span.line,
        rule: code.replace(/.*\(|\)/g, ''),
        message,
      };
    })
    .sort((a, b) => a.file.localeCompare(b.file) || a.line - b.line);
}
