import { shellCommand } from '../../util/text.ts';

/** A backup file begins like a snapshot. */
const BACKUP_MAGIC = 'CWSS';
const GZIP_MAGIC = '\x1f\x8b';
/** The delimiters of CSV files, each with the argument that Python's reader needs for it. */
const DELIMITERS: Readonly<Record<string, string>> = {
  ',': '',
  ';': ', delimiter=";"',
  '\t': ', delimiter="\\t"',
};

/**
 * Names the format of a file whose first line has been refused, and a command that converts it. Returns null for an unknown format.
 * This is a guess, so it only changes the error message.
 */
export function describeOtherFormat(firstLine: Buffer, file: string): string | null {
  const text = firstLine.toString('latin1', 0, 4096).trim();
  const converted = (command: string): string =>
    `\`${command} < ${file === '-' ? 'FILE' : shellCommand(file)} > converted.jsonl\`, and import that file`;
  if (text.startsWith(BACKUP_MAGIC))
    return 'this file is a backup: use cordwood restore, or convert it with cordwood export --from';
  if (text.startsWith(GZIP_MAGIC)) return `this file is compressed with gzip: run ${converted('gunzip')}`;
  if (text.startsWith('['))
    return (
      'this file is a JSON array, not JSON Lines. To make a stack of its elements, run ' +
      converted(`jq -c '.[] | {type: "stack", name: "NAME", value: .}'`) +
      ". If the elements are already the lines of an export, use the filter '.[]' instead"
    );
  const delimiter = /[,;\t]/.exec(text)?.[0] ?? (/\.csv$/i.test(file) ? ',' : undefined);
  if (delimiter === undefined || text === '' || text.startsWith('{') || text.includes('\0')) return null;
  return (
    'this file appears to be CSV, not JSON Lines. To make a stack of its rows, run ' +
    converted(
      `python3 -c 'import csv, json, sys; rows = csv.DictReader(open(0, encoding="utf-8-sig", newline="")${DELIMITERS[delimiter]!}); ` +
        'len(set(rows.fieldnames)) == len(rows.fieldnames) or sys.exit("Two columns have the same name"); ' +
        `[print(json.dumps({"type": "stack", "name": "NAME", "value": row})) for row in rows]'`,
    )
  );
}
