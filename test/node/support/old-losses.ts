import fs from 'node:fs';
import path from 'node:path';
import { gunzipSync } from 'node:zlib';
import { root } from '../../support/root.ts';

const FIXTURE = path.join(root, 'test', 'fixtures', 'losses-0.3.0.json.gz');

/** Writes what make-losses.ts has recorded into `directory`. */
export function unpackLosses(directory: string): void {
  const files = JSON.parse(gunzipSync(fs.readFileSync(FIXTURE)).toString()) as Record<string, string | null>;
  for (const [name, content] of Object.entries(files))
    if (content === null) fs.mkdirSync(path.join(directory, name), { recursive: true });
    else fs.writeFileSync(path.join(directory, name), content, 'base64');
}
