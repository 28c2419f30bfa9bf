// Preloaded by `npx tap` (see .taprc). Says what to run instead if this version of Node cannot execute TypeScript.
import path from 'node:path';

const file = process.argv[1] ?? '';
if (file.endsWith('.ts') && !process.features.typescript) {
  const name = path.relative('.', file).replaceAll(path.sep, '/');
  console.log(
    `Bail out! Node ${process.versions.node} cannot run TypeScript. Use Node 24, or run: npm run test:one -- ${name}`,
  );
  process.exit(1);
}
