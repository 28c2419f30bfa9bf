// Starts a node of the Procfile. The single-node command uses cordwood-data/1, so these nodes need other directories.
import { existsSync } from 'node:fs';
import path from 'node:path';

const OWN = path.join('cordwood-data', 'procfile');

// The five nodes may have their data in the default directories. Any of the other four shows that.
const hasEarlierCluster = !existsSync(OWN) && [2, 3, 4, 5].some((id) => existsSync(`cordwood-data/${id}`));
const id = process.argv[process.argv.indexOf('--id') + 1]!;
if (!hasEarlierCluster) process.env['CORDWOOD_DATA'] ??= path.join(OWN, id);
await import('./cordwood.ts');
