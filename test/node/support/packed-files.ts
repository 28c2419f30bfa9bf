// Directories as one file of test/fixtures.
import fs from 'node:fs';
import path from 'node:path';
import { gunzipSync, gzipSync } from 'node:zlib';
import { root } from '../../support/root.ts';

export function pack(directory: string): Buffer {
  const files = fs.readdirSync(directory, { recursive: true, encoding: 'utf8' }).map((name) => {
    const file = path.join(directory, name);
    return [name, fs.statSync(file).isFile() ? fs.readFileSync(file, 'base64') : null];
  });
  return gzipSync(JSON.stringify(Object.fromEntries(files)));
}

export function unpack(fixture: string, directory: string): void {
  const packed = fs.readFileSync(path.join(root, 'test', 'fixtures', `${fixture}.json.gz`));
  const files = JSON.parse(gunzipSync(packed).toString()) as Record<string, string | null>;
  for (const [name, content] of Object.entries(files))
    if (content === null) fs.mkdirSync(path.join(directory, name), { recursive: true });
    else fs.writeFileSync(path.join(directory, name), content, 'base64');
}
